"""Leaving and rejoining a cluster: ``rabbitmqctl reset``, a manual join, and a restart with the wrong cookie."""

from __future__ import annotations

import re
from dataclasses import dataclass

from experiments.probes.logs import lines_since
from experiments.probes.stored_state import fill_queues, read_back, remaining_messages
from experiments.restart.start_alone import MIN_REPORTED_WAIT, client_ports, listening_ports, reports_waiting
from experiments.workloads.placement import load_led_by
from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import BudgetSpent, InvariantNotUpheld, ToolFailed
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.membership import another_cookie, grow_replicas, join_by_hand, left_by_reset, running_by_itself
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History

REFUSAL = "rejected. Invalid challenge reply"
EXCLUDED_FOR = 35.0
"""Seconds after its start for which a refused broker must not serve, unless it has reported for 5 s that it waits.

A normal boot serves within 15 s. ``start_alone`` needs 70 s because dead peers are dialled repeatedly, for 7 s each
time, whereas a peer that refuses the cookie answers at once.
"""
Names = frozenset[str]
ALONE, REPLICATED = "on.one.broker", "on.every.broker"
MESSAGES = 100


@dataclass(frozen=True)
class Rejoined:
    """Membership and replicas before a node left, while it was out, and after it rejoined, by node name."""

    history: History
    leaver: str
    all_nodes: Names
    members_before: dict[str, Names]  # node -> the members that it lists
    members_while_out: dict[str, Names]
    alone: Names  # the running nodes that the leaver listed after reset and start_app
    members_after: dict[str, Names]
    copies_before: dict[str, Names]  # queue -> nodes with a replica
    copies_while_out: dict[str, Names]
    copies_after: dict[str, Names]
    joined_after: float  # seconds from the first join command until all replicas were synchronised


@dataclass(frozen=True)
class WrongCookie:
    """Observations of a broker that restarted with the wrong cookie."""

    history: History
    outsider: str
    refusals: dict[str, str]  # peer -> the log line with which it refused the broker
    running: dict[str, Names]  # peer -> the running nodes that it listed
    exclusion: Exclusion


@dataclass(frozen=True)
class Exclusion:
    """Evidence that a refused broker served no clients."""

    served: frozenset[int] = frozenset()  # client ports that it listened on at any poll
    polls: int = 0
    waits_for: float | None = None  # seconds since it first reported waiting; None if it did not
    lasted: float = 0.0  # seconds from its start to the last poll

    @property
    def is_certain(self) -> bool:
        return self.polls > 0 and ((self.waits_for or 0.0) >= MIN_REPORTED_WAIT or self.lasted >= EXCLUDED_FOR)


@experiment(seconds=31)
def a_broker_leaves_by_reset_and_is_joined_again_by_hand(stage: Stage) -> Rejoined:
    cluster = stage.cluster
    keeper, third, leaver = cluster.nodes
    workload = load_led_by(stage, keeper)
    before, copies_before = _members(cluster.nodes), _replica_nodes(cluster, workload.queues)

    with workload.running():
        with stage.chaos.inject(left_by_reset(cluster, stage.links, leaver, through=keeper)):
            workload.await_progress(within=seconds(15))
            while_out = _members((keeper, third))
            alone = running_by_itself(leaver) if stage.line.forms_alone_in_time else frozenset()
            copies_while_out = _await_copies(cluster, workload.queues, without=leaver)
            began = clock.now()
            join_by_hand(stage.links, leaver, through=keeper)
            _await_clustered(cluster)
            grow_replicas(leaver, keeper)
            _await_fully_replicated(cluster, workload.queues)
            joined_after = clock.now() - began
        after, copies_after = _members(cluster.nodes), _replica_nodes(cluster, workload.queues)
    return Rejoined(
        workload.history,
        leaver.name,
        frozenset(n.name for n in cluster.nodes),
        before,
        while_out,
        alone,
        after,
        copies_before,
        copies_while_out,
        copies_after,
        joined_after,
    )


@experiment(seconds=35)
def a_broker_comes_back_with_another_cookie(stage: Stage) -> WrongCookie:
    keeper, *others, outsider = stage.cluster.nodes
    workload = load_led_by(stage, keeper)

    with workload.running(), stage.chaos.inject(another_cookie(stage.cluster, outsider)):
        injected = next(e for e in stage.events if e.kind == "fault.injected")
        with stage.timeline.waiting("a peer to refuse the wrong cookie"):
            refusals = _await_refusals(outsider, (keeper, *others), injected.at)
        workload.await_progress(within=seconds(15))
        exclusion = watch_excluded(outsider, injected.at + float(str(injected.data["took"])), stage.line)
        running = {str(n): n.running_peers() for n in (keeper, *others)}
    return WrongCookie(workload.history, outsider.name, refusals, running, exclusion)


def watch_excluded(node: Node, since: float, line: Line | None = None) -> Exclusion:
    """Watch a refused broker, started at ``since``, until it serves, has waited for 5 s, or 35 s have passed."""
    seen = Exclusion()
    waiting_since: list[float] = []

    def poll() -> Exclusion:
        nonlocal seen
        ports, at = listening_ports(node), clock.now()
        if not waiting_since and reports_waiting(node, since, line):
            waiting_since.append(at)
        waits_for = at - waiting_since[0] if waiting_since else None
        seen = Exclusion(seen.served | client_ports(ports), seen.polls + 1, waits_for, at - since)
        return seen

    try:
        return await_match(
            poll,
            lambda state: state.is_certain or bool(state.served),
            what=f"{node} to stay out of the cluster",
            within=seconds(EXCLUDED_FOR + 20),
            every=0.5,
            ignore=(ToolFailed,),
        )
    except BudgetSpent:
        return seen


def _members(nodes: tuple[Node, ...]) -> dict[str, Names]:
    return {str(n): frozenset(n.view()) for n in nodes}


def _replica_nodes(cluster: Cluster, queues: tuple[str, ...]) -> dict[str, Names]:
    return {queue: cluster.replicas(queue).members for queue in queues}


def _await_copies(cluster: Cluster, queues: tuple[str, ...], *, without: Node) -> dict[str, Names]:
    return await_match(
        lambda: _replica_nodes(cluster, queues),
        lambda found: not any(without.name in members for members in found.values()),
        what=f"the replicas on {without} to be removed after it left",
        within=seconds(15),
        ignore=(ToolFailed, KeyError),
        error=InvariantNotUpheld,
    )


def _await_clustered(cluster: Cluster) -> None:
    all_nodes = frozenset(n.name for n in cluster.nodes)
    await_match(
        lambda: {str(n): n.running_peers() for n in cluster.nodes},
        lambda views: all(view == all_nodes for view in views.values()),
        what="all nodes to see each other running after the manual join",
        within=seconds(60),
        ignore=(ToolFailed,),
        error=InvariantNotUpheld,
    )


def _await_fully_replicated(cluster: Cluster, queues: tuple[str, ...]) -> None:
    all_nodes = frozenset(n.name for n in cluster.nodes)
    await_match(
        lambda: {queue: cluster.replicas(queue) for queue in queues},
        lambda found: all(r.members == all_nodes and r.in_sync >= all_nodes for r in found.values()),
        what="a synchronised replica of every queue on every node after the manual join",
        within=seconds(30),
        ignore=(ToolFailed, KeyError),
        error=InvariantNotUpheld,
    )


def _await_refusals(outsider: Node, peers: tuple[Node, ...], since: float) -> dict[str, str]:
    """Return the peers' log lines that refuse the broker, as soon as there is one."""

    def refusals() -> dict[str, str]:
        found: dict[str, str] = {}
        for peer in peers:
            for line in lines_since(peer.containers, peer.service, since):
                if REFUSAL in line and outsider.name in line:
                    found.setdefault(str(peer), line)
        return found

    return await_match(
        refusals,
        bool,
        what=f"a peer to log its refusal of {outsider.name}",
        within=seconds(40),
        every=0.5,
        error=InvariantNotUpheld,
    )


@dataclass(frozen=True)
class Reset:
    """Persistent messages by queue around a reset. None means that the queue no longer exists."""

    leaver: str
    confirmed: dict[str, int]
    queues_on_it: tuple[int, int | None]  # on the leaver before and after the reset; None if it cannot start alone
    left: dict[str, int | None]  # while the broker was out of the cluster
    left_after: dict[str, int | None]  # after it rejoined


@experiment(seconds=45)
def a_broker_is_reset(stage: Stage) -> Reset:
    cluster = stage.cluster
    keeper, _, leaver = cluster.nodes
    queues = cluster.declare(ALONE, home=leaver), stage.replicated(REPLICATED, home=leaver)
    workload = stage.workload(*queues, quiet_clients=False)
    workload.prepare()
    stage.expect_loss(ALONE, reason="their only replica is reset")
    confirmed = fill_queues(cluster, workload, queues, MESSAGES)

    before = _count_queues_on(leaver)
    with stage.chaos.inject(left_by_reset(cluster, stage.links, leaver, through=keeper)):
        after = _count_queues_on(leaver) if stage.line.forms_alone_in_time else None
        left = {queue: remaining_messages(cluster, queue, keeper) for queue in queues}
    left_after = {queue: remaining_messages(cluster, queue, leaver) for queue in queues}
    read_back(workload, left_after)
    return Reset(str(leaver), confirmed, (before, after), left, left_after)


def _count_queues_on(node: Node) -> int:
    """Count the queues through ``rabbitmqctl eval``, because a reset broker has no API user."""
    output = node.evaluate("length(rabbit_amqqueue:list()).")
    if (number := re.search(r"\d+", output)) is None:
        raise ToolFailed(f"could not read the number of queues on {node}: {output.strip()[:100]!r}")
    return int(number[0])
