"""Each check of a failover of the VIP blames the mechanism that can have failed it."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.text.location import Diagnosis
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.faults.vip import host_killed, keepalived_stopped
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.probes.vip import failover_checks
from pytest_rmqha.probes.vip.vip_moves import VipFailover
from pytest_rmqha.scenarios.checks import check
from tests.support.doubles.fakes import World

IN_TIME = VipFailover(events=(), window=(0, 30), moves=1, took=3.0, old_holder=Mock(service="lb1"), slow_host="lb2")
LATE = replace(IN_TIME, took=10.0)


@pytest.fixture
def stage():
    """Provide a stage that allows 10 s for the failover. Its diagnoses name the symptom and the host."""
    stage = Mock(balancers=(), is_disposable=False)
    stage.chaos.confirmed = [Mock(rules_out=(), kinds=())]
    stage.limit.return_value = seconds(10)
    stage.diagnose = lambda symptom, host=None: Diagnosis((), findings=(str(host),), symptoms=(symptom,))
    return stage


@pytest.mark.parametrize(("moves", "symptoms"), [(0, (Symptom.TAKE_OVER,)), (1, ()), (2, (Symptom.RETURN,))])
def test_number_of_moves_decides_the_symptom(stage, moves, symptoms):
    assert failover_checks.check_vip_moved_once(stage, replace(IN_TIME, moves=moves)).symptoms == symptoms


@pytest.mark.parametrize(("failover", "hosts"), [(IN_TIME, ()), (LATE, ("lb2",))])
def test_late_takeover_is_blamed_on_the_slower_balancer(stage, failover, hosts):
    assert failover_checks.check_vip_moved_in_time(stage, failover).findings == hosts


@pytest.mark.parametrize(("failover", "symptom"), [(IN_TIME, Symptom.ONE_HOLDER), (LATE, Symptom.TAKE_OVER)])
def test_late_takeover_explains_a_time_without_a_holder(stage, monkeypatch, failover, symptom):
    monkeypatch.setattr(failover_checks, "one_holder_outside_transitions", lambda *_, **__: check("holder", False, ""))

    assert failover_checks.check_vip_had_one_holder(stage, failover).symptoms == (symptom,)


@pytest.mark.parametrize(("failover", "is_blamed"), [(IN_TIME, True), (None, True), (LATE, False)])
def test_late_takeover_keeps_haproxy_from_being_blamed_for_the_wait(stage, monkeypatch, failover, is_blamed):
    blamed = []
    monkeypatch.setattr(failover_checks, "build_connection_checker", lambda *_, symptoms: blamed.extend(symptoms))
    monkeypatch.setattr(failover_checks, "build_checkers", lambda *_, symptoms: ())
    monkeypatch.setattr(failover_checks, "verify", lambda *_: None)

    failover_checks.verify_clients_recovered(stage, Mock(), failover)

    assert (Symptom.CONNECTIONS_SERVED in blamed) is is_blamed


@pytest.mark.parametrize(
    ("make_fault", "shares_host", "expected"),
    [(host_killed, True, True), (host_killed, False, False), (keepalived_stopped, True, False)],
)
def test_only_the_kill_of_a_shared_host_strikes_a_broker_too(make_fault, shares_host, expected):
    world = World()
    holder = world.balancers[0]
    stage = Mock(balancers=world.balancers)
    stage.cluster.nodes = [Mock(address=holder.address)] if shares_host else world.nodes
    stage.chaos.confirmed = [make_fault(holder, world.vip)]

    assert failover_checks.has_killed_broker(stage) is expected
