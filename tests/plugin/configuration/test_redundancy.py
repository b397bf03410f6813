"""A deployment that cannot survive the loss of one broker fails G14, and its plan says so."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.queues.queue import LossyQueues
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.rules.deployment.single_points import check_redundancy
from tests.support.allure_results import read_test_results
from tests.support.inputs.small_deployments import MINORITY, run_in_checkout, write_deployment
from tests.support.reports import (
    list_missing,
)

AUTOHEAL = "cluster_partition_handling = autoheal\n"
COUNT_BROKERS = "suites/general/test_redundancy.py::test_enough_brokers_remain_when_one_is_lost"
REMEDY = "Run at least three brokers, each on its own host"


def pause_if_all_down(*nodes):
    key = "cluster_partition_handling.pause_if_all_down"
    listed = "".join(f"{key}.nodes.{n} = rabbit@{node}\n" for n, node in enumerate(nodes, 1))
    return f"cluster_partition_handling = pause_if_all_down\n{key}.recover = autoheal\n{listed}"


def check(folder, line="3.10", store="", lossy=()) -> Verdict:
    return check_redundancy(Configuration.of_deployment(load_deployment(folder)), Series(line, store), lossy)


@pytest.mark.parametrize(
    ("brokers", "settings", "queue_type", "line", "reason", "file"),
    [
        (1, "", "classic", ("3.10",), "the deployment has only one broker", ""),
        (2, MINORITY, "classic", ("3.10",), "losing mq1 leaves 1 of 2 brokers, so pause_minority", "rabbitmq.conf"),
        (2, AUTOHEAL, "quorum", ("3.10",), "the quorum queue orders in vhost / needs a majority", "export.json"),
        (2, AUTOHEAL, "stream", ("3.13",), "the stream queue orders", "export.json"),
        (2, MINORITY, "classic", ("4.3",), "Khepri needs a majority", ""),
        (2, AUTOHEAL, "classic", ("4.1", "khepri"), "Khepri needs a majority", ""),
        (2, AUTOHEAL, "classic", ("4.0",), "every replicated queue of RabbitMQ 4.0 needs a majority", ""),
        (2, pause_if_all_down("mq2"), "classic", ("3.10",), "losing mq2 leaves 1 of 2", "rabbitmq.conf"),
    ],
)
def test_too_few_brokers_fail_with_a_remedy(tmp_path, brokers, settings, queue_type, line, reason, file):
    folder = write_deployment(tmp_path, brokers, settings, queue_type)

    verdict = check(folder, *line)

    assert verdict.outcome is Outcome.BROKEN
    assert reason in verdict.reason
    assert verdict.fix == f"{REMEDY}."
    assert {Path(location.file).name for location in verdict.locations} == ({file} - {""})
    for location in verdict.locations:
        assert location.text in next(folder.rglob(file)).read_text().splitlines()[location.line - 1]


def test_a_majority_fails_if_it_depends_on_one_listed_node(tmp_path):
    verdict = check(write_deployment(tmp_path, 3, pause_if_all_down("mq3", "unknown")))

    assert verdict.outcome is Outcome.BROKEN
    assert verdict.reason.startswith("losing mq3 leaves 2 of 3 brokers, none of which pause_if_all_down lists")
    assert verdict.fix == "List nodes of two or more hosts."


@pytest.mark.parametrize(
    ("brokers", "settings", "queue_type", "line"),
    [
        (2, AUTOHEAL, "classic", "3.13"),
        (2, "", "classic", "3.10"),
        (2, pause_if_all_down("mq1", "mq2"), "classic", "3.10"),
        (3, MINORITY, "quorum", "3.10"),
        (3, pause_if_all_down("unknown"), "quorum", "3.10"),
        (3, pause_if_all_down("mq1"), "quorum", "4.3"),
        (4, MINORITY, "quorum", "4.3"),
    ],
)
def test_a_deployment_that_can_lose_a_broker_passes(tmp_path, brokers, settings, queue_type, line):
    assert check(write_deployment(tmp_path, brokers, settings, queue_type), line).outcome is Outcome.HELD


def test_an_overridden_setting_and_a_lossy_queue_are_not_blamed(tmp_path):
    advanced = "[{rabbit, [{cluster_partition_handling, autoheal}]}].\n"
    folder = write_deployment(tmp_path, 2, MINORITY, "quorum", advanced)

    assert check(folder, lossy=[LossyQueues("^orders$", "a cache")]).outcome is Outcome.HELD


@pytest.mark.parametrize(
    ("brokers", "sharing", "reason"),
    [(3, 2, "leaves 1 of 3 brokers"), (4, 2, "leaves 2 of 4"), (3, 3, "all brokers run on mq1"), (5, 2, "on 4 hosts")],
)
def test_brokers_on_one_host_are_lost_together(tmp_path, brokers, sharing, reason):
    files = Configuration.of_deployment(load_deployment(write_deployment(tmp_path, brokers)))
    members = files.topology.brokers
    moved = tuple(replace(member, address=members[0].address) for member in members[:sharing])
    files = replace(files, topology=replace(files.topology, brokers=moved + members[sharing:]))

    verdict = check_redundancy(files, Series("4.3"))

    assert reason in verdict.reason
    assert (verdict.outcome is Outcome.HELD) == (brokers == 5)


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("-k", "test_single_broker.py")])
def test_the_plan_predicts_the_failure_whatever_is_selected(tmp_path, options):
    result = run_in_checkout(
        tmp_path, "suites/", f"--rmq-deployment={write_deployment(tmp_path, 1)}", "--rmq-plan", *options
    )

    assert result.code == 0
    assert list_missing(result.out, "NOT SAFE", "G14", "has only one broker") == []


@pytest.mark.slow
def test_the_plan_of_a_sound_deployment_predicts_no_failure(tmp_path):
    folder = write_deployment(tmp_path, 3, MINORITY, queue_type="quorum")

    result = run_in_checkout(tmp_path, "suites/", f"--rmq-deployment={folder}", "--rmq-version=4.3", "--rmq-plan", "-v")

    assert "G14  the deployment survives" in result.out
    assert "NOT SAFE" not in result.out


@pytest.mark.slow
def test_servers_without_exported_definitions_get_advice_to_export_them(tmp_path):
    folder = write_deployment(tmp_path, 2, AUTOHEAL)
    (folder / "export.json").unlink()

    result = run_in_checkout(tmp_path, "suites/", f"--rmq-deployment={folder}", "--rmq-version=3.13", "--rmq-plan")

    assert "losing mq1 leaves 1 of 2 brokers, but no export" in result.out
    assert "rabbitmqctl export_definitions" in result.out
    assert check(folder, "4.0").outcome is Outcome.BROKEN  # no export would help


@pytest.mark.slow
def test_the_shipped_single_broker_is_not_failed(tmp_path):
    result = run_in_checkout(tmp_path, "suites/", "--rmq-topology=1node", "--rmq-plan", "-v")

    assert "the topology 1node has one broker by design, so high availability is not" in result.out
    assert "NOT SAFE" not in result.out


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("-p", "pytest_rmqha.cli.verification"), ("-n", "2")])
def test_one_broker_is_not_safe_in_every_report(tmp_path, options):
    deployment, junit = write_deployment(tmp_path, 1), tmp_path / "junit.xml"
    reports = (f"--junitxml={junit}", f"--alluredir={tmp_path / 'allure'}")

    result = run_in_checkout(tmp_path, COUNT_BROKERS, f"--rmq-deployment={deployment}", *reports, *options)

    [folder] = (tmp_path / "reports").glob("*/")
    [record] = read_manifest(folder, asked_by="test").scenarios
    [allure] = read_test_results(tmp_path / "allure")
    reason = "the deployment has only one broker, whose loss stops every client"
    assert result.code == 1
    assert list_missing(result.out, "NOT SAFE: ", reason, "mq1/etc/rabbitmq/rabbitmq.conf:1", REMEDY) == []
    assert REMEDY in junit.read_text()
    assert (record.ids, record.outcome, allure["status"]) == (("G14",), "failed", "failed")
    assert "<failure" in junit.read_text()
    assert reason in (folder / "verdict.html").read_text()


@pytest.mark.slow
def test_two_brokers_that_mirror_nothing_fail(tmp_path):
    result = run_in_checkout(
        tmp_path, "suites/general/test_redundancy.py", f"--rmq-deployment={write_deployment(tmp_path, 2, AUTOHEAL)}"
    )

    assert result.code == 1
    assert "no policy mirrors queues" in result.out


def test_two_sound_brokers_pass_with_a_note(tmp_path):
    export = write_deployment(tmp_path, 2, AUTOHEAL) / "export.json"
    policy = {"vhost": "/", "name": "ha", "pattern": "", "definition": {"ha-mode": "all"}}
    export.write_text(json.dumps({**json.loads(export.read_text()), "policies": [policy]}))

    result = run_in_checkout(tmp_path, COUNT_BROKERS, f"--rmq-deployment={export.parent}")

    assert result.code == 0
    assert "network partitions" in result.out
