"""The plan lists each experiment once, with its scenarios, faults, expectations and estimated duration."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest

from tests.mutation.edits import Replaced
from tests.mutation.mutant import write_reference
from tests.plugin.conftest import HEAD, Session, in_session
from tests.support.features import of_feature
from tests.support.manifests import manifest, scenario

SCENARIOS = """
from pytest_rmqha.faults.node import killed


def the_node_is_killed(stage):
    return stage.chaos.inject(killed(stage.cluster, stage.cluster.nodes[0]))


@pytest.mark.rmq_scenario("N1")
def test_killing_promotes_a_mirror(rmq_observe): rmq_observe(the_node_is_killed)

@pytest.mark.rmq_scenario("V1")
def test_alone(): holds()

@pytest.mark.rmq_scenario("K1")
def test_what_a_client_believes(rmq_observe): rmq_observe(the_node_is_killed)
"""


def test_plan_lists_each_experiment_once_with_fault_ids_and_duration(
    session: Session, pytester: pytest.Pytester
) -> None:
    result = session(SCENARIOS, "--rmq-plan", "-v", "--rmq-version=4.3")

    result.stdout.fnmatch_lines(
        [
            "  1 N1 K1  scenario; 0.7 min (default)  the_node_is_killed",
            "    fault: Kill the broker with SIGKILL.",
            "    N1   a synchronised replica takes over from a killed queue leader",
            "         on 4.3, quorum: elected (*",
            "    K1   *",
            "  2 V1  scenario; 0.7 min (default)  test_scenarios.py::test_alone",
            "estimated total 1.9 min: at most 3 tests, start-up 0.5 min (default); durations: 2 default",
        ]
    )
    result.stdout.no_fnmatch_line("*mirrored: *")
    assert result.stdout.str().count("    fault: ") == 1
    assert not (pytester.path / "reports").exists()


def test_tests_with_the_same_id_are_distinguished_by_name(session: Session) -> None:
    result = session(SCENARIOS.replace('"K1"', '"N1"'), "--rmq-plan", "-v")
    result.stdout.fnmatch_lines(["* test: test_killing_promotes_a_mirror", "* test: test_what_a_client_believes"])
    result.stdout.no_fnmatch_line("* test: test_alone")


def test_locally_measured_durations_take_precedence(session: Session, pytester: pytest.Pytester) -> None:
    earlier = manifest(
        "run-1", scenario("test_scenarios.py::test_killing_promotes_a_mirror", seconds=150), bring_up_seconds=30
    )
    (pytester.mkdir("reports") / "run-1").mkdir()
    (pytester.path / "reports" / "run-1" / "manifest.json").write_text(json.dumps(earlier))

    result = session(SCENARIOS, "--rmq-plan", "-v")

    result.stdout.fnmatch_lines(
        [
            "  1 N1 K1  scenario; 2.0 min (measured in run-1)  the_node_is_killed",
            "estimated total 3.2 min: *start-up 0.5 min (measured in run-1); durations: 1 measured in run-1, 1 default",
        ]
    )


def test_plan_predicts_no_value_that_is_read_from_the_users_stack(session: Session, pytester: pytest.Pytester) -> None:
    pytester.mkdir("theirs").joinpath("haproxy.cfg").write_text("global\n")
    result = session(SCENARIOS, "--rmq-plan", "-v", "--rmq-config=theirs")
    result.stdout.fnmatch_lines(["    N1   a synchronised replica takes over from a killed queue leader"])
    result.stdout.no_fnmatch_line("*on 3.10, *")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--rmq-version=3.13", "--rmq-store=khepri"], "ERROR: --rmq-store: got khepri with RabbitMQ 3.13*"),
        of_feature(
            "upgrade",
            ["--rmq-version=4.1", "--rmq-upgrade-to=4.0"],
            "ERROR: --rmq-upgrade-to: got 4.0, from 4.1; expected 4.2 or 4.3*",
        ),
    ],
)
def test_refused_options_give_no_plan(session: Session, options: list[str], message: str) -> None:
    result = session(SCENARIOS, "--rmq-plan", "-v", *options)

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines([message])
    result.stdout.no_fnmatch_line("*RabbitMQ HA plan*")


UPGRADE = """
@pytest.mark.rmq_scenario("R9")
@pytest.mark.rmq_requires("upgrade")
def test_upgrade(): holds()
"""


def test_tests_and_deselections_are_listed_only_when_verbose(session):
    result = session(SCENARIOS + UPGRADE, "--rmq-plan")

    assert result.outlines[-4:-1] == [
        "scenarios (see -v for their faults and tests): N1 K1 V1",
        "estimated total 2.0 min: at most 3 tests, start-up 0.6 min (default); durations: 2 default",
        "1 test deselected (see -v): 1 not applicable",
    ]
    assert "RabbitMQ HA plan" in result.outlines[-5]


def test_problems_that_the_files_show_are_listed(session, pytester):
    pytester.makeconftest("")
    Replaced("lb1/keepalived.conf", "    rise 2\n", "    rise 2\n    weight -20\n").apply(
        write_reference("3.10", pytester.path / "theirs")
    )
    pytester.makepyfile(test_scenarios=HEAD + SCENARIOS)

    result = in_session("--rmq-plan", "--rmq-config=theirs")

    result.stdout.fnmatch_lines(
        ["*RabbitMQ HA plan*", "*?keepalived.weight-with-nopreempt?", "*keepalived.conf:15*", "scenarios *"]
    )


@pytest.mark.slow
def test_plan_writes_nothing(pytester, monkeypatch, request):
    monkeypatch.setenv("PYTHONPATH", str(request.config.rootpath))
    folder = pytester.mkdir("empty")

    command = [sys.executable, "-m", "pytest_rmqha.cli", "verify", "--plan", "--scenario=G4"]
    subprocess.run(command, cwd=folder, check=True, capture_output=True)

    assert list(folder.iterdir()) == []


@pytest.mark.parametrize(("queue", "code"), [({"durable": True, "auto_delete": False}, 0), (None, 4)])
def test_plan_fails_after_a_preflight_error(session, pytester, queue, code):
    pytester.makeconftest("")
    queues = [{"name": "jobs", "vhost": "/", **queue}] if queue else ["jobs"]
    site = pytester.mkdir("site")
    (site / "export.json").write_text(json.dumps({"rabbit_version": "3.13.1", "queues": queues}))
    (site / "rmqha.yaml").write_text("roles: {a: broker, b: broker, c: broker}")

    result = session(SCENARIOS, "--rmq-plan", "--rmq-deployment=site")

    assert result.ret == code
    assert ("error: queues: expected a list of objects" in result.stdout.str()) == bool(code)
    assert ("A run would be refused" in result.stdout.str()) == bool(code)
