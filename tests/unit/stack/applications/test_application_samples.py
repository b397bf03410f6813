"""What is learned and measured from the brokers' counters."""

from __future__ import annotations

import base64
import json
import math
from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.stack.applications.activity import (
    ACK,
    CONFIRM,
    PUBLISH,
    Activity,
    Connection,
    Counter,
    ObservedConsumer,
    parse_activity,
    read_activity,
)
from pytest_rmqha.stack.applications.profile import (
    SUBSCRIBE,
    ActivitySample,
    Duty,
    Profile,
    build_profile,
    count_work,
    has_settled,
)
from pytest_rmqha.stack.applications.recovery import Recovery

ORDERS = ("vhost", "orders")
CONNECTION, TWO = (Connection(name, name, "rabbit@rmq1", "198.18.0.2", 5) for name in ("one", "two"))
PUBLISHING = Duty("one", PUBLISH)


def sample_work(moments, until, kind=PUBLISH, consumers=()):
    """Sample once a second a service that moves a message at each of these moments."""
    counters = (
        Counter(CONNECTION, "channel", kind, ORDERS, sum(at <= time for at in moments)) for time in range(until + 1)
    )
    return [
        ActivitySample(time, Activity((CONNECTION,), (counter,), consumers)) for time, counter in enumerate(counters)
    ]


def measure(duties, samples):
    return Recovery(Profile(duties), 0, seconds(10), seconds(10)).measure(samples)


def test_steady_work_settles_after_three_seconds():
    assert [has_settled(sample_work(range(9), until)) for until in (0, 3, 4)] == [False, False, True]


def test_startup_burst_is_reported_and_not_expected_again():
    samples = sample_work([1, 2], 12, consumers=(ObservedConsumer(CONNECTION, ORDERS, True),))
    profile = build_profile(samples, {ORDERS: 3}, ["one"])
    assert not has_settled(samples)
    assert list(profile.duties) == [Duty("one", SUBSCRIBE, ORDERS)]
    assert [note.text.partition(",")[0] for note in profile.list_notes(["one"])] == [
        "no steady deliveries",
        "did not publish steadily",
    ]


def test_a_slow_publisher_is_not_blamed_for_its_own_pauses():
    duties = build_profile(sample_work([2, 10], 12), {}, ["one"]).duties
    assert measure(duties, sample_work([16, 24], 30))[PUBLISHING] <= 9  # it was connected again after 9 s
    assert measure(duties, sample_work([28, 36], 40))[PUBLISHING] > 10


def test_work_in_flight_does_not_count_as_recovery():
    assert measure({PUBLISHING: 0}, sample_work([1], 20)) == {PUBLISHING: math.inf}
    assert measure({PUBLISHING: 0}, sample_work([1, 15, 16], 20)) == {PUBLISHING: 14}


def test_a_broker_that_misses_a_sample_does_not_look_like_progress():
    first, _, third = sample_work([0], 2)
    assert count_work([first, ActivitySample(1, Activity()), third]) == [{}, {}]


def test_a_subscription_that_is_lost_again_does_not_count():
    duty, samples = (
        Duty("one", SUBSCRIBE, ORDERS),
        sample_work([], 3, consumers=(ObservedConsumer(CONNECTION, ORDERS, True),)),
    )
    assert measure({duty: 0}, samples) == {duty: 1}
    assert measure({duty: 0}, [*samples, ActivitySample(4, Activity())]) == {duty: math.inf}


@pytest.mark.parametrize(("acknowledged", "duration"), [(range(5), 1), ([], math.inf)])
def test_a_standby_is_excused_only_while_the_active_consumer_works(acknowledged, duration):
    consumers = (ObservedConsumer(CONNECTION, ORDERS, True), ObservedConsumer(TWO, ORDERS, True, is_active=False))
    duty = Duty("two", ACK, ORDERS)
    assert measure({duty: 0}, sample_work(acknowledged, 4, ACK, consumers)) == {duty: duration}


def test_a_failure_on_an_unreplicated_queue_names_the_cause():
    profile = Profile({Duty("one", ACK, ORDERS): 0}, {ORDERS: 1})
    ((_, verdict),) = Recovery(profile, 0, seconds(10), seconds(10)).check(sample_work([], 20), "after the kill")
    assert verdict.outcome is Outcome.BROKEN
    assert verdict.reason.endswith("; the queue is not replicated")


def test_the_risks_that_the_brokers_see_and_an_idle_service_are_noted():
    careless = replace(CONNECTION, heartbeat=0)
    activity = Activity(
        (careless,), (Counter(careless, "c", PUBLISH, ORDERS, 1),), (ObservedConsumer(careless, ORDERS, False),)
    )
    notes = Profile({PUBLISHING: 0}, {ORDERS: 1}, activity).list_notes(["one", "two"])
    assert {note.text.partition(",")[0]: note.names for note in notes} == {
        "publishes without confirms": ("one",),
        "consumes with automatic acknowledgement": ("one",),
        "has a connection without heartbeats": ("one",),
        "is not replicated": ("queue orders",),
        "was idle": ("two",),
    }


def list_rows(user):
    queue = {"vhost": "vhost", "name": "orders"}
    connection = {"id": "p", "since": 7, "node": "rabbit@rmq1", "peer": "198.18.0.2", "heartbeat": 5, "blocked": True}
    return [
        {"row": "connection", "user": user, **connection},
        {"row": "channel", "id": "c", "connection": "p", "transactional": True},
        {"row": "counter", "channel": "c", "kind": ACK, "count": 0, **queue},
        *({"row": "consumer", "channel": channel, "acks": True, "active": True, **queue} for channel in ("c", "ours")),
    ]


@pytest.mark.parametrize(("user", "service"), [("rmqha-app-worker", "worker"), ("shop", "user shop")])
def test_rows_are_attributed_to_a_service_and_a_transaction_counts_as_a_confirm(user, service):
    activity = parse_activity(list_rows(user))
    assert activity.connections == (Connection("p/7", service, "rabbit@rmq1", "198.18.0.2", 5, is_blocked=True),)
    assert [counter.kind for counter in activity.counters] == [CONFIRM]
    assert [consumer.queue for consumer in activity.consumers] == [ORDERS]


def test_an_answer_that_cannot_be_read_is_not_taken_for_an_idle_application():
    answer = base64.b64encode(json.dumps({"rows": list_rows("shop")}).encode()).decode()
    assert read_activity(SimpleNamespace(evaluate=lambda query: f'"{answer}"\n'), []).connections
    with pytest.raises(ToolFailed, match="did not report the application's activity: Error: badrpc"):
        read_activity(SimpleNamespace(evaluate=lambda query: "Error: badrpc"), [])
