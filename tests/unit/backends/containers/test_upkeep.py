"""A gap leaves the faults that depend on scripts undecided, and a repair starts a keepalived that one has stopped."""

from dataclasses import replace

import pytest

from pytest_rmqha.backends.containers.upkeep import GRACE, STOPPED_KEEPALIVED
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.errors import GapInCopy, InvariantNotUpheld
from pytest_rmqha.faults.vip import haproxy_frozen, haproxy_killed, host_killed, keepalived_stopped
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note
from pytest_rmqha.model.findings.problems import Symptom
from tests.support.doubles.fake_balancers import RunningBalancers
from tests.support.doubles.fakes import FakeClock
from tests.support.inputs.balancer_copies import SCRIPT, load_servers, with_notify_script
from tests.support.inputs.balancer_pair import with_script

STOPS_KEEPALIVED = with_script("#!/bin/sh\npidof haproxy || { hand-over; systemctl stop keepalived; }\n")
NOT_FOUND = "/etc/keepalived/probe.sh: 2: hand-over: not found"


@pytest.fixture
def running(tmp_path):
    return RunningBalancers(load_servers(tmp_path, *STOPS_KEEPALIVED))


@pytest.fixture
def clock(monkeypatch):
    fake_clock = FakeClock()
    fake_clock.install(monkeypatch)
    return fake_clock


def repair_after_grace(upkeep, clock):
    upkeep.repair()
    clock.sleep(GRACE)
    upkeep.repair()


@pytest.mark.parametrize("make_fault", [haproxy_killed, haproxy_frozen])
def test_gap_that_a_fault_of_haproxy_reveals_leaves_it_and_the_next_undecided(make_fault, running):
    fault = make_fault(running.balancers[0], running.world.vip)
    running.upkeep.before_fault(fault)
    running.write_error("east", NOT_FOUND)

    with pytest.raises(GapInCopy, match="cannot be judged") as raised:
        running.upkeep.after_fault(fault)
    with pytest.raises(GapInCopy, match="cannot be judged"):
        running.upkeep.before_fault(fault)

    assert [location.position for location in raised.value.locations] == [f"{SCRIPT}:2"]


def test_other_faults_are_judged_despite_a_gap_which_is_recorded_once(running):
    fault = keepalived_stopped(running.balancers[0], running.world.vip)
    running.write_error("east", NOT_FOUND)

    running.upkeep.after_fault(fault)
    running.upkeep.before_fault(fault)
    running.upkeep.after_fault(fault)

    assert [part.subject for part in running.upkeep.missing_parts] == ["hand-over"]


def test_repair_starts_keepalived_and_reports_that_nothing_else_would(running, clock):
    running.world.stopped.add(("east", "keepalived"))

    repair_after_grace(running.upkeep, clock)

    assert running.upkeep.repair()
    assert running.booted == [("east", "keepalived")]
    assert running.upkeep.notes == [Note(KNOWN_RISK, STOPPED_KEEPALIVED, ("east",))]
    running.upkeep.require_own_recovery(since=0)


@pytest.fixture
def stranded(running):
    """Return balancers on both of which a script has stopped keepalived."""
    balancers = [replace(balancer, scripted_programs=frozenset({"keepalived"})) for balancer in running.balancers]
    running.upkeep.balancers = balancers
    running.world.stopped |= {("east", "keepalived"), ("west", "keepalived")}
    running.world.holders = []
    return running


def test_repair_of_all_balancers_fails_the_scenario_but_not_the_next(stranded, clock):
    repair_after_grace(stranded.upkeep, clock)

    assert stranded.booted == [("east", "keepalived"), ("west", "keepalived")]
    with pytest.raises(InvariantNotUpheld, match="start keepalived again on east, west") as raised:
        stranded.upkeep.require_own_recovery(since=0)
    assert raised.value.symptoms == (Symptom.STOPPED_BY_SCRIPT,)
    stranded.upkeep.require_own_recovery(since=clock.now() + 1)


def test_outage_that_a_repair_has_ended_is_marked(stranded, clock):
    fault = keepalived_stopped(stranded.balancers[0], stranded.vip)
    timeline = stranded.world.timeline
    timeline.add(EventKind.FAULT_INJECTED, fault.title, "", clock.now())
    repair_after_grace(stranded.upkeep, clock)

    stranded.upkeep.after_fault(fault)

    assert [event.subject for event in timeline.events if event.data.get("needed_repair")] == [fault.title]


def test_host_that_may_restart_keepalived_is_not_blamed(stranded, clock):
    stranded.upkeep.may_restart = frozenset({"east"})
    repair_after_grace(stranded.upkeep, clock)

    with pytest.raises(GapInCopy, match="restart policy"):
        stranded.upkeep.require_own_recovery(since=0)


def test_stop_by_a_script_that_lacks_a_program_is_not_blamed(stranded, clock):
    stranded.write_error("east", NOT_FOUND)
    stranded.upkeep.record_missing_programs()
    stranded.upkeep.require_own_recovery(since=0)

    repair_after_grace(stranded.upkeep, clock)

    with pytest.raises(GapInCopy, match="scripts do not work in the copy"):
        stranded.upkeep.require_own_recovery(since=0)


def test_repair_does_not_forestall_a_slow_partner(running, clock):
    running.world.stopped.add(("east", "keepalived"))
    running.world.holders = []
    repair_after_grace(running.upkeep, clock)
    assert running.booted == []

    running.world.holders = ["west"]
    running.upkeep.repair()

    assert running.booted == [("east", "keepalived")]
    running.upkeep.require_own_recovery(since=0)


def test_partner_that_never_takes_the_vip_fails_the_scenario(running, clock):
    running.world.stopped.add(("east", "keepalived"))
    running.world.holders = []
    repair_after_grace(running.upkeep, clock)

    clock.sleep(running.vip.readiness.longest_recovery)
    running.upkeep.repair()

    assert running.booted == [("east", "keepalived")]
    with pytest.raises(InvariantNotUpheld, match="did not return by itself"):
        running.upkeep.require_own_recovery(since=0)


def test_keepalived_that_returns_by_itself_is_no_risk(running, clock):
    running.world.stopped.add(("east", "keepalived"))
    assert not running.upkeep.repair()
    running.world.stopped.clear()
    clock.sleep(GRACE)

    assert running.upkeep.repair()
    assert (running.booted, running.upkeep.notes) == ([], [])


@pytest.mark.parametrize("servers", [None, {"amqp/mq1": "DOWN"}], ids=["no-answer", "no-broker"])
def test_repair_waits_until_haproxy_would_pass_the_check(servers, running, clock):
    running.world.stopped.add(("east", "keepalived"))
    running.balancers[0].page.servers = servers

    repair_after_grace(running.upkeep, clock)

    assert not running.upkeep.repair()
    assert running.booted == []


def test_keepalived_that_no_script_stops_is_not_started(running, clock):
    running.world.stopped.add(("west", "keepalived"))

    repair_after_grace(running.upkeep, clock)

    assert running.booted == []


@pytest.fixture
def notified(tmp_path):
    """Return balancers of which the first starts HAProxy from a notify script, which has a gap."""
    script = with_notify_script("#!/bin/sh\nhand-over\nsystemctl start haproxy\n")
    running = RunningBalancers(load_servers(tmp_path, *script))
    running.write_error("east", "/etc/keepalived/notify.sh: 2: hand-over: not found")
    running.upkeep.record_missing_programs()
    return running


@pytest.mark.parametrize("index", [0, 1], ids=["east", "west"])
@pytest.mark.parametrize("make_fault", [keepalived_stopped, host_killed])
def test_gap_withholds_every_balancers_fault_if_a_notify_script_controls_haproxy(make_fault, index, notified):
    fault = make_fault(notified.balancers[index], notified.world.vip)

    with pytest.raises(GapInCopy, match="cannot be judged"):
        notified.upkeep.before_fault(fault)


def test_gap_in_a_notify_script_does_not_withhold_the_fault_of_a_broker(notified):
    fault = replace(host_killed(notified.balancers[0], notified.world.vip), targets=frozenset({"mq1"}))
    assert notified.upkeep.missing_parts

    notified.upkeep.before_fault(fault)
