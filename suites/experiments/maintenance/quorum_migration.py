"""A mirrored queue's messages are moved to a quorum queue by a shovel, while its application goes on.

The shovel's plug-in is switched on while the brokers run. Then the consumers go first, the shovel brings them what is published to the
old queue, the publishers follow, and the old queue is deleted with its policy. No fault is injected: the move itself is the risk.
docs/from-mirrored-to-quorum.md has the same steps for an operator.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from urllib.parse import quote

from pytest_rmqha import clock
from pytest_rmqha.checkers.vip import interruptions, stretches
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.lease import Stage
from pytest_rmqha.replicas import Replicas
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History

OLD, NEW, SHOVEL = "orders.mirrored", "orders.quorum", "old-to-new"
PLUGIN = "rabbitmq_shovel"
BACKLOG, MESSAGES, RATE = "backlog", 2000, 150
RUNS = f"lists:keymember({PLUGIN}, 1, application:which_applications())."
ENABLED_PLUGINS = "element(2, application:get_env(rabbit, enabled_plugins_file))."
OFF_AGAIN = f'[ ! -e "$1.kept" ] || {{ rabbitmq-plugins disable {PLUGIN}; mv "$1.kept" "$1"; }}'
"""The file is put back as it was: the command writes it anew, without its comments."""
ALL_OF = "{ok, Q} = rabbit_amqqueue:lookup(rabbit_misc:r(<<VHOST>>, queue, <<QUEUE>>)), proplists:get_value(messages, rabbit_amqqueue:info(Q, [messages]))."
"""Ready ones and those that the shovel has not acknowledged yet. The management API tells them some seconds late."""


@dataclass(frozen=True)
class Moved:
    """``left``: messages in the old queue when the shovel was taken away. ``before`` and ``after``: the replicas of the old queue and of
    the new one. ``holders``: who had the VIP, at first and at last; ``vip_moves``: how often it was interrupted.

    ``switched_on``: broker whose plug-in was off -> whether it runs now, in the process that it was before. ``remains``: what brokers still know of
    the old queue and its policy, after both were deleted.
    """

    history: History
    switched_on: dict[str, bool]
    before: Replicas
    after: Replicas
    left: int
    remains: tuple[str, ...]
    holders: tuple[str, str]
    vip_moves: int


@experiment(seconds=90)
def a_mirrored_queue_is_moved_to_a_quorum_queue(stage: Stage) -> Moved:
    cluster = stage.cluster
    home, other, *_ = cluster.nodes
    stage.mirrored(OLD, home=home)
    workload = stage.workload(stage.quorum("quorum.load", home=other))
    before, holder = cluster.replicas(OLD), str(stage.vip.holder())

    with workload.running(), _plugin(cluster) as switched_on:
        workload.publish(OLD, rate=RATE)
        workload.consume(OLD)
        workload.await_progress(within=seconds(15), streams=[workload.stream_of(OLD)])

        stage.quorum(NEW, home=other)
        workload.stop(role=f"c.{OLD}")
        workload.publish_some(OLD, MESSAGES, stream=BACKLOG)
        workload.consume(NEW)
        with _shovel(cluster):
            workload.await_progress(within=seconds(30), streams=[workload.stream_of(OLD)])
            workload.stop(stream=workload.stream_of(OLD))
            left = _emptied(cluster, OLD)
        workload.publish(NEW, rate=RATE)
        workload.await_progress(within=seconds(15), streams=[workload.stream_of(NEW)])
        after = cluster.replicas(NEW)
        remains = _deleted(cluster)
        workload.await_progress(
            within=seconds(15), streams=[workload.stream_of(NEW), *map(workload.stream_of, workload.queues)]
        )
    held = stretches(stage.timeline.events, stage.vip.address, (stage.started, clock.now()))
    holders = (holder, str(stage.vip.holder()))
    return Moved(workload.history, switched_on, before, after, left, remains, holders, interruptions(held))


@contextlib.contextmanager
def _plugin(cluster: Cluster) -> Iterator[dict[str, bool]]:
    """Switched on where it is off, one broker after the other, while all of them serve; off again afterwards."""
    without = [node for node in cluster.nodes if not _runs_shovels(node)]
    processes = {node: _process(node) for node in without}
    try:
        for node in without:
            file = _enabled_plugins(node)
            node.containers.must(node.service, "cp", "-p", file, f"{file}.kept")
            node.containers.must(node.service, "rabbitmq-plugins", "enable", PLUGIN)
        yield {str(node): _runs_shovels(node) and _process(node) == process for node, process in processes.items()}
    finally:
        cluster.at_once(_switch_off, without)


def _switch_off(node: Node) -> None:
    node.containers.must(node.service, "sh", "-ec", OFF_AGAIN, "sh", _enabled_plugins(node))


def _runs_shovels(node: Node) -> bool:
    return node.evaluate(RUNS).strip() == "true"


def _process(node: Node) -> str:
    """The broker's process id: another one once it was restarted."""
    return node.evaluate("os:getpid().").strip()


def _enabled_plugins(node: Node) -> str:
    return node.evaluate(ENABLED_PLUGINS).strip().strip('"')


@contextlib.contextmanager
def _shovel(cluster: Cluster) -> Iterator[None]:
    """From the old queue to the new one: a message leaves the old one when the new one has confirmed it.

    It connects within the broker (a URI without a host), past balancers and logins.
    """
    vhost = quote(cluster.vhost, safe="")
    path, here = f"parameters/shovel/{vhost}/{SHOVEL}", f"amqp:///{vhost}"
    value = {
        "src-protocol": "amqp091",
        "src-uri": here,
        "src-queue": OLD,
        "dest-protocol": "amqp091",
        "dest-uri": here,
        "dest-queue": NEW,
        "ack-mode": "on-confirm",
    }
    cluster.any_answering().api.ask("PUT", path, {"value": value}, timeout=15)
    try:
        yield
    finally:
        cluster.any_answering().api.ask("DELETE", path, timeout=15)


def _emptied(cluster: Cluster, queue: str) -> int:
    """Wait until the queue has nothing more, neither ready nor on its way; returns what it has then."""
    return await_match(
        lambda: messages_in(cluster, queue),
        lambda count: count == 0,
        what=f"everything moved out of {queue}",
        within=seconds(60),
        ignore=(ToolFailed,),
        error=InvariantNotUpheld,
    )


def _deleted(cluster: Cluster) -> tuple[str, ...]:
    """Delete the old queue, which has to be empty, and its policy; returns what a broker still knows of them."""
    vhost = quote(cluster.vhost, safe="")
    queue, policy = f"queues/{vhost}/{OLD}", f"policies/{vhost}/for-{OLD}"
    api = cluster.any_answering().api
    api.ask("DELETE", f"{queue}?if-empty=true", timeout=15)
    api.ask("DELETE", policy, timeout=15)
    return await_match(
        lambda: tuple(f"{path} on {node}" for node in cluster.nodes for path in (queue, policy) if _knows(node, path)),
        lambda remains: not remains,
        what=f"{OLD} and its policy gone from every broker",
        within=seconds(10),
        ignore=(ToolFailed,),
        error=InvariantNotUpheld,
    )


def _knows(node: Node, path: str) -> bool:
    try:
        node.api.get(path)
    except KeyError:
        return False
    return True


def messages_in(cluster: Cluster, queue: str) -> int:
    """Asked of the queue itself (0.2 s); ToolFailed where it does not tell."""
    expression = ALL_OF.replace("VHOST", _bytes(cluster.vhost)).replace("QUEUE", _bytes(queue))
    said = cluster.any_answering().evaluate(expression).strip()
    if not said.isdecimal():
        raise ToolFailed(f"{queue} does not tell how many messages it has: {said[:100]!r}")
    return int(said)


def _bytes(text: str) -> str:
    return ",".join(str(byte) for byte in text.encode())
