"""The steps that move a mirrored queue to a quorum queue with a shovel. See docs/from-mirrored-to-quorum.md."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from urllib.parse import quote

from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.waiting import await_match, seconds

OLD, NEW, SHOVEL = "orders.mirrored", "orders.quorum", "old-to-new"
PLUGIN = "rabbitmq_shovel"
IS_PLUGIN_RUNNING = f"lists:keymember({PLUGIN}, 1, application:which_applications())."
ENABLED_PLUGINS = "element(2, application:get_env(rabbit, enabled_plugins_file))."
DISABLE_PLUGIN = f'[ ! -e "$1.kept" ] || {{ rabbitmq-plugins disable {PLUGIN}; mv "$1.kept" "$1"; }}'
"""Restores the plugins file, because ``rabbitmq-plugins`` rewrites it without its comments."""
COUNT_MESSAGES = "{ok, Q} = rabbit_amqqueue:lookup(rabbit_misc:r(<<VHOST>>, queue, <<QUEUE>>)), proplists:get_value(messages, rabbit_amqqueue:info(Q, [messages]))."
"""Counts ready and unacknowledged messages. The management API reports them several seconds late."""


@contextlib.contextmanager
def shovel_plugin_enabled(cluster: Cluster) -> Iterator[dict[str, bool]]:
    """Enable the shovel plugin within the block, one broker at a time, where it is disabled.

    Yield for each of those brokers whether the plugin started without a restart.
    """
    without = [node for node in cluster.nodes if not _runs_shovels(node)]
    processes = {node: _process_id(node) for node in without}
    try:
        for node in without:
            file = _enabled_plugins(node)
            node.run("cp", "-p", file, f"{file}.kept")
            node.run("rabbitmq-plugins", "enable", PLUGIN)
        yield {str(node): _runs_shovels(node) and _process_id(node) == process for node, process in processes.items()}
    finally:
        cluster.at_once(_disable_plugin, without)


def _disable_plugin(node: Node) -> None:
    node.run("sh", "-ec", DISABLE_PLUGIN, "sh", _enabled_plugins(node))


def _runs_shovels(node: Node) -> bool:
    return node.evaluate(IS_PLUGIN_RUNNING).strip() == "true"


def _process_id(node: Node) -> str:
    return node.evaluate("os:getpid().").strip()


def _enabled_plugins(node: Node) -> str:
    return node.evaluate(ENABLED_PLUGINS).strip().strip('"')


@contextlib.contextmanager
def shovel_running(cluster: Cluster) -> Iterator[None]:
    """Run a shovel from the old queue to the new one. A URI without a host bypasses balancers and logins."""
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


def await_empty(cluster: Cluster, queue: str) -> int:
    """Wait until the queue has no ready or unacknowledged messages, and return its count."""
    return await_match(
        lambda: count_messages(cluster, queue),
        lambda count: count == 0,
        what=f"the shovel to empty {queue}",
        within=seconds(60),
        ignore=(ToolFailed,),
        error=InvariantNotUpheld,
    )


def delete_old_queue(cluster: Cluster) -> tuple[str, ...]:
    """Delete the empty old queue and its policy. Return what any broker still lists of them."""
    vhost = quote(cluster.vhost, safe="")
    queue, policy = f"queues/{vhost}/{OLD}", f"policies/{vhost}/for-{OLD}"
    api = cluster.any_answering().api
    api.ask("DELETE", f"{queue}?if-empty=true", timeout=15)
    api.ask("DELETE", policy, timeout=15)
    return await_match(
        lambda: tuple(
            f"{path} on {node}" for node in cluster.nodes for path in (queue, policy) if _exists_on(node, path)
        ),
        lambda remains: not remains,
        what=f"{OLD} and its policy to be deleted on every broker",
        within=seconds(10),
        ignore=(ToolFailed,),
        error=InvariantNotUpheld,
    )


def _exists_on(node: Node, path: str) -> bool:
    try:
        node.api.get(path)
    except KeyError:
        return False
    return True


def count_messages(cluster: Cluster, queue: str) -> int:
    """Return the message count from the queue process itself (0.2 s). Raise ToolFailed if it reports none."""
    expression = COUNT_MESSAGES.replace("VHOST", _bytes(cluster.vhost)).replace("QUEUE", _bytes(queue))
    output = cluster.any_answering().evaluate(expression).strip()
    if not output.isdecimal():
        raise ToolFailed(f"could not read the message count of {queue}: {output[:100]!r}")
    return int(output)


def _bytes(text: str) -> str:
    return ",".join(str(byte) for byte in text.encode())
