"""A service with several connections or roles must get all of them back. A pool may shrink if the work goes on."""

import math
from dataclasses import dataclass

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.stack.applications.activity import (
    ACK,
    AUTO_ACK,
    PUBLISH,
    ROUTED,
    Activity,
    Connection,
    Counter,
    ObservedConsumer,
)
from pytest_rmqha.stack.applications.profile import ActivitySample, build_profile
from pytest_rmqha.stack.applications.recovery import Recovery

QUEUES = {("vhost", "orders"): 3, ("vhost", "audit"): 3, ("vhost", "unreplicated"): 1}


@dataclass
class Work:
    """One channel, which moves ``rate`` messages a second while its connection is open."""

    connection: str
    kind: str = PUBLISH
    rate: float = 10
    queue: str = "orders"
    start: float = 0
    end: float = math.inf
    subscribes: bool = True


def take_sample(works, at):
    connections, counters, consumers = {}, [], []
    for number, work in enumerate(works):
        if work.start <= at < work.end:
            connection = connections[work.connection] = Connection(work.connection, "shop", "rmq1", "198.18.0.2", 5)
            count, queue = int(work.rate * (at - work.start)), ("vhost", work.queue)
            kinds = {PUBLISH: ("vhost", ""), ROUTED: queue} if work.kind == PUBLISH else {work.kind: queue}
            counters += [Counter(connection, str(number), kind, name, count) for kind, name in kinds.items() if count]
            consumers += [ObservedConsumer(connection, queue, work.kind == ACK)] * (
                work.kind != PUBLISH and work.subscribes
            )
    return ActivitySample(at, Activity(tuple(connections.values()), tuple(counters), tuple(consumers)))


def recover(before, after):
    """Return the recovery and the samples that it asks for, when the fault is at 0."""
    profile = build_profile([take_sample(before, at) for at in range(9)], QUEUES, ["shop"])
    recovery, samples = Recovery(profile, 0, seconds(15), seconds(20)), [take_sample(after, 0)]
    while not recovery.is_decided(samples):
        samples.append(take_sample(after, len(samples)))
    assert samples[-1].at <= recovery.longest.seconds
    return recovery, samples


def list_problems(before, after):
    recovery, samples = recover(before, after)
    verdicts = [verdict for _, verdict in recovery.check(samples, "after the kill")]
    assert verdicts
    return [(verdict.outcome, verdict.reason) for verdict in verdicts if verdict.outcome is not Outcome.HELD]


def make_three_channels(**options):
    return [Work(name, **options) for name in "abc"]


@pytest.mark.parametrize("kind", [PUBLISH, ACK, AUTO_ACK])
def test_three_connections_that_return_pass_without_a_long_wait(kind):
    after = [*make_three_channels(kind=kind)[:2], Work("new", kind, start=4)]
    assert list_problems(make_three_channels(kind=kind), after) == []
    assert recover(make_three_channels(kind=kind), after)[1][-1].at < 8


def test_a_publishing_connection_that_never_returns_fails():
    detail = "2 of its 3 connections did in time, at 20.0 messages a second instead of 30.0"
    reason = f"shop did not publish again within 15 s after the kill; {detail}"
    assert list_problems(make_three_channels(), make_three_channels()[:2]) == [(Outcome.BROKEN, reason)]


def test_a_late_connection_fails_with_its_time():
    recovery, samples = recover(make_three_channels(), [*make_three_channels()[:2], Work("new", start=16)])
    ((_, verdict),) = recovery.check(samples, "after the kill")
    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, 16)


@pytest.mark.parametrize(
    ("third", "action"),
    [([], "subscribe to"), ([Work("new", ACK, rate=0)], "acknowledge messages from")],
    ids=["gone", "stalled"],
)
def test_a_consuming_connection_is_missed_although_the_others_take_its_messages(third, action):
    problems = list_problems(make_three_channels(kind=ACK), [*make_three_channels(kind=ACK, rate=15)[:2], *third])
    reason = f"shop did not {action} queue orders again within 20 s after the kill; 2 of its 3 connections did in time"
    assert (Outcome.BROKEN, reason) in problems


def test_a_connection_that_keeps_reconnecting_counts_once():
    successive = [Work(f"new{at}", start=at, end=at + 4) for at in range(0, 40, 4)]
    assert [outcome for outcome, _ in list_problems(make_three_channels(), [Work("a"), *successive])] == [
        Outcome.BROKEN
    ]


@pytest.mark.parametrize("connection", ["a", "b"], ids=["channel", "connection"])
def test_a_slow_publisher_to_another_queue_is_not_hidden_by_a_fast_one(connection):
    before = [Work("a", rate=100), Work(connection, rate=1, queue="audit")]
    assert list_problems(before, before) == []
    assert list_problems(before, before[:1]) == [
        (Outcome.BROKEN, "shop did not publish to queue audit again within 15 s after the kill")
    ]


@pytest.mark.parametrize("other", [Work("a", rate=0.3, queue="audit"), Work("a", queue="unreplicated")])
def test_a_queue_that_is_rarely_chosen_or_down_with_its_node_is_not_expected(other):
    assert list_problems([Work("a"), other], [Work("a")]) == []


def test_a_consumer_of_a_temporary_queue_must_return_under_any_name():
    before = [Work("a"), Work("b", AUTO_ACK, queue="amq.gen-1")]
    assert list_problems(before, [Work("a"), Work("new", AUTO_ACK, rate=0, queue="amq.gen-2", start=3)]) == []
    assert list_problems(before, [Work("a")]) == [
        (Outcome.BROKEN, "shop did not subscribe to a temporary queue again within 20 s after the kill")
    ]


@pytest.mark.parametrize("options", [{}, {"kind": ACK, "subscribes": False}], ids=["publish", "get"])
def test_a_pool_may_do_the_same_work_on_fewer_connections(options):
    after = [Work("new", rate=30, start=3, **options)]
    assert list_problems(make_three_channels(**options), after) == []
    recovery, samples = recover(make_three_channels(**options), after)
    assert recovery.list_pools(samples) == {"shop"}


def test_burst_after_the_fault_is_not_mistaken_for_a_pool():
    after = [*make_three_channels()[:2], Work("a", rate=200, end=4)]
    assert [outcome for outcome, _ in list_problems(make_three_channels(), after)] == [Outcome.BROKEN]


def test_a_small_drop_in_the_rate_is_undecided():
    before = [Work("a"), Work("b"), Work("c", rate=2)]
    assert [outcome for outcome, _ in list_problems(before, before[:2])] == [Outcome.UNDECIDED]


@pytest.mark.parametrize(
    "others",
    [
        [Work(f"short{at}", start=at, end=at + 2) for at in range(9)],
        [Work("finished", end=6)],
        [Work("idle", rate=0), Work("replies", AUTO_ACK, rate=0, queue="amq.gen-1")],
    ],
    ids=["short-lived", "closed", "idle"],
)
def test_connections_without_steady_work_are_not_expected_again(others):
    assert list_problems([Work("a"), *others], [Work("new", start=3)]) == []
