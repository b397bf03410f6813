"""A wait ends early only if the running stack shows that it cannot succeed, and then fails as on a time-out."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.waiting import is_timeout, seconds
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.faults import network
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.stack.dead_ends import explain_unavailable_queues, find_unreplicated
from tests.support.doubles.fake_evidence import MANUAL, A, B, Evidence
from tests.support.doubles.fakes import FakeClock, FakeStack, World
from tests.support.leases import open_lease


@pytest.fixture
def world():
    return World()


@pytest.fixture
def evidence(world):
    return Evidence(world)


@pytest.fixture
def clock(monkeypatch):
    clock = FakeClock(stride=1)
    clock.hold(monkeypatch, "stack.steady")
    return clock


def fail_to_recover(world, evidence, **options):
    """Heal a cut that leaves the API reporting a split. Return the failure, and how long it took."""
    clock = FakeClock(stride=1)
    cut = network.isolated(world.cluster, world.links, world.nodes[0])
    cut = replace(cut, in_effect=lambda: not world.links.all[0].is_clear(), undone=lambda: True)
    chaos = Chaos(world.timeline, clock=clock.now, sleep=clock.sleep, **options)
    began = clock.now()
    with pytest.raises(InvariantNotUpheld, match="did not recover") as failure, chaos.inject(cut):
        evidence.report_split()
    assert chaos.stayed_down and is_timeout(failure.value)
    assert failure.value.symptoms == (Symptom.HEALED,)
    return str(failure.value), clock.now() - began


def test_split_that_every_broker_ignores_is_not_waited_for(world, evidence):
    message, waited = fail_to_recover(world, evidence)

    assert waited == 6
    assert f"after 6 s, because rmq1 is partitioned from {B} and cluster_partition_handling is ignore" in message


@pytest.mark.parametrize(("strategy", "expected"), [("ignore", 1), ("autoheal", 0)])
def test_timeline_marks_only_a_split_that_cannot_heal(world, evidence, strategy, expected):
    evidence.strategies["rmq3"] = strategy

    fail_to_recover(world, evidence)

    assert sum(bool(event.data.get("rules_out_recovery")) for event in world.timeline.events) == expected


@pytest.mark.parametrize("strategy", ["pause_minority", "autoheal", "{pause_if_all_down,[a@b],ignore}", ""])
def test_split_is_waited_for_if_one_broker_may_heal_it(world, evidence, strategy):
    evidence.strategies["rmq3"] = strategy

    assert fail_to_recover(world, evidence)[1] == 60


@pytest.mark.parametrize("answer", ["[]", "{error,rabbit@host2}"])
def test_split_that_only_the_statistics_show_is_waited_for(world, evidence, answer):
    evidence.split_peers = answer

    assert fail_to_recover(world, evidence)[1] == 60


def test_split_is_waited_for_on_servers(world, evidence):
    assert fail_to_recover(world, evidence, may_end_early=False)[1] == 60


def fail_to_become_healthy(world, clock, *, may_end_early=True):
    began = clock.now()
    with pytest.raises(InvariantNotUpheld, match="the stack did not become healthy") as failure:
        FakeStack(world).steady.wait(
            within=seconds(60), error=InvariantNotUpheld, what="steady state", may_end_early=may_end_early
        )
    assert is_timeout(failure.value)
    return failure.value, clock.now() - began


def test_manual_mirror_with_an_unread_backlog_is_not_waited_for(world, evidence, clock):
    evidence.add_lagging_queue()

    early, waited = fail_to_become_healthy(world, clock)
    late, waited_in_full = fail_to_become_healthy(world, clock, may_end_early=False)

    assert (waited, waited_in_full) == (6, 60)
    assert early.symptoms == late.symptoms == (Symptom.SYNCHRONISED,)
    assert f"is not synchronised on {B}; the wait ended after 6 s, because ha-sync-mode" in str(early)
    assert "60 s" not in str(early)


def test_failure_says_whether_only_queues_are_unhealthy(world, evidence, clock):
    evidence.add_lagging_queue()
    assert fail_to_become_healthy(world, clock)[0].subject == "only queues"

    world.holders.clear()
    assert fail_to_become_healthy(world, clock)[0].subject == ""


@pytest.mark.slow
@pytest.mark.parametrize(
    "entry",
    [
        {"consumers": 1},
        {"messages_ready": 0},
        {"mute": True},
        {"arguments": {"x-message-ttl": 30_000}},
        {"arguments": {"x-expires": 30_000}},
        {"arguments": {"x-max-length-bytes": 1000}},
        {"effective_policy_definition": {}},
    ],
    ids=str,
)
def test_mirror_of_a_queue_that_may_drain_is_waited_for(world, evidence, clock, entry):
    evidence.add_lagging_queue(**entry)

    assert fail_to_become_healthy(world, clock)[1] == 60


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fact", "value"),
    [
        ("lagging", []),
        ("policy", {**MANUAL, "ha-sync-mode": "automatic"}),
        ("policy", {**MANUAL, "message-ttl": 30_000}),
        ("policy", {**MANUAL, "max-length": 10}),
        ("applications", ["rabbit", "rabbitmq_shovel"]),
        ("is_garbled", True),
    ],
)
def test_mirror_is_waited_for_unless_the_broker_confirms_its_statistics(world, evidence, clock, fact, value):
    evidence.add_lagging_queue()
    setattr(evidence, fact, value)

    assert fail_to_become_healthy(world, clock)[1] == 60


def test_queue_that_may_still_recover_is_waited_for_beside_a_manual_mirror(world, evidence, clock):
    evidence.add_lagging_queue()
    world.has_queue("booting", type="classic", node=A, state="down", mute=True)

    assert fail_to_become_healthy(world, clock)[1] == 60


def test_wait_continues_if_some_queues_were_not_checked(world, evidence, clock):
    for number in range(5):
        evidence.add_lagging_queue(f"q{number}")

    assert fail_to_become_healthy(world, clock)[1] == 60


@pytest.mark.parametrize(("is_disposable", "expected"), [(True, 6), (False, 60)])
def test_lease_of_a_copy_does_not_wait_for_a_lasting_split(world, evidence, clock, is_disposable, expected):
    stack = FakeStack(world)
    if not is_disposable:
        stack.guard = Mock()
    began = clock.now()

    with pytest.raises(InvariantNotUpheld, match="partitioned"), open_lease(stack):
        evidence.report_split()

    assert clock.now() - began == expected
    assert stack.needs_rebuild


def test_queue_is_unreplicated_only_if_its_policy_and_home_are_known(world):
    plain = world.has_queue("plain", type="classic", node=A)
    without_statistics = world.has_queue("new", type="classic", node=A)
    del without_statistics["effective_policy_definition"]
    entries = [
        plain,
        without_statistics,
        world.has_queue("elsewhere", type="classic", node=B),
        world.has_queue("mirrored", type="classic", node=A, effective_policy_definition=MANUAL),
    ]

    assert find_unreplicated(world.nodes[0], map(Queue.from_api, entries)) == {Queue.from_api(plain)}


@pytest.mark.parametrize("queue_type", ["quorum", "stream"])
@pytest.mark.parametrize(
    ("members", "reason"),
    [([A], "the only replica"), ([A, B], "no majority"), ([A, B, "rabbit@host3"], ""), ([B, "rabbit@host3"], "")],
)
def test_queue_without_a_majority_is_not_awaited(world, queue_type, members, reason):
    queue = Queue.from_api(world.has_queue("orders", type=queue_type, leader=members[0], members=members))

    explanation = explain_unavailable_queues([queue], find_unreplicated(world.nodes[0], [queue]))

    assert reason in explanation
    assert bool(explanation) is bool(reason)


def test_queue_that_has_gained_a_member_is_awaited(world):
    entry = world.has_queue("orders", type="quorum", leader=A, members=[A, B])
    queue = Queue.from_api(entry)
    entry["members"] = [A, B, "rabbit@host3"]

    assert find_unreplicated(world.nodes[0], [queue]) == set()
