"""A failure names the link that the run saw fail, and no link if the observations do not decide."""

from dataclasses import replace
from datetime import UTC, datetime
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.common.member_logs import MemberLogs
from pytest_rmqha.base.timeline import Event, Timeline
from pytest_rmqha.checkers.availability.ordinary import HANG_FIX
from pytest_rmqha.client.events import ClientEventKind
from pytest_rmqha.model.findings.links import FailureMode
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.results.links.finding import add_broken_links
from pytest_rmqha.results.links.states import Observations
from pytest_rmqha.results.model import Check
from tests.support.summaries import make_failed_record

VIP = "198.18.0.9"
BROKERS = {"mq1": "198.18.0.1", "mq2": "198.18.0.2", "mq3": "198.18.0.3"}
STALL = Check("publishing_stalls_for_at_most(15 s)", "failed", "waited", value=30.0, unit="s", limit=15.0)
LOSS = Check("nothing_confirmed_is_lost", "failed", "lost", value=5, unit="messages", limit=0, total=9)


def vip(at, member, state):
    return Event(at, "vip", VIP, state, {"member": member, "held": state == "held"})


def servers(at, balancer, state, brokers=BROKERS, port=5672, **data):
    events = []
    for broker in brokers:
        address = {} if state == "unanswered" else {"address": f"{BROKERS[broker]}:{port}"}
        events.append(Event(at, "backend", f"{balancer}/amqp/node-{broker}", state, {**address, **data}))
    return events


def connected(at):
    return Event(at, "client", "publisher", ClientEventKind.CONNECTED)


def fault(*targets, kind="broker", **seen):
    return [
        Event(10, "fault.injected", "the fault", data={"targets": targets, "kinds": (kind,)}),
        Event(10.5, "fault.seen", "the fault", data=seen),
        Event(40, "fault.healed", "the fault"),
        Event(45, "fault.gone", "the fault"),
    ]


def examine(*events, check=STALL, siblings=(), standby_port=5672):
    """Return the check with its link. Before these events, lb1 holds the VIP and every server is UP."""
    start = [vip(0, "lb1", "held"), vip(0, "lb2", "not held")]
    start += servers(0, "lb1", "UP") + servers(0, "lb2", "UP", port=standby_port)
    start += [Event(5, "scenario.begin", "test", data={"vip": VIP, "brokers": BROKERS}), Event(50, "note", "end")]
    start.append(connected(6))
    observations = Observations(sorted([*start, *events], key=lambda event: event.at), "test", began=5)
    others = [make_failed_record("G4", Check(name, "failed", "failed"), play="test") for name in siblings]
    return add_broken_links(make_failed_record("G5", check, play="test"), observations, others).checks[0]


def find(*events, **options):
    return examine(*events, **options).broken_link


BROKER_KILLED = [*fault("mq1"), *servers(12, "lb1", "DOWN", ["mq1"])]
BOOTED_ALONE = Event(42, "note", "mq1", data={"stopped_waiting": True})
BLOCKED = Event(11, "client", "publisher", ClientEventKind.BLOCKED)
REFUSED = "Layer4 connection problem"
HOLDER_KILLED = [*fault("lb1", kind="host"), vip(10.1, "lb1", "unanswered"), *servers(11, "lb1", "unanswered")]


def test_unheld_vip_quotes_the_check_that_keepalived_logged():
    timeline = Timeline()
    log = "2026-01-01T00:00:13.000000001Z Thu Jan  1: VRRP_Script(chk) failed (exited with status 22)\n"
    engine = Mock(**{"logs.return_value": log, "clock.to_utc.return_value": datetime.now(UTC)})
    engine.clock.from_utc = lambda at: at.second
    MemberLogs(Mock(brokers=[], balancers=[Mock(service="lb1")]), engine, timeline).record_changes(0, "/")

    broken = find(*BROKER_KILLED, *timeline.events, vip(14, "lb1", "not held"), vip(44, "lb1", "held"))

    assert (broken.mode, broken.seconds, broken.failed_checks) == (FailureMode.VIP_UNHELD, 30, ("chk",))
    assert broken.reason == "VRRP_Script(chk) failed (exited with status 22)"


@pytest.mark.parametrize(
    ("result", "mode"),
    [("Layer7 wrong status", FailureMode.PROXY_NO_SERVER), ("Layer4 connection problem", FailureMode.BROKER_REFUSED)],
)
def test_vip_that_is_given_up_for_want_of_servers_is_not_the_link(result, mode):
    all_down = servers(13, "lb1", "DOWN", check=result) + servers(13, "lb2", "DOWN", check=result)

    broken = find(*BROKER_KILLED, *all_down, vip(15, "lb1", "not held"))

    assert (broken.mode, broken.reason) == (mode, result)


@pytest.mark.parametrize(
    "check",
    [Check("its_clients_move", "failed", "stayed"), replace(STALL, value=20.0)],
    ids=["sessions", "a wait that would have been short enough"],
)
def test_vip_that_all_spared_balancers_give_up_is_the_link(check):
    given_up = [vip(12, "lb1", "not held"), vip(20, "lb1", "held")]
    election = [*servers(13, "lb1", "DOWN"), *servers(18, "lb1", "UP", ["mq2", "mq3"])]

    assert find(*BROKER_KILLED, *given_up, *election, check=check).mode is FailureMode.VIP_UNHELD
    assert find(*fault("lb1", kind="haproxy"), *given_up, check=check).mode is not FailureMode.VIP_UNHELD


def test_standby_that_serves_no_client_is_the_link_and_the_clients_are_not_blamed():
    check = examine(*HOLDER_KILLED, vip(13, "lb2", "held"), check=replace(STALL, fix=HANG_FIX))

    assert (check.broken_link.mode, check.broken_link.hosts) == (FailureMode.PROXY_NOT_PASSING, ("lb2",))
    assert not check.fix


def test_proxy_that_knows_only_the_failed_broker_is_the_link():
    start = [vip(0, "lb1", "held"), *servers(0, "lb1", "UP", ["mq1"])]
    start.append(Event(5, "scenario.begin", "test", data={"vip": VIP, "brokers": BROKERS}))
    observations = Observations(sorted([*start, *BROKER_KILLED], key=lambda event: event.at), "test", began=5)

    record = add_broken_links(make_failed_record("G5", STALL), observations)

    assert record.checks[0].broken_link.mode is FailureMode.PROXY_NO_SERVER


def test_vip_that_stays_with_a_dead_proxy_is_the_link():
    assert find(*fault("lb1", kind="haproxy"), *servers(11, "lb1", "unanswered")).mode is FailureMode.VIP_NOT_MOVED


def test_vip_that_stays_with_a_balancer_without_brokers_is_the_link():
    cut_off = [*fault("lb1", kind="host"), *servers(13, "lb1", "DOWN")]

    broken = find(*cut_off)

    assert (broken.mode, broken.hosts, broken.seconds) == (FailureMode.VIP_CUT_OFF, ("lb1",), 27)
    assert find(*cut_off, *servers(13, "lb2", "DOWN")).mode is not FailureMode.VIP_CUT_OFF


def test_standby_with_another_port_is_the_link_and_the_clients_are_not_blamed():
    check = examine(*HOLDER_KILLED, vip(13, "lb2", "held"), standby_port=5673, check=replace(STALL, fix=HANG_FIX))

    broken = check.broken_link
    assert (broken.mode, broken.hosts, broken.subject) == (FailureMode.PROXY_OTHER_ADDRESS, ("lb2",), "198.18.0.1:5673")
    assert not check.fix


def test_queue_without_a_leader_precedes_a_slow_health_check():
    leaderless = Event(20, "note", "test", data={"leaderless": ["queue orders"]})

    assert find(*fault("mq1")).mode is FailureMode.PROXY_KEPT_BROKER
    assert find(*fault("mq1"), leaderless).mode is FailureMode.LEADER_MISSING
    assert find(*fault("mq1"), siblings=["each_queue_gets_a_new_leader"]).mode is FailureMode.LEADER_MISSING


@pytest.mark.parametrize(
    "events",
    [
        pytest.param([*HOLDER_KILLED, vip(13, "lb2", "held"), connected(14)], id="a quick failover"),
        pytest.param([*HOLDER_KILLED, vip(11, "lb2", "unanswered")], id="a standby that cannot be read"),
        pytest.param([*BROKER_KILLED, *servers(15, "lb1", "UP", ["mq1"])], id="a broker that has restarted"),
        pytest.param([*fault(*BROKERS), *servers(12, "lb1", "DOWN")], id="a fault of all brokers"),
        pytest.param([*fault(*BROKERS, "lb1", "lb2"), vip(11, "lb1", "not held")], id="a fault of all hosts"),
        pytest.param(
            [*fault("mq1", "mq2", stops_cluster=True), *servers(12, "lb1", "DOWN", check=REFUSED)],
            id="a fault of the majority, which pauses the rest",
        ),
        pytest.param(
            [*fault(*BROKERS, stops_cluster=True), vip(12, "lb1", "not held"), vip(45, "lb1", "held")],
            id="a VIP that is given up while the cluster is stopped",
        ),
        pytest.param([*fault("mq1", kind="host"), BLOCKED], id="an injected alarm"),
        pytest.param(fault("mq1→mq2", kind="host"), id="a slow link between brokers"),
        pytest.param(fault("mq1", "mq2", kind="links"), id="a cut between two brokers that both reach the third"),
        pytest.param([*HOLDER_KILLED[:4], vip(13, "lb2", "held")], id="a second holder, with no advert dropped"),
    ],
)
def test_neither_the_fault_nor_a_short_failover_is_the_link(events):
    assert find(*events).mode is FailureMode.UNKNOWN


def test_alarm_that_follows_a_kill_is_the_link():
    assert find(*BROKER_KILLED, BLOCKED).mode is FailureMode.BROKER_BLOCKED


def test_dropped_adverts_are_not_the_link():
    events = [*fault("lb1", kind="vrrp"), vip(13, "lb2", "held"), vip(40, "lb2", "not held")]

    assert find(*events).mode is FailureMode.VIP_NOT_FOUND


def test_brokers_that_have_recovered_are_not_blamed_for_a_late_up_mark():
    events = [*fault(*BROKERS, stops_cluster=True), *servers(12, "lb1", "DOWN", check=REFUSED)]

    broken = find(*events, *servers(80, "lb1", "UP"))

    assert (broken.mode, broken.reason, broken.seconds) == (FailureMode.PROXY_NO_SERVER, "", 35)


def test_late_vip_after_a_cold_start_is_not_blamed_on_the_brokers():
    late = Check(
        "whole_again", "failed", "late", value=70.0, unit="s", limit=60.0, symptoms=(Symptom.CLUSTER_FORMATION,)
    )
    events = [*fault(*BROKERS, stops_cluster=True), vip(12, "lb1", "not held")]

    assert find(*events, vip(110, "lb1", "held"), check=late).mode is FailureMode.VIP_UNHELD
    assert find(*events, vip(46, "lb1", "held"), check=late).mode is FailureMode.BROKER_NOT_JOINED


def test_vip_that_never_returns_after_a_cold_start_is_the_link():
    symptoms = (Symptom.HELD_ONCE, Symptom.CLUSTER_FORMATION)
    unhealthy = Check("whole_again", "failed", "unhealthy", limit=60.0, unit="s", symptoms=symptoms)
    events = [*fault(*BROKERS, stops_cluster=True), vip(12, "lb1", "not held"), Event(110, "note", "gave up")]

    assert find(*events, check=unhealthy).mode is FailureMode.VIP_UNHELD


def test_period_of_the_fault_does_not_explain_a_failed_recovery():
    check = Check("the_stack_recovers", "failed", "unhealthy", value=30.0, unit="s", limit=15.0)

    assert find(*fault("mq1"), check=check).mode is FailureMode.UNKNOWN


def test_no_queue_is_said_to_have_lost_what_no_check_has_counted():
    vanished = Check("dead_letters_arrive", "failed", "vanished", severity=Severity.LOSS)
    logged = Check("application_loses_nothing", "failed", "lost", value=5, unit="messages", limit=0, total=9)

    assert find(check=vanished) is None
    assert find(*fault("mq1"), check=logged).mode is FailureMode.UNKNOWN


def test_standby_with_another_port_explains_nothing_while_it_is_idle():
    assert find(*BROKER_KILLED, standby_port=5673).mode is FailureMode.UNKNOWN


def test_proxy_is_not_blamed_where_the_brokers_may_be_late_to_pause():
    check = replace(STALL, symptoms=("partition", "dead broker"))

    assert find(*fault("mq1", kind="links"), check=check).mode is FailureMode.UNKNOWN


@pytest.mark.parametrize(
    ("events", "siblings", "mode"),
    [
        (fault(*BROKERS, stops_cluster=True), [], FailureMode.DISK_LOST_DATA),
        (fault(*BROKERS, stops_cluster=True), ["the_first_stopped_waits"], FailureMode.BROKER_DID_NOT_WAIT),
        ([*fault(*BROKERS, stops_cluster=True), BOOTED_ALONE], [], FailureMode.BROKER_DID_NOT_WAIT),
        (fault(*BROKERS, stops_cluster=True)[:-1], [], FailureMode.UNKNOWN),
        (fault("mq1"), [], FailureMode.LEADER_LOST_MESSAGES),
        (fault("mq1", kind="links"), [], FailureMode.UNKNOWN),
        (fault("mq1", kind="links"), ["an_isolated_broker_pauses"], FailureMode.BROKER_NOT_PAUSED),
    ],
)
def test_link_of_a_loss(events, siblings, mode):
    assert find(*events, check=LOSS, siblings=siblings).mode is mode


@pytest.mark.parametrize(
    ("observer", "siblings", "mode"),
    [
        ("mq1", ["a_frozen_broker_is_marked_down"], FailureMode.PROXY_KEPT_BROKER),
        ("mq1", [], FailureMode.UNKNOWN),
        ("mq2", ["a_frozen_broker_is_marked_down"], FailureMode.LEADER_LOST_MESSAGES),
    ],
)
def test_loss_on_a_broker_that_went_on_alone_belongs_to_the_proxy_that_kept_it(observer, siblings, mode):
    misses_peer = Event(41, "peer", f"{observer}/rabbit@mq3", "down")

    assert find(*fault("mq1"), misses_peer, check=LOSS, siblings=siblings).mode is mode
