"""Limits on metrics: the message of a failed check, and that a passed one names no suspect lines."""

from __future__ import annotations

import importlib
import math
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.checkers.time_limits import excuse_time_limit
from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.probes.brokers.cluster_name import ClusterName
from pytest_rmqha.probes.clients.connection_sample import ConnectionSample
from pytest_rmqha.probes.ports.open_endpoints import EndpointFindings, GuestLogin
from pytest_rmqha.scenarios.checks import make_diagnoser, skip_diagnosis
from pytest_rmqha.testing import (
    Count,
    History,
    Outcome,
    Symptom,
    Verdict,
    blame,
    check,
    check_time,
    mark_time_limit,
    seconds,
)
from suites.general.test_healthy_stack import check_connections_served, check_endpoints
from suites.partitions.test_isolated_broker import judge_isolated_broker
from tests.mutation.mutant import write_reference
from tests.support.doubles.fakes import FakeStack, World
from tests.support.doubles.scripted_engine import run_engine
from tests.support.inputs.read_folders import read
from tests.support.inputs.small_deployments import write_deployment

DIAGNOSIS = Diagnosis((Location("haproxy.cfg", 3, "check"),), ("on lb1, nothing listens",))


@pytest.fixture
def mock_engine(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with run_engine() as engine:
        monkeypatch.setenv("DOCKER_HOST", engine.host)
        yield


def make_stack(folder: Path, series: str, settings: str) -> Stack:
    """Return a stack of three brokers with these settings, without starting it."""
    configuration = Configuration.of_deployment(load_deployment(write_deployment(folder, brokers=3, settings=settings)))
    return Stack(
        run="run",
        topology=configuration.topology,
        images=dict.fromkeys(("broker", "balancer", "client", "toxiproxy"), "image"),
        configuration=configuration,
        reports=folder / "reports",
        timeline=Timeline(),
        series=Series(series),
    )


@pytest.mark.parametrize(
    ("value", "outcome", "message"),
    [
        (3.44, Outcome.HELD, "the VIP took 3.4 s to fail over (limit 10 s)"),
        (10.0, Outcome.BROKEN, "the VIP took 10.0 s to fail over (must be less than 10 s)"),
        (math.inf, Outcome.BROKEN, "the VIP did not fail over within 10 s"),
    ],
)
def test_failure_names_metric_value_budget_and_location(value: float, outcome: Outcome, message: str) -> None:
    for budget in (seconds(10), 10.0):
        verdict = check_time("taken_over", value, budget, "the VIP", "fail over", DIAGNOSIS)

        assert (verdict.outcome, verdict.checker, verdict.reason) == (outcome, "taken_over", message)
        assert (verdict.measured, verdict.budget, verdict.unit) == (value, 10.0, "s")
        assert verdict.locations == (DIAGNOSIS.locations if outcome is Outcome.BROKEN else ())


@pytest.mark.parametrize(("holds", "outcome"), [(True, Outcome.HELD), (False, Outcome.BROKEN)])
def test_a_count_is_stored_but_neither_decides_nor_excuses_a_check(holds: bool, outcome: Outcome) -> None:
    verdict = check("a", holds, "3 elections (limit 1)", count=Count(3, "elections", 1))

    assert (verdict.measured, verdict.budget, verdict.unit, verdict.measure) == (3, 1, "elections", "")
    assert excuse_time_limit(verdict, "too slow").outcome is outcome


def test_an_overloaded_machine_excuses_every_kind_of_time_limit() -> None:
    late = check_time("a", 11.0, seconds(10), "the VIP", "fail over")
    marked = mark_time_limit(check("a", False, "late"), seconds(10))

    assert {excuse_time_limit(verdict, "too slow").outcome for verdict in (late, marked)} == {Outcome.UNDECIDED}


def test_only_failed_checks_list_suspects() -> None:
    assert str(check("a", True, "as it has to be", DIAGNOSIS)) == "HELD a: as it has to be"
    assert (
        str(check("a", False, "3 of 4", DIAGNOSIS))
        == "BROKEN a: 3 of 4; on lb1, nothing listens; see haproxy.cfg:3: check"
    )
    for outcome in Outcome:
        verdict = blame(Verdict(outcome, "a", "x"), DIAGNOSIS)
        assert verdict.reason == "x"
        assert Diagnosis(verdict.locations, verdict.findings) == (
            DIAGNOSIS if outcome is Outcome.BROKEN else Diagnosis()
        )


@pytest.mark.usefixtures("mock_engine")
@pytest.mark.parametrize(("series", "is_blamed"), [("3.13", True), ("4.3", False)])
def test_only_settings_of_the_tested_series_are_blamed(tmp_path: Path, series: str, is_blamed: bool) -> None:
    diagnose = make_diagnoser(make_stack(tmp_path, series, "net_ticktime = 8\n"))

    assert ("cluster_partition_handling" in str(diagnose(Symptom("partition")))) is is_blamed


def test_named_host_is_diagnosed() -> None:
    stack = FakeStack(World())
    stack.files["take-over"] = Location("lb2/keepalived.conf", 3, "interface eth1")

    diagnosis = make_diagnoser(stack)(Symptom("take-over"), host="lb2")

    assert stack.diagnosed_hosts == ("lb2",)
    assert diagnosis.locations == (stack.files["take-over"],)


def test_a_timed_count_keeps_its_value_and_unit() -> None:
    verdict = check("a", False, "3 of 12", count=Count(3, "clients", 12), timed=True)

    assert (verdict.measured, verdict.budget, verdict.unit, verdict.depends_on_timing) == (3, 12, "clients", True)
    assert not check("a", False, "3 of 12").depends_on_timing


def list_failures(function: Callable[..., None], *arguments: object) -> list[tuple[str, bool]]:
    """Run a function of the suite that must fail. Return each failed check and whether it depends on timing."""
    with recording() as verdicts, pytest.raises(InvariantNotUpheld):
        function(*arguments, skip_diagnosis)
    return [(verdict.checker, verdict.depends_on_timing) for verdict in verdicts if verdict.outcome is Outcome.BROKEN]


def test_unserved_connections_depend_on_timing_and_an_open_login_does_not() -> None:
    by_broker = Counter(rmq1=3, rmq2=3, rmq3=3)
    connections = ConnectionSample(brokers=tuple(by_broker), served=9, by_broker=by_broker, is_reachable=True)
    open_endpoints = {"198.18.0.1:5672": "guest logs in"}
    endpoints = EndpointFindings(open_endpoints=open_endpoints, answered=2, guest_by_amqp=GuestLogin.ACCEPTED)
    baseline = Mock(connections=connections, endpoints=endpoints)

    verdicts = [check_connections_served(baseline, skip_diagnosis), *check_endpoints(endpoints, skip_diagnosis)]

    assert [(verdict.checker, verdict.outcome, verdict.depends_on_timing) for verdict in verdicts] == [
        ("connections_through_the_vip", Outcome.BROKEN, True),
        ("no_open_doors", Outcome.BROKEN, False),
    ]


def test_late_clients_and_a_healthy_broker_marked_down_depend_on_timing() -> None:
    isolation = importlib.import_module("suites.partitions.isolated_backend").IsolatedBackend(
        history=History(()),
        victim="rmq3",
        led_the_metadata=False,
        drained_after=9.0,
        waiting=("new.1",),
        held=("p",),
        others=("lb1/rmq1",),
        attempted_while_cut=0,
        confirmed_while_cut=0,
    )

    failures = list_failures(lambda diagnose: judge_isolated_broker(SimpleNamespace(diagnose=diagnose), isolation))

    assert failures == [("new_clients_are_served", True), ("nobody_else_is_drained", True)]


@pytest.mark.parametrize(("members", "is_timed"), [(["abc"], True), (["a"], False), (["abc", "a"], False)])
def test_a_lagging_replica_depends_on_timing_and_an_undeclared_one_does_not(members: list[str], is_timed: bool) -> None:
    entry = {"vhost": "/", "name": "orders", "type": "quorum", "online": ["a"]}
    queues = [Queue.from_api({**entry, "members": list(nodes)}) for nodes in members]
    stack = FakeStack(World())
    stack.series = Series("4.3")

    verdict = (
        importlib.import_module("pytest_rmqha.probes.queues.queue_checks").QueueChecks(stack).check_replicas(queues, 3)
    )

    assert (verdict.outcome, verdict.depends_on_timing) == (Outcome.BROKEN, is_timed)


@pytest.mark.parametrize(("names", "is_timed"), [(("new", "new", ""), True), (("new", "old", ""), False)])
def test_a_missing_cluster_name_depends_on_timing_and_a_wrong_one_does_not(
    names: tuple[str, ...], is_timed: bool
) -> None:
    renaming = ClusterName(set_to="new", configured=frozenset(), reported=names, brokers=2, management_at_the_vip=True)

    verdict = importlib.import_module("suites.membership.test_members_and_metadata").check_cluster_name(renaming)

    assert (verdict.outcome, verdict.depends_on_timing) == (Outcome.BROKEN, is_timed)


@pytest.mark.parametrize("evidence", [(), (Location("lb1/keepalived.conf", 3, "interface eth1"),)])
def test_failed_takeover_names_no_check_script_without_evidence(tmp_path: Path, evidence: tuple[Location, ...]) -> None:
    _, configuration = read(write_reference("4.3", tmp_path / "config"), line="4.3")
    stack = FakeStack(World())
    stack.config_files = configuration.members
    if evidence:
        stack.files["take-over"] = evidence[0]

    assert make_diagnoser(stack)(Symptom("take-over"), host="lb1").locations == evidence
