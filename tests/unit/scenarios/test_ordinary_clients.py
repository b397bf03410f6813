"""Starts and collects the real ordinary clients against an AMQP server on loopback. The cluster is a mock."""

from __future__ import annotations

import contextlib
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.base.waiting import await_match, seconds, watch_for
from pytest_rmqha.checkers.availability.ordinary import NO_HANG, NO_LOSS, SERVED, check_ordinary_clients
from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR
from pytest_rmqha.client.amqp import ordinary, stall
from pytest_rmqha.client.amqp.stall import CONSUMER, DIRECT_PUBLISHER, PUBLISHER
from pytest_rmqha.client.session import Session
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.faults.node import frozen, host_killed, killed
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.objectives import BROKER_KILL, Objectives
from pytest_rmqha.probes.resources import disks
from pytest_rmqha.scenarios import ordinary_clients
from pytest_rmqha.scenarios.ordinary_clients import OrdinaryClients
from pytest_rmqha.workload.workload import Access
from tests.support.doubles.fake_amqp import FakeAmqp

pytestmark = pytest.mark.usefixtures("_short_times")

SHORT_LIMITS = Objectives({(BROKER_KILL, "publishing"): 0.2, (BROKER_KILL, "delivery"): 0.2})


@pytest.fixture
def _short_times(monkeypatch):
    monkeypatch.setattr(ordinary, "TICK", 0.005)
    monkeypatch.setattr(ordinary, "RECONNECT_PAUSE", 0.01)
    monkeypatch.setattr(stall, "CATCH_UP", 0.1)
    monkeypatch.setattr(ordinary_clients, "IN_TRANSIT", seconds(0.1))
    monkeypatch.setattr(ordinary_clients, "DEAD_SESSION_BUDGET", seconds(0.2))


@pytest.fixture
def broker():
    with contextlib.closing(FakeAmqp()) as server:
        yield server


@pytest.fixture
def session():
    return Session()


@pytest.fixture
def clients(broker, session, monkeypatch):
    nodes = tuple(Mock(service=f"rmq{number}") for number in (1, 2, 3))
    cluster = Mock(nodes=nodes, vhost="v")
    cluster.any_answering().version = "4.3.6"
    cluster.any_answering().api.consumers.return_value = 1
    cluster.any_answering().evaluate.return_value = "0"
    cluster.clients.return_value = {}
    cluster.tick_time.return_value = 60.0
    stack = Mock(timeline=Timeline(), entry_proxies=[Mock(service="lb1")])
    wire = SimpleNamespace(ask=lambda verb, within=30, **arguments: session.do(verb, arguments))
    access = Access("127.0.0.1", "user", "password", vhost="v", port=broker.port)
    monkeypatch.setattr(ordinary_clients.clients, "build_access", lambda *_: access)

    clients = OrdinaryClients(stack, cluster, wire, create_vhost=Mock())
    clients.declare()
    yield clients
    clients.stop()


def start(clients, leader=None):
    clients.start(SHORT_LIMITS, leader, is_disturbed=False)


def inject(clients, *targets, kind=FaultKind.BROKER):
    fault = Fault(f"fault of {targets}", Mock(), Mock(), Mock(), Mock(), targets=targets, kinds=(kind,))
    clients.stack.timeline.add(EventKind.FAULT_INJECTED, fault.title)
    return fault


def collect(clients, *faults):
    return clients.collect(clients.stack.timeline.events, faults, has_recovered=True)


def list_results(record):
    return [(verdict.checker, verdict.outcome) for verdict in check_ordinary_clients(record)]


def lose_three_messages(broker, session):
    """Let the broker confirm three messages and drop them. Return them."""
    consumer = (f"{CONSUMER} in v", 1)
    session.ordinary.consumer.probe_after = 60
    broker.wedged.add(consumer)
    await_match(lambda: len(broker.queues["ordinary"]), lambda count: count > 5, what="a backlog", within=seconds(10))
    dropped = [broker.queues["ordinary"].popleft() for _ in range(3)]
    broker.wedged.clear()
    session.ordinary.consumer.limit = 60
    return dropped


def test_clients_that_are_served_pass_and_are_collected_once(clients):
    start(clients)

    record = collect(clients, inject(clients, "rmq1"))

    assert list_results(record) == []
    assert record.heartbeat == 60
    assert collect(clients) is record
    assert not clients.are_waiting


def test_clients_that_never_started_have_no_record(clients):
    assert collect(clients) is None


def test_stack_without_a_majority_to_spare_gets_no_queue(clients):
    small = OrdinaryClients(clients.stack, Mock(nodes=clients.cluster.nodes[:2]), clients.wire, create_vhost=Mock())

    small.declare()

    assert not small.are_waiting
    small.create_vhost.assert_not_called()


def test_clients_that_are_refused_before_the_fault_leave_the_test_undecided(clients, broker, monkeypatch):
    monkeypatch.setattr(ordinary_clients, "STARTED_WITHIN", seconds(0.1))
    broker.most = 0
    start(clients)
    broker.most = 10

    assert list_results(collect(clients, inject(clients, "rmq1"))) == [(SERVED, Outcome.UNDECIDED)]


@pytest.mark.slow
@pytest.mark.parametrize(("role", "hidden"), [(PUBLISHER, []), (CONSUMER, [(ACCOUNTED_FOR, Outcome.UNDECIDED)])])
def test_channel_that_is_wedged_just_before_the_end_is_waited_for_and_fails(clients, broker, role, hidden):
    start(clients)
    fault = inject(clients, "rmq1")
    broker.wedged.add((f"{role} in v", 1))
    watch_for(0.1, "the last answer to arrive, which would count as progress")

    assert list_results(collect(clients, fault)) == [(NO_HANG, Outcome.BROKEN), *hidden]


@pytest.mark.slow
def test_messages_behind_a_consumers_hang_are_fetched_on_a_new_connection(clients, broker, session, monkeypatch):
    monkeypatch.setattr(ordinary_clients, "DEAD_SESSION_BUDGET", seconds(10))
    start(clients)
    consumer = session.ordinary.consumer
    # The fake broker does not requeue what it has sent to a probe.
    monkeypatch.setattr(consumer, "_use_probe", lambda _channel, on_served: on_served())
    fault = inject(clients, "rmq1")
    broker.wedged.add((f"{CONSUMER} in v", 1))
    watch_for(0.1, "the last delivery to arrive, which would count as progress")
    consumer._connection.add_on_close_callback(lambda _connection, _reason: broker.wedged.clear())

    record = collect(clients, fault)

    assert list_results(record) == [(NO_HANG, Outcome.BROKEN)]
    assert not record.hangs[0].is_over, "the rescue must not look like a recovery"


@pytest.mark.slow
def test_client_that_no_channel_serves_after_the_recovery_fails(clients, broker, monkeypatch):
    monkeypatch.setattr(ordinary_clients, "PROBING", 0.5)
    start(clients)
    fault = inject(clients, "rmq1")
    broker.nacking.update((f"{PUBLISHER} in v", channel) for channel in range(100))
    watch_for(0.1, "the last confirm to arrive, which would count as progress")

    assert list_results(collect(clients, fault)) == [(SERVED, Outcome.BROKEN)]


@pytest.mark.slow
@pytest.mark.parametrize(("consumers", "requeued", "lost"), [(1, 0, 3), (2, 3, 0), (2, 1, 2), (2, 0, 3)])
def test_missing_messages_are_lost_unless_a_dead_session_gives_them_back(
    clients, broker, session, monkeypatch, consumers, requeued, lost
):
    monkeypatch.setattr(ordinary_clients, "count_checked_out", Mock(return_value=0))
    clients.cluster.any_answering().api.consumers.return_value = consumers
    clients.cluster.any_answering().evaluate.return_value = "200"  # the dead session holds many that have arrived
    start(clients)
    fault = inject(clients, "lb1")
    dropped = lose_three_messages(broker, session)
    requeue = Mock(side_effect=lambda *_: broker.queues["ordinary"].extend(dropped[:requeued]))
    monkeypatch.setattr(ordinary_clients, "end_earlier_consumers", requeue)

    record = collect(clients, fault)

    assert (record.missing.lost, record.missing.held) == (lost, requeued)
    assert requeue.called == (consumers > 1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("readings", "lost", "results"),
    [
        ([3, 4, 3], 0, [(ACCOUNTED_FOR, Outcome.UNDECIDED)]),
        ([2, 2, 2], 1, [(NO_LOSS, Outcome.BROKEN), (ACCOUNTED_FOR, Outcome.UNDECIDED)]),
        ([3, 0, 1], 3, [(NO_LOSS, Outcome.BROKEN)]),
    ],
)
def test_messages_that_the_queue_keeps_for_no_channel_are_neither_lost_nor_safe(
    clients, broker, session, monkeypatch, readings, lost, results
):
    monkeypatch.setattr(ordinary_clients, "count_checked_out", Mock(side_effect=readings))
    start(clients)
    fault = inject(clients, "rmq1")
    lose_three_messages(broker, session)

    record = collect(clients, fault)

    assert record.missing.lost == lost
    assert list_results(record) == results


@pytest.mark.slow
def test_hang_of_the_publisher_hides_no_loss(clients, broker, session):
    start(clients)
    fault = inject(clients, "rmq1")
    lose_three_messages(broker, session)
    broker.nacking.add((f"{PUBLISHER} in v", 1))
    watch_for(0.1, "the last confirm to arrive, which would count as progress")

    assert list_results(collect(clients, fault)) == [(NO_HANG, Outcome.BROKEN), (NO_LOSS, Outcome.BROKEN)]


def test_hang_names_the_broker_of_a_connection_that_is_gone_at_the_end(clients, broker, session):
    clients.cluster.clients.side_effect = [{f"{PUBLISHER} in v": "rabbit@rmq3"}, {}]
    clients.cluster.node.return_value.service = "rmq3"
    start(clients)
    fault = inject(clients, "rmq3", kind=FaultKind.LINKS)
    broker.wedged.add((f"{PUBLISHER} in v", 1))
    # Otherwise a confirm that is under way could count as its recovery.
    await_match(lambda: session.ordinary.publisher.hangs, bool, what="the hang", within=seconds(10))

    (hang,) = collect(clients, fault).hangs

    assert hang.broker == "rmq3"


def test_faults_are_described_by_what_they_mean_to_the_clients(clients):
    start(clients, leader=clients.cluster.nodes[1])
    faults = [
        inject(clients, "lb1", kind=FaultKind.HOST),
        inject(clients, "rmq1"),
        inject(clients, "rmq2", kind=FaultKind.LINKS),
        inject(clients, "rmq3"),  # any broker may lead the queue by now
    ]

    strikes = collect(clients, *faults).strikes

    assert [strike.hits_entry_point for strike in strikes] == [True, False, False, False]
    assert [strike.hits_leader for strike in strikes] == [False, False, True, True]
    assert [strike.cuts_off for strike in strikes] == [(), (), ("rmq2",), ()]


def test_only_a_kill_is_known_to_leave_no_client_waiting(clients):
    start(clients)
    node = clients.cluster.nodes[0]
    faults = [build_fault(clients.cluster, node) for build_fault in (killed, frozen, host_killed)]
    for fault in faults:
        clients.stack.timeline.add(EventKind.FAULT_INJECTED, fault.title)

    assert [strike.holds_clients for strike in collect(clients, *faults).strikes] == [False, True, True]


@pytest.mark.parametrize("problems", [[], ["a replica is down"]], ids=["recovers", "needs a restart"])
def test_fault_lasts_until_the_restart_only_if_its_broker_does_not_recover(clients, monkeypatch, problems):
    start(clients)
    timeline = clients.stack.timeline
    full_disk = Fault("disk full", inject=Mock(), heal=Mock(), in_effect=Mock(), is_gone=Mock(), targets=("rmq1",))
    for kind in (EventKind.FAULT_INJECTED, EventKind.FAULT_HEALED, EventKind.FAULT_GONE):
        freed = timeline.add(kind, full_disk.title)
    monkeypatch.setattr(disks, "poll_until", Mock(return_value=problems))

    disks.await_self_recovery(Mock(timeline=timeline, events=timeline.events), Mock(service="rmq1"))

    (strike,) = collect(clients, full_disk).strikes
    assert (strike.gone > freed.at) is bool(problems)


@pytest.fixture
def direct_broker(clients):
    start(clients)
    return Mock(service="rmq2", address="127.0.0.1")


def test_direct_publisher_that_is_served_passes(clients, direct_broker):
    clients.add_direct_publisher(direct_broker)

    assert clients.await_direct_publisher()
    record = clients.collect((), (), has_recovered=True)

    assert check_ordinary_clients(record) == []
    assert all(span.name != DIRECT_PUBLISHER for span in record.history.activity), "its waits are no outage"


def test_hang_of_the_direct_publisher_names_its_broker(clients, broker, direct_broker):
    broker.wedged.add((f"{DIRECT_PUBLISHER} in v", 1))
    clients.add_direct_publisher(direct_broker)

    (verdict,) = check_ordinary_clients(clients.collect((), (), has_recovered=True))

    assert (verdict.checker, verdict.outcome) == (NO_HANG, Outcome.BROKEN)
    assert "an ordinary direct publisher on rmq2 hung" in verdict.reason


def test_direct_publisher_that_never_connects_is_no_evidence(clients, direct_broker, monkeypatch):
    monkeypatch.setattr(ordinary_clients, "PROBING", 0.1)
    direct_broker.address = "127.0.0.2"  # the server listens on 127.0.0.1 only
    clients.add_direct_publisher(direct_broker)

    (verdict,) = check_ordinary_clients(clients.collect((), (), has_recovered=True))

    assert (verdict.checker, verdict.outcome) == (SERVED, Outcome.UNDECIDED)
    assert "could not connect to rmq2" in verdict.reason
