"""A broker leaves the cluster by a reset. The heal joins it again and grows its replicas."""

from __future__ import annotations

import json

import pytest

from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.faults import Fault
from pytest_rmqha.faults.membership import grow_replicas, join_by_hand, left_by_reset, running_by_itself
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.stack.links import Link, apply_in_parallel
from tests.support.doubles.fakes import Answer, FakeClock, World

GROW = "rmq1: rabbitmq-queues grow rabbit@host3 all"
JOINED = ["stop_app", "join_cluster rabbit@host1", "start_app"]
ALONE = json.dumps({"running_nodes": ["rabbit@host3"]})
BANNER = "Growing all quorum queues on rabbit@host3...\n"
TABLE = "vhost\tname\tsize\tresult\n"
OLD_ERROR = f"{BANNER}error: cluster_change_not_permitted{TABLE}/\tq\t2\tok\n"
NEW_ERROR = f"{BANNER}{TABLE}/\tp\t3\tok\n/\tq\t2\terror: cluster_change_not_permitted\n"
TIMED_OUT = f"{BANNER}{TABLE}/\tq\t?\terror: the operation timed out and may not have been completed\n"


@pytest.fixture(autouse=True)
def fake_clock(monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    fake_clock = FakeClock(stride=5)
    fake_clock.hold(monkeypatch, "faults.membership")
    return fake_clock


@pytest.fixture
def world() -> World:
    return World()


@pytest.fixture
def leaving_node(world: World) -> Node:
    return world.nodes[2]


@pytest.fixture
def fault(world: World, leaving_node: Node) -> Fault:
    return left_by_reset(world.cluster, world.links, leaving_node, through=world.nodes[0])


@pytest.fixture
def list_commands(world: World) -> list[str]:
    """Return the ``rabbitmqctl`` commands that ran on this broker only."""
    commands: list[str] = []
    original_exec = world.containers.exec

    def exec_(service: str, *command: str, user: str = "") -> Answer:
        if command[0] == "rabbitmqctl":
            commands.append(" ".join(command[1:]))
        return original_exec(service, *command)

    world.containers.exec = exec_  # type: ignore[method-assign]
    return commands


@pytest.fixture
def grow(world: World, leaving_node: Node) -> list[Answer]:
    """Script the answers to ``grow``; the last one repeats. The broker is alone until ``start_app``."""
    answers = [Answer()]
    for api in world.apis:
        api.seen.pop(leaving_node.name)
    world.apis[2].mute = True

    def original_exec(_service: str, command: tuple[str, ...]) -> Answer:
        if command[-1] == "start_app":
            world.apis[2].mute = False
            for api in world.apis:
                api.seen[leaving_node.name] = {"name": leaving_node.name, "running": True}
        if "cluster_status" in command:
            return Answer(out=ALONE)
        if "grow" in command:
            return answers.pop(0) if len(answers) > 1 else answers[0]
        return Answer()

    world.containers.says = original_exec
    return answers


def test_heal_joins_and_starts_the_broker_and_grows_its_replicas(
    world: World, fault: Fault, grow: list[Answer], list_commands: list[str]
) -> None:
    assert fault.in_effect()
    grow[:] = [Answer(out=f"{BANNER}{TABLE}/\tq\t3\tok\n/\terror: x\t3\tok\n")]

    fault.heal()

    assert (list_commands, world.containers.done[1:]) == (JOINED, [GROW])
    assert fault.is_gone()


def test_broker_leaves_and_restarts_behind_cut_links(world: World, fault: Fault) -> None:
    closed: list[bool] = []

    def original_exec(_service: str, _command: tuple[str, ...]) -> Answer:
        closed.append(
            not any(
                world.proxies.enabled.get(proxy, True)
                for link in get_leaving_node_links(world)
                for proxy in link.proxies
            )
        )
        return Answer()

    world.containers.says = original_exec
    fault.inject()

    leave_commands = ["stop_app", "reset", "start_app", "suspend_listeners"]
    assert world.containers.done == [
        "rmq1: rabbitmq-queues shrink rabbit@host3",
        *(f"rmq3: rabbitmqctl {command}" for command in leave_commands),
    ]
    assert closed == [False, False, False, True, True]
    assert not fault.is_gone()


def get_leaving_node_links(world: World) -> tuple[Link, ...]:
    return world.links.around(world.nodes[2])


def test_links_are_restored_before_the_join(world: World, leaving_node: Node, grow: list[Answer]) -> None:
    apply_in_parallel(get_leaving_node_links(world), Link.close)
    join_by_hand(world.links, leaving_node, through=world.nodes[0])
    assert all(link.is_clear() for link in get_leaving_node_links(world))


@pytest.mark.parametrize("running", [["rabbit@host1", "rabbit@host2", "rabbit@host3"], []])
def test_broker_with_peers_has_not_left(world: World, fault: Fault, grow: list[Answer], running: list[str]) -> None:
    world.containers.says = lambda _service, _command: Answer(out=json.dumps({"running_nodes": running}))
    assert not fault.in_effect()


@pytest.mark.parametrize("running", [["rabbit@host3"], ["rabbit@host1", "rabbit@host3"]])
def test_running_nodes_are_read_if_the_broker_runs_their_names_together(world, leaving_node, running):
    status = {"running_nodes": "".join(running), "versions": {name: {"rabbitmq_version": "4.1.3"} for name in running}}
    world.containers.says = lambda _service, _command: Answer(out=json.dumps(status))

    assert running_by_itself(leaving_node) == set(running)


@pytest.mark.parametrize("out", ["", "Error: no", "{}"])
def test_unreadable_list_of_running_nodes_is_a_tool_failure(world: World, leaving_node: Node, out: str) -> None:
    world.containers.says = lambda _service, _command: Answer(out=out)
    with pytest.raises(ToolFailed, match="rmq3 did not list the running nodes"):
        running_by_itself(leaving_node)


@pytest.mark.parametrize("refused", ["stop_app", "join_cluster", "start_app"])
def test_a_join_that_is_refused_is_the_stacks_failure(world: World, leaving_node: Node, refused: str) -> None:
    world.containers.says = lambda _service, command: (
        Answer(code=69, err="Error: inconsistent_cluster") if refused in command else Answer()
    )
    with pytest.raises(
        InvariantNotUpheld, match=f"rabbitmqctl {refused}.* on rmq3 exited with code 69: Error: inconsistent"
    ):
        join_by_hand(world.links, leaving_node, through=world.nodes[0])


def test_replicas_that_do_not_grow_while_it_is_joined_are_the_stacks_failure(
    world: World, leaving_node: Node, grow: list[Answer]
) -> None:
    world.apis[0].seen[leaving_node.name] = {"name": leaving_node.name, "running": True}
    grow[:] = [Answer(out=OLD_ERROR)]
    with pytest.raises(InvariantNotUpheld, match=r"a replica of every quorum queue on rmq3.*cluster_change_not"):
        grow_replicas(leaving_node, world.nodes[0])


@pytest.mark.parametrize("out", ["", BANNER], ids=["nothing", "no-row"])
def test_queues_that_have_their_replica_are_skipped(
    world: World, fault: Fault, grow: list[Answer], list_commands: list[str], out: str
) -> None:
    grow[:] = [Answer(out=out)]
    fault.heal()
    assert (list_commands, world.containers.done) == (JOINED, [GROW])


@pytest.mark.parametrize(
    ("answer", "message"),
    [
        (
            Answer(code=69, err="Error: unable to perform an operation on node"),
            "ended with 69: Error: unable to perform",
        ),
        (Answer(out=OLD_ERROR), "error: cluster_change_not_permitted"),
        (Answer(out=NEW_ERROR), "q\t2\terror: cluster_change_not_permitted"),
        (Answer(out=TIMED_OUT), "the operation timed out"),
    ],
    ids=["exit-code", "line-3.10", "row", "time-out"],
)
def test_failure_to_grow_replicas_is_reported_as_a_harness_error(
    world: World, fault: Fault, grow: list[Answer], answer: Answer, message: str
) -> None:
    grow[:] = [answer]
    with pytest.raises(ToolFailed, match="a replica of every quorum queue on rmq3") as caught:
        fault.heal()
    assert message in str(caught.value)
    assert world.containers.done.count(GROW) > 1, "a change of members may be refused for a moment"


def test_refused_grow_is_retried(world: World, fault: Fault, grow: list[Answer]) -> None:
    grow[:] = [Answer(out=OLD_ERROR), Answer()]
    fault.heal()
    assert world.containers.done == [GROW, GROW]


def test_repeated_heal_joins_the_broker_once(
    world: World, fault: Fault, grow: list[Answer], list_commands: list[str]
) -> None:
    grow[:] = [Answer(code=1)]
    for _ in range(2):
        with pytest.raises(ToolFailed):
            fault.heal()
    assert list_commands == JOINED


def test_replicas_are_grown_only_after_the_broker_runs(
    world: World, leaving_node: Node, fault: Fault, fake_clock: FakeClock
) -> None:
    """``grow`` would silently skip every queue."""
    world.apis[0].seen[leaving_node.name]["running"] = False
    fake_clock.then = lambda: world.finds(leaving_node)

    fault.heal()

    assert world.containers.done == [GROW]
    assert fake_clock.at > 100


def test_fault_lasts_while_a_quorum_queue_lacks_its_replica(world: World, fault: Fault) -> None:
    world.has_queue("classic", node="rabbit@host1")
    queue = world.has_queue("q", type="quorum", leader="rabbit@host1", members=["rabbit@host1", "rabbit@host2"])
    assert not fault.is_gone()
    queue["members"].append("rabbit@host3")
    assert fault.is_gone()
