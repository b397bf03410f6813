"""A rule is blamed only if the observation fits it, and the plan states only what the run will find."""

import importlib
import json
import math
import shutil
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import MemberFiles, read_file
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.queues.plan import Target
from pytest_rmqha.model.queues.routing import Route
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.probes.vip.failover_checks import check_vip_moved_once
from pytest_rmqha.rules.catalogue import RULES, RULES_BY_ID
from pytest_rmqha.rules.engine.examples import VIP, on_both_balancers
from pytest_rmqha.rules.engine.stack_context import StackContext
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.rules.engine.suspects import find_suspects
from tests.mutation.scenarios import SUITES

ORDINARY = SUITES.parent / "tests/mutation/ordinary_stacks"


def blame_every_rule(symptom, host=None):
    """Diagnose files that have every defect."""
    return Diagnosis(tuple(Location(rule.id, rule=rule.id) for rule in RULES[symptom]))


def name_rules(diagnosis):
    return {location.rule for location in diagnosis.locations}


def name_causes(diagnosis):
    return {RULES_BY_ID[rule].cause for rule in name_rules(diagnosis)}


@pytest.mark.parametrize(("drained_after", "is_blamed"), [(None, False), (30.0, True)])
def test_check_that_never_failed_on_an_isolated_broker_is_not_too_slow(monkeypatch, drained_after, is_blamed):
    suite = importlib.import_module("suites.partitions.test_isolated_broker")
    for name in ("judge", "verify", "build_checkers"):
        monkeypatch.setattr(suite, name, Mock(return_value=()))
    isolation = Mock(drained_after=drained_after, victim="mq1", waiting=(), others=())

    suite.judge_isolated_broker(Mock(diagnose=blame_every_rule), isolation)

    for diagnose in (suite.build_checkers.call_args.args[2], isolation.user_traffic.verify_waits.call_args.args[1]):
        assert ("haproxy.slow-check" in name_rules(diagnose(Symptom.DEAD_BROKER))) == is_blamed
        assert "haproxy.slow-writing-check" in name_rules(diagnose(Symptom.ISOLATED_BROKER))


@pytest.mark.parametrize(
    ("how", "track", "version", "is_blamed"),
    [
        ("haproxy frozen", "chk", 2, False),
        ("haproxy frozen", "chk weight -60", 2, True),
        ("haproxy frozen", "chk", 3, True),
        ("host killed", "chk", 2, True),
    ],
)
def test_advert_int_is_blamed_only_if_the_standby_waits_for_it(tmp_path, how, track, version, is_blamed):
    suite = importlib.import_module("suites.general.test_proxy_failover")
    file = tmp_path / "keepalived.conf"
    file.write_text(on_both_balancers("advert_int 2", f"version {version}", track=track)["lb1/keepalived.conf"])
    member = MemberFiles([read_file(file, "/etc/keepalived/keepalived.conf")], "lb1")
    takeover = Mock(how=suite.TakeoverCause(how), successors=["lb2"], taken_after=15.1)

    def diagnose(symptom, host=None):
        return Diagnosis(tuple(find_suspects([symptom], [member])))

    verdict = next(suite.check_takeover(takeover, seconds(10), diagnose))

    assert ("keepalived.slow-takeover" in name_causes(verdict)) == is_blamed


@pytest.mark.parametrize(
    ("taken_at", "has_preempted", "cause"),
    [
        ({"lb1": math.inf, "lb2": 4.0, "lb3": 4.01}, False, "keepalived.equal-standbys"),
        ({"lb1": 12.0, "lb2": 4.0, "lb3": 4.01}, True, "keepalived.equal-standbys"),
        ({"lb1": 6.0, "lb2": 4.0, "lb3": math.inf}, False, "keepalived.preemption"),
    ],
)
def test_second_move_of_the_vip_is_blamed_on_who_made_it(monkeypatch, taken_at, has_preempted, cause):
    moves = importlib.import_module("pytest_rmqha.probes.vip.vip_moves")
    monkeypatch.setattr(moves, "takeover_time", lambda _stage, balancer, _since: taken_at[balancer.service])
    monkeypatch.setattr(moves, "has_preempted", lambda *_: has_preempted)
    monkeypatch.setattr(moves, "find_event", lambda *_: Mock(at=0.0))
    monkeypatch.setattr(moves, "_find_heal_time", lambda _: 10.0)
    monkeypatch.setattr(moves, "find_slow_balancer", lambda *_: "lb1")
    balancers = [SimpleNamespace(service=name) for name in taken_at]
    stage = Mock(balancers=balancers, timeline=Mock(events=()), vip=Mock(address=VIP), diagnose=blame_every_rule)
    stage.chaos.confirmed = [Mock(rules_out=())]
    stage.count_vip_moves.return_value = 3 if has_preempted else 2

    failover = moves.measure_failover(stage, balancers[0])
    verdict = check_vip_moved_once(stage, failover)

    assert name_causes(verdict) & {"keepalived.equal-standbys", "keepalived.preemption"} == {cause}


def test_open_page_and_default_login_each_have_their_own_evidence():
    suite = importlib.import_module("suites.general.test_healthy_stack")
    logins = (f"{VIP}:5672", f"http://{VIP}:15672/api/whoami")
    page = f"http://{VIP}:8404/stats"
    endpoints = Mock(open_endpoints={address: address for address in (page, *logins)})

    verdicts = suite.check_endpoints(endpoints, blame_every_rule)

    assert {verdict.subjects.failed: name_rules(verdict) for verdict in verdicts} == {
        (page,): {"haproxy.open-stats-page"},
        logins: {"rabbitmq.remote-guest", "definitions.guest-user"},
    }


@pytest.mark.parametrize(
    ("users", "source", "is_stated"),
    [
        (["app"], "export", False),
        (["app"], "set-up job", True),
        (["app"], "by hand", True),
        ([], "export", True),
        (["guest"], "export", True),
    ],
)
def test_guest_can_log_in_unless_an_export_shows_that_it_is_gone(tmp_path, users, source, is_stated):
    folder = shutil.copytree(ORDINARY / "legacy-pair", tmp_path / "stack")
    settings = [line for line in (folder / "rabbitmq.conf").read_text().splitlines() if "default_" not in line]
    (folder / "rabbitmq.conf").write_text("\n".join([*settings, "loopback_users = none", ""]))
    definitions = json.loads((folder / "definitions.json").read_text())
    definitions["users"] = [{"name": name, "password": "guest", "tags": ""} for name in users]
    definitions["permissions"] = []
    if source != "by hand":
        definitions["rabbit_version"] = "3.10.25"
    (folder / "definitions.json").write_text(json.dumps(definitions))
    deployment = replace(load_deployment(folder), is_imported_by_setup=source == "set-up job")

    findings = list_findings(Configuration.of_deployment(deployment), Series("3.10"))

    assert any(finding.rule == "rabbitmq.remote-guest" for finding in findings) == is_stated


def test_auto_delete_queue_is_one_cause_in_the_plan_and_in_the_run(tmp_path):
    folder = shutil.copytree(ORDINARY / "one-proxy", tmp_path / "stack")
    definitions = {
        "vhosts": [{"name": "/", "metadata": {"default_queue_type": "quorum"}}],
        "queues": [{"vhost": "/", "name": "commands", "durable": True, "auto_delete": True, "arguments": {}}],
    }
    (folder / "definitions.json").write_text(json.dumps(definitions, indent=2))
    files = Configuration.of_deployment(load_deployment(folder))
    stack = StackContext(list(files.members.values()))
    (declared,) = stack.queues
    target = Target(declared.queue, Route("", "commands"), stack.routers["/"])
    module = importlib.import_module("pytest_rmqha.scenarios.user_queues.queue_loss")
    loss = module.QueueLoss(SimpleNamespace(configuration=files, series=Series("4.3")))

    (location,) = loss.locate_limits([target], absence=20)

    assert (location.text, location.rule) == ('"auto_delete": true', "definitions.classic-queue")
    assert location.rule in [finding.rule for finding in list_findings(files, Series("4.3"))]
