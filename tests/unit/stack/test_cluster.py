"""Cluster queries, against scripted responses of the management API."""

from __future__ import annotations

import base64
import copy
import threading

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import BudgetSpent, InvariantNotUpheld, ToolFailed
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.stack.cluster import Cluster, Node
from tests.support.doubles.fakes import Answer, FakeClock, World
from tests.support.waits import WAIT_TIMEOUT

A, B, C = "rabbit@host1", "rabbit@host2", "rabbit@host3"


@pytest.fixture
def world() -> World:
    return World()


@pytest.fixture
def fake_clock(monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    fake_clock = FakeClock()
    fake_clock.hold(monkeypatch, "stack.cluster")
    return fake_clock


# replicas


def test_a_mirrored_queue_has_its_leader_among_its_members() -> None:
    payload = {"node": A, "slave_nodes": [B, C], "synchronised_slave_nodes": [B], "state": "running", "messages": 7}

    assert Replicas.of(payload) == Replicas(A, frozenset({A, B, C}), frozenset({A, B}), "running", 7)


def test_a_plain_classic_queue_has_one_replica() -> None:
    assert Replicas.of({"node": B, "messages": 0}) == Replicas(B, frozenset({B}), frozenset({B}), "running", 0)


def test_a_count_that_is_not_reported_is_not_zero() -> None:
    assert Replicas.of({"node": B}).messages is None


def test_a_quorum_queues_online_members_are_in_sync() -> None:
    payload = {"leader": C, "node": A, "members": [A, B, C], "online": [A, C], "state": "running", "messages": 1}

    assert Replicas.of(payload) == Replicas(C, frozenset({A, B, C}), frozenset({A, C}), "running", 1)


def test_quorum_queue_without_an_online_list_has_no_synced_members() -> None:
    assert Replicas.of({"leader": C, "members": [A, C]}).in_sync == frozenset()


def test_a_queue_without_a_leader_has_no_nameless_replica() -> None:
    lost = Replicas.of({"state": "down"})

    assert (lost.leader, lost.members, lost.in_sync, lost.state) == (None, frozenset(), frozenset(), "down")


# nodes


@pytest.mark.parametrize("name", ["rmq2", "host2", "rabbit@host2"])
def test_node_is_found_by_any_of_its_three_names(world: World, name: str) -> None:
    assert world.cluster.node(name) is world.nodes[1]


def test_unknown_node_error_lists_the_known_nodes(world: World) -> None:
    with pytest.raises(ToolFailed, match="no broker is named rmq9; the brokers are rmq1, rmq2 and rmq3"):
        world.cluster.node("rmq9")


def test_a_silent_node_does_not_answer(world: World) -> None:
    world.apis[0].mute = True

    assert [node.answers() for node in world.nodes] == [False, True, True]
    assert world.cluster.any_answering() == world.nodes[1]
    assert world.cluster.any_answering(excluded=[world.nodes[1]]) == world.nodes[2]


def test_error_lists_the_queried_nodes_if_none_answers(world: World) -> None:
    for api in world.apis:
        api.mute = True

    with pytest.raises(ToolFailed, match=r"responds \(tried rmq2 and rmq3\)"):
        world.cluster.any_answering(excluded=[world.nodes[0]])


def test_the_leader_is_a_node(world: World) -> None:
    world.has_queue("q", node=B)
    world.has_queue("orphan")

    assert world.cluster.leader_of("q") == world.nodes[1]
    with pytest.raises(ToolFailed, match="orphan has no leader"):
        world.cluster.leader_of("orphan")


def test_parallel_action_runs_on_all_nodes_before_it_raises(world: World) -> None:
    barrier = threading.Barrier(3)
    calls: list[str] = []

    def verb(node: Node) -> None:
        barrier.wait(timeout=WAIT_TIMEOUT)
        if node == world.nodes[0]:
            raise ToolFailed("no rmq1")
        calls.append(node.service)

    with pytest.raises(ToolFailed, match="no rmq1"):
        world.cluster.at_once(verb)
    assert sorted(calls) == ["rmq2", "rmq3"]


def test_parallel_action_without_nodes_does_nothing(world: World) -> None:
    calls: list[str] = []

    world.cluster.at_once(lambda node: calls.append(node.service), [])

    assert calls == []


# a new leader


def test_new_leader_is_awaited_and_recorded(world: World, fake_clock: FakeClock) -> None:
    queue = world.has_queue("q", node=A, state="running")
    world.loses(world.nodes[0])

    def elect() -> None:
        if fake_clock.at > 101:
            queue["node"] = C

    fake_clock.then = elect
    leader = world.cluster.await_leader("q", other_than=world.nodes[0], within=seconds(5))

    assert leader == world.nodes[2]
    event = world.timeline.last("leader", "q")
    assert event is not None
    assert event.text == C


@pytest.mark.parametrize(
    ("leader", "state", "reason"),
    [
        (A, "running", "it still names the old one"),
        (B, "down", "the queue does not run"),
        ("rabbit@gone", "running", "nobody sees that node"),
        (None, "running", "there is none"),
    ],
)
def test_invalid_successor_is_not_accepted_as_the_new_leader(
    world: World, fake_clock: FakeClock, leader: str | None, state: str, reason: str
) -> None:
    world.has_queue("q", node=leader, state=state)

    with pytest.raises(InvariantNotUpheld, match="a leader of q other than rmq1"):
        world.cluster.await_leader("q", other_than=world.nodes[0], within=seconds(1))
    assert world.timeline.last("leader") is None, reason


def test_former_leader_is_not_queried_for_the_new_leader(world: World, fake_clock: FakeClock) -> None:
    world.has_queue("q", node=B, state="running")
    world.apis[0].found = [{"name": "q", "vhost": "/", "node": A, "state": "running"}]

    assert world.cluster.await_leader("q", other_than=world.nodes[0], within=seconds(1)) == world.nodes[1]


# counts


def test_message_count_comes_directly_from_the_queue(world: World, fake_clock: FakeClock) -> None:
    world.has_queue("q", node=A, messages=12)

    assert world.cluster.settled_messages("q", world.nodes[0]) == 12
    assert fake_clock.at == 100


def test_a_queue_that_does_not_answer_yet_is_waited_for(world: World, fake_clock: FakeClock) -> None:
    fake_clock.then = lambda: world.has_queue("q", node=A, messages=0) if fake_clock.at > 110 else None

    assert world.cluster.settled_messages("q", world.nodes[0]) == 0
    assert fake_clock.at > 110


def test_a_queue_that_never_answers_has_no_count(world: World, fake_clock: FakeClock) -> None:
    with pytest.raises(BudgetSpent, match="the message count of q"):
        world.cluster.settled_messages("q", world.nodes[0])


def test_unacknowledged_messages_are_counted(world: World, fake_clock: FakeClock) -> None:
    world.has_queue("q", node=A, messages=5, messages_ready=2, messages_unacknowledged=3)

    world.cluster.await_messages("q", 5)
    world.cluster.await_messages("q", 2)
    with pytest.raises(BudgetSpent, match="last seen: 5"):
        world.cluster.await_messages("q", 3)


def test_exact_message_count_is_awaited(world: World, fake_clock: FakeClock) -> None:
    world.has_queue("q", node=A, messages=3)

    world.cluster.await_messages("q", 3)
    with pytest.raises(BudgetSpent, match=r"2 messages in q.*last seen: 3"):
        world.cluster.await_messages("q", 2)


@pytest.mark.parametrize(
    ("ready", "unacked", "checked_out", "held"), [(0, 0, 0, False), (2, 0, 0, True), (0, 2, 0, True), (0, 0, 2, True)]
)
def test_messages_are_held_by_the_queue_or_by_sessions_of_the_vhost(world, ready, unacked, checked_out, held):
    def answer(_service, command):
        if "r(<<47>>, queue, <<113>>)" in command[-1]:
            return Answer(out=f"{checked_out}\n")
        return Answer(out=f"{unacked if '=:= <<47>>' in command[-1] else 9}\n")

    world.has_queue("q", node=A, messages_ready=ready)
    world.containers.says = answer

    assert world.cluster.holds_messages(["q"]) == held
    assert world.cluster.holds_messages(["a queue that does not answer"])


def test_synced_requires_enough_replicas_and_none_lagging(world: World, fake_clock: FakeClock) -> None:
    queue = world.has_queue("q", leader=A, members=[A, B, C], online=[A, B])

    with pytest.raises(BudgetSpent, match="2 synchronised replicas of queue q"):
        world.cluster.await_synced("q", copies=2, within=seconds(1))
    queue["online"] = [A, B, C]
    assert world.cluster.await_synced("q", copies=3).in_sync == {A, B, C}


def test_members_are_awaited_whether_or_not_they_are_in_sync(world: World, fake_clock: FakeClock) -> None:
    world.has_queue("q", node=A, slave_nodes=[B], synchronised_slave_nodes=[])

    world.cluster.await_members("q", *world.nodes[:2])
    with pytest.raises(BudgetSpent, match="a replica of q on rmq2 and rmq3"):
        world.cluster.await_members("q", *world.nodes[1:])


def test_rejoin_must_be_seen_by_every_node(world: World, fake_clock: FakeClock) -> None:
    world.cluster.await_rejoined(world.nodes[0])
    world.apis[2].seen[A]["running"] = False

    with pytest.raises(BudgetSpent, match="rmq1 to rejoin the cluster"):
        world.cluster.await_rejoined(world.nodes[0], within=seconds(1))


def test_clients_are_listed_by_a_node_that_is_not_excluded(world: World) -> None:
    output = f'["{base64.b64encode(b"c.q").decode()} {C}",\n "{base64.b64encode("ü".encode()).decode()} {B}"]\n'
    world.containers.says = lambda service, _command: Answer(out=output if service == "rmq2" else "")

    assert world.cluster.clients(excluded=world.nodes[:1]) == {"c.q": C, "ü": B}


# what is written


def test_quorum_queue_is_awaited_only_on_the_disks_of_its_members(world, monkeypatch):
    world.has_queue("q", type="quorum", leader=A, members=[A, B], online=[A, B])
    monkeypatch.setattr(type(world.nodes[0]), "evaluate", lambda *_: "ok")
    searched = set()

    def answer(service, command):
        if "%2F_q" in command:
            searched.add(service)
        return Answer()

    world.containers.says = answer

    world.cluster.await_written("q")

    assert searched == {"rmq1", "rmq2"}


def test_a_policy_is_written_with_dashes(world: World) -> None:
    world.cluster.policy("p", "^q$", ha_mode="exactly", ha_params=2)

    assert world.apis[0].wrote == [("policy", "/", "p", "^q$", {"ha-mode": "exactly", "ha-params": 2})]


def test_leader_locator_depends_on_the_queue_type(world: World, fake_clock: FakeClock) -> None:
    world.has_queue("q", node=B)

    world.cluster.declare("q", home=world.nodes[1])
    world.cluster.declare("q", home=world.nodes[1], x_queue_type="quorum")

    assert world.apis[1].wrote == [
        ("queue", "/", "q", {"x-queue-master-locator": "client-local"}, B),
        ("queue", "/", "q", {"x-queue-type": "quorum", "x-queue-leader-locator": "client-local"}, B),
    ]


@pytest.mark.parametrize(
    ("version", "argument"),
    [
        ("3.13.7", "x-queue-master-locator"),
        ("4.0.5", "x-queue-leader-locator"),
        ("4.3.2", "x-queue-leader-locator"),
        ("4.9.0-rc.1", "x-queue-leader-locator"),
    ],
)
def test_leader_locator_of_a_classic_queue_depends_on_the_series(
    world: World, fake_clock: FakeClock, version: str, argument: str
) -> None:
    world.has_queue("q", node=B)
    world.apis[1].version = version

    world.cluster.declare("q", home=world.nodes[1])

    assert world.apis[1].wrote == [("queue", "/", "q", {argument: "client-local"}, B)]


def test_declaration_fails_if_the_leader_is_on_another_node(world: World, fake_clock: FakeClock) -> None:
    world.has_queue("q", node=A)

    with pytest.raises(BudgetSpent, match="the leader of q to be on rmq2"):
        world.cluster.declare("q", home=world.nodes[1])


# definitions


EXPORT = {
    "rabbit_version": "3.10.8",
    "users": [{"name": "a", "tags": "x"}, {"name": "b", "tags": "y"}],
    "policies": [{"name": "p", "definition": {"ha-mode": "all", "ha-sync-mode": "automatic"}}],
    "global_parameters": {"k": 1},
}


def digests(world: World) -> set[str]:
    return {world.cluster.definitions_digest(node) for node in world.nodes}


def test_definitions_digest_ignores_versions_and_ordering(world: World) -> None:
    world.apis[0].exported = EXPORT
    world.apis[1].exported = {**EXPORT, "rabbit_version": "3.10.9", "product_name": "Other", "product_version": "9"}
    world.apis[2].exported = {
        "rabbitmq_definition_format": "cluster",
        "global_parameters": {"k": 1},
        "policies": [{"definition": {"ha-sync-mode": "automatic", "ha-mode": "all"}, "name": "p"}],
        "users": list(reversed(EXPORT["users"])),  # type: ignore[call-overload]
    }

    assert len(digests(world)) == 1


def test_definitions_digest_changes_with_the_content(world: World) -> None:
    changed = copy.deepcopy(EXPORT)
    changed["policies"][0]["definition"]["ha-mode"] = "exactly"  # type: ignore[index]
    world.apis[0].exported = EXPORT
    world.apis[1].exported = changed
    world.apis[2].exported = {**EXPORT, "bindings": []}

    assert len(digests(world)) == 3


def test_cluster_of_a_scenario_queries_its_own_vhost(world: World) -> None:
    world.has_queue("q", node=A, messages=1)
    world.has_queue("q", vhost="mine", node=B, messages=2)

    assert Cluster(world.nodes, world.timeline, "mine").replicas("q").messages == 2
