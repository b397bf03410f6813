"""Membership faults, injected with the CLI tools and files that an operator would use on the broker."""

from __future__ import annotations

import json
import re

from pytest_rmqha.base import dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.waiting import await_match, seconds, truncate
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, ToolFailed
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import all_nodes_joined, start_if_stopped
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.stack.links import Links

COOKIE = "/var/lib/rabbitmq/.erlang.cookie"
BACKUP = f"{COOKIE}.kept"
CHANGE_COOKIE_SCRIPT = (
    f"cp -p {COOKIE} {BACKUP}"
    f" && tr 0-9a-f g-v <{BACKUP} >{COOKIE}"  # turn the hexadecimal digits into other letters
    f" && ! cmp -s {COOKIE} {BACKUP}"  # fail if that changed nothing
)
RESTORE_COOKIE_SCRIPT = f"cp -p {BACKUP} {COOKIE} && rm {BACKUP}"

# "error: timeout", on a line of its own or in the last column of the table that rabbitmq-queues grow prints
FAILED_ROW = re.compile(r"^error: |\terror: [^\t]*$")
MAX_SHOWN_ROWS = 5


def left_by_reset(cluster: Cluster, links: Links, node: Node, *, through: Node, node_type: str = "disc") -> Fault:
    """Remove the broker's quorum replicas, run ``stop_app`` and ``reset``, and start it again as a cluster of one.

    Its links are closed first, or peer discovery would rejoin it (3.10.8 gives up after ten attempts in 5 s). Where
    discovery takes minutes (``Series.forms_alone_in_time``), the broker stays stopped. Its client listeners are
    suspended, because a balancer would otherwise send clients to a broker that has no users.

    The heal runs ``join_by_hand`` as a ``node_type`` node and ``grow_replicas``, unless the scenario has done so.
    Sources: https://www.rabbitmq.com/docs/3.13/clustering, https://www.rabbitmq.com/docs/3.13/quorum-queues (managing
    replicas), and ``join_discovered_peers`` in rabbit_mnesia.erl.
    """
    node_links = links.around(node)
    starts_alone = through.series.forms_alone_in_time

    def inject() -> None:
        through.run("rabbitmq-queues", "shrink", node.name)
        node.stop_app()
        node.run("rabbitmqctl", "reset")
        links.close_at_once(node_links)
        if not starts_alone:
            return
        node.start_app()
        node.run("rabbitmqctl", "suspend_listeners")

    def are_links_clear() -> bool:
        return all(link.is_clear() for link in node_links)

    def is_forgotten() -> bool:
        return all(node.name not in peer.view() for peer in cluster.others(node))

    def is_alone() -> bool:
        if starts_alone:
            return running_by_itself(node) == {node.name}
        return not node.answers()

    def heal() -> None:
        links.open_again(node_links)
        if is_forgotten():
            join_by_hand(links, node, through=through, node_type=node_type)
        elif not node.answers():
            node.start_app()
        grow_replicas(node, through, error=ToolFailed)

    return Fault(
        title=f"{node} left by reset and started alone" if starts_alone else f"{node} left by reset",
        inject=inject,
        heal=heal,
        in_effect=lambda: is_forgotten() and is_alone(),
        is_gone=lambda: are_links_clear() and all_nodes_joined(cluster) and _has_replicas(node, through),
        within=seconds(15),
        targets=(node.service,),
        undone=lambda: are_links_clear() and not is_forgotten(),
    )


def join_by_hand(links: Links, node: Node, *, through: Node, node_type: str = "disc") -> None:
    """Run ``stop_app``, open the node's links, then run ``join_cluster`` to ``through`` and ``start_app``.

    Raise InvariantNotUpheld if a command fails: a broker that cannot rejoin is a failure of the stack.
    """
    join_options = ["--ram"] if node_type == "ram" else []
    _run_join_step(node, "stop_app")
    links.open_again(links.around(node))
    _run_join_step(node, "join_cluster", *join_options, through.name)
    _run_join_step(node, "start_app")


def _run_join_step(node: Node, *arguments: str) -> None:
    """Run ``rabbitmqctl`` on the node, and raise InvariantNotUpheld if it fails."""
    command = " ".join(["rabbitmqctl", *arguments])
    try:
        result = node.try_run("rabbitmqctl", *arguments)
    except ToolFailed as error:
        raise InvariantNotUpheld(f"{command} on {node} did not finish: {error}") from error
    if result.code != 0:
        output = (result.err or result.out).strip()
        raise InvariantNotUpheld(f"{command} on {node} exited with code {result.code}: {truncate(output)}")


def grow_replicas(node: Node, through: Node, *, error: type[Exception] = InvariantNotUpheld) -> None:
    """Add a replica of every quorum queue on the node.

    Retry for 30 s, because a membership change may be refused briefly.
    """
    await_match(
        lambda: _grow_once(node, through),
        bool,
        what=f"a replica of every quorum queue on {node}",
        within=seconds(30),
        every=1,
        ignore=(HarnessError,),
        error=error,
    )


def running_by_itself(node: Node) -> frozenset[str]:
    """Return the nodes that the broker reports as running.

    This uses the CLI, because a reset deletes the harness's user.
    """
    output = node.run("rabbitmqctl", "-q", "cluster_status", "--formatter", "json")
    try:
        status = json.loads(output)
        running = status["running_nodes"]
        if isinstance(running, str):  # 4.1.2 and 4.1.3 run the names together; only running nodes report a version
            running = status["versions"]
        return frozenset(str(name) for name in running)
    except (ValueError, KeyError) as error:
        excerpt = truncate(output.strip(), 100)
        raise ToolFailed(f"rabbitmqctl cluster_status on {node} did not list the running nodes: {excerpt}") from error


def another_cookie(cluster: Cluster, node: Node) -> Fault:
    """Restart the broker with a different Erlang cookie, so that it runs but its peers reject it.

    The heal restores the cookie and kills the broker, because one that is waiting for its peers ignores SIGTERM.
    """

    def inject() -> None:
        node.run("sh", "-ec", CHANGE_COOKIE_SCRIPT, user="root")
        node.stop()
        node.start()

    def is_cookie_changed() -> bool:
        return node.try_run("test", "-e", BACKUP).code == 0

    def in_effect() -> bool:
        views = [peer.running_peers() for peer in cluster.others(node)]
        is_rejected = all(node.name not in running for running in views)
        is_listening = dialling.probe(node.address, node.distribution_port, 0.5) == PortState.OPEN
        return is_listening and is_cookie_changed() and is_rejected

    def heal() -> None:
        start_if_stopped(node)
        if is_cookie_changed():
            node.run("sh", "-ec", RESTORE_COOKIE_SCRIPT, user="root")
            node.kill()
            node.start()

    return Fault(
        title=f"{node} restarted with another cookie",
        inject=inject,
        heal=heal,
        in_effect=in_effect,
        is_gone=lambda: not is_cookie_changed() and all_nodes_joined(cluster),
        within=seconds(40),
        targets=(node.service,),
        undone=lambda: not is_cookie_changed() and node.state() == ServiceState.RUNNING,
    )


def _grow_once(node: Node, through: Node) -> bool:
    """Run ``rabbitmq-queues grow`` once, and raise ToolFailed if it did not grow every queue.

    The command silently skips all queues while ``through`` does not see the node running. It exits with 0 even if a
    queue fails, and prints a row with ``error:`` (3.10 prints it before the table, where the row says ok). Sources:
    ``grow/4`` in rabbit_quorum_queue.erl, ``format_result`` in grow_command.ex of v3.10.8 and v4.2.0.
    """
    if node.name not in through.running_peers():
        raise ToolFailed(f"{through} does not see {node} running yet")
    output = through.run("rabbitmq-queues", "grow", node.name, "all")
    failed_rows = [line for line in output.splitlines() if FAILED_ROW.search(line)]
    if failed_rows:
        examples = "; ".join(failed_rows[:MAX_SHOWN_ROWS])
        raise ToolFailed(f"rabbitmq-queues grow {node.name} all: {examples} (errors: {len(failed_rows)})")
    return True


def _has_replicas(node: Node, through: Node) -> bool:
    """Return whether ``through`` reports a replica of every quorum queue on the node."""
    quorum_queues = [queue for queue in through.api.queues() if queue.get("type") == "quorum"]
    return all(node.name in Replicas.of(queue).members for queue in quorum_queues)
