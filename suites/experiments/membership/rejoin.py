"""One broker leaves, runs alone and is joined again by hand; one comes back with a cookie that its peers refuse.

``rabbitmqctl reset``: the broker leaves its cluster, and whatever only it had is gone, in the cluster as well.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from experiments.probes.logs import lines_since
from experiments.probes.stored_state import remaining
from experiments.restart.start_alone import SAID_LONG_ENOUGH, listens_on, says_that_it_waits, served_on
from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import BudgetSpent, InvariantNotUpheld, ToolFailed
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.membership import another_cookie, grow_replicas, join_by_hand, left_by_reset, running_by_itself
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

REFUSAL = "rejected. Invalid challenge reply"
KEPT_OUT = 35.0
"""Seconds since its start for which a refused broker may not serve, unless its log says 5 s before that it waits.

An ordinary boot serves within 15 s. The 70 s of ``lonely_start`` are for peers that are dead, each of which is dialled
several times, 7 s a try; a peer that refuses the cookie answers at once.
"""
Names = frozenset[str]


@dataclass(frozen=True)
class Rejoined:
    """Nodes by Erlang name. ``members_*``: node -> whom it knows as members; ``copies_*``: queue -> where its replicas are.

    ``alone``: whom the leaver itself had running after ``reset`` and ``start_app``. ``joined_after``: seconds from the first
    command of joining until each sees each running and every queue has its replicas in sync.
    """

    history: History
    leaver: str
    everybody: Names
    members_before: dict[str, Names]
    members_while_out: dict[str, Names]
    alone: Names
    members_after: dict[str, Names]
    copies_before: dict[str, Names]
    copies_while_out: dict[str, Names]
    copies_after: dict[str, Names]
    joined_after: float


@dataclass(frozen=True)
class Refused:
    """``said``: peer -> the line with which it refused the stranger; ``running``: peer -> whom it had running then."""

    history: History
    stranger: str
    said: dict[str, str]
    running: dict[str, Names]
    kept_out: KeptOut


@dataclass(frozen=True)
class KeptOut:
    """``served``: the stranger's ports beside those of the cluster, at any of the ``looks``. ``waits_for``: seconds since the
    first look in which its log said that it waits; None if it did not.

    ``lasted``: seconds from its start to the last look.
    """

    served: frozenset[int] = frozenset()
    looks: int = 0
    waits_for: float | None = None
    lasted: float = 0.0

    @property
    def is_certain(self) -> bool:
        return self.looks > 0 and ((self.waits_for or 0.0) >= SAID_LONG_ENOUGH or self.lasted >= KEPT_OUT)


@experiment(seconds=31)
def a_broker_leaves_by_reset_and_is_joined_again_by_hand(stage: Stage) -> Rejoined:
    cluster = stage.cluster
    keeper, third, leaver = cluster.nodes
    workload = _load_led_by(keeper, stage)
    before, copies_before = _members(cluster.nodes), _copies(cluster, workload.queues)

    with workload.running():
        with stage.chaos.inject(left_by_reset(cluster, stage.links, leaver, through=keeper)):
            workload.await_progress(within=seconds(15))
            while_out = _members((keeper, third))
            alone = running_by_itself(leaver) if stage.line.forms_alone_in_time else frozenset()
            copies_while_out = _await_copies(cluster, workload.queues, without=leaver)
            began = clock.now()
            join_by_hand(stage.links, leaver, through=keeper)
            _await_together(cluster)
            grow_replicas(leaver, keeper)
            _await_everywhere(cluster, workload.queues)
            joined_after = clock.now() - began
        after, copies_after = _members(cluster.nodes), _copies(cluster, workload.queues)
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
def a_broker_comes_back_with_another_cookie(stage: Stage) -> Refused:
    keeper, *others, stranger = stage.cluster.nodes
    workload = _load_led_by(keeper, stage)

    with workload.running(), stage.chaos.inject(another_cookie(stage.cluster, stranger)):
        injected = next(e for e in stage.events if e.kind == "fault.injected")
        with stage.timeline.waiting("a peer to refuse it"):
            said = _await_refusals(stranger, (keeper, *others), injected.at)
        workload.await_progress(within=seconds(15))
        kept_out = watched_outside(stranger, injected.at + float(str(injected.data["took"])), stage.line)
        running = {str(n): n.running_peers() for n in (keeper, *others)}
    return Refused(workload.history, stranger.name, said, running, kept_out)


def watched_outside(node: Node, since: float, line: Line | None = None) -> KeptOut:
    """Watch a refused broker that was started at ``since`` (monotonic seconds) until it has said for 5 s that it waits, or serves,
    or 35 s are over. A look that fails is no look.
    """
    seen = KeptOut()
    said_since: list[float] = []

    def look() -> KeptOut:
        nonlocal seen
        ports, at = listens_on(node), clock.now()
        if not said_since and says_that_it_waits(node, since, line):
            said_since.append(at)
        waits_for = at - said_since[0] if said_since else None
        seen = KeptOut(seen.served | served_on(ports), seen.looks + 1, waits_for, at - since)
        return seen

    try:
        return await_match(
            look,
            lambda kept: kept.is_certain or bool(kept.served),
            what=f"{node} kept out",
            within=seconds(KEPT_OUT + 20),
            every=0.5,
            ignore=(ToolFailed,),
        )
    except BudgetSpent:
        return seen


def _load_led_by(home: Node, stage: Stage) -> Workload:
    return stage.workload(stage.replicated("ha.load", home=home), stage.quorum("quorum.load", home=home))


def _members(nodes: tuple[Node, ...]) -> dict[str, Names]:
    return {str(n): frozenset(n.view()) for n in nodes}


def _copies(cluster: Cluster, queues: tuple[str, ...]) -> dict[str, Names]:
    return {queue: cluster.replicas(queue).members for queue in queues}


def _await_copies(cluster: Cluster, queues: tuple[str, ...], *, without: Node) -> dict[str, Names]:
    return await_match(
        lambda: _copies(cluster, queues),
        lambda found: not any(without.name in members for members in found.values()),
        what=f"no replica listed on {without}, which has left",
        within=seconds(15),
        ignore=(ToolFailed, KeyError),
        error=InvariantNotUpheld,
    )


def _await_together(cluster: Cluster) -> None:
    """Each sees each running."""
    everybody = frozenset(n.name for n in cluster.nodes)
    await_match(
        lambda: {str(n): n.running_peers() for n in cluster.nodes},
        lambda views: all(view == everybody for view in views.values()),
        what="every node running in the view of every node, after it was joined by hand",
        within=seconds(60),
        ignore=(ToolFailed,),
        error=InvariantNotUpheld,
    )


def _await_everywhere(cluster: Cluster, queues: tuple[str, ...]) -> None:
    """Each queue has a replica on every node, in sync."""
    everybody = frozenset(n.name for n in cluster.nodes)
    await_match(
        lambda: {queue: cluster.replicas(queue) for queue in queues},
        lambda found: all(r.members == everybody and r.in_sync >= everybody for r in found.values()),
        what="a replica of every queue on every node, in sync, after one was joined by hand",
        within=seconds(30),
        ignore=(ToolFailed, KeyError),
        error=InvariantNotUpheld,
    )


def _await_refusals(stranger: Node, peers: tuple[Node, ...], since: float) -> dict[str, str]:
    """The stranger dials each peer while it boots; one that refused it is enough to know why it does not join."""

    def refusals() -> dict[str, str]:
        found: dict[str, str] = {}
        for peer in peers:
            for line in lines_since(peer.containers, peer.service, since):
                if REFUSAL in line and stranger.name in line:
                    found.setdefault(str(peer), line)
        return found

    return await_match(
        refusals,
        bool,
        what=f"a line in a peer's log that refuses {stranger.name}",
        within=seconds(40),
        every=0.5,
        error=InvariantNotUpheld,
    )


ALONE, REPLICATED = "on.one.broker", "on.every.broker"
MESSAGES = 100


@dataclass(frozen=True)
class Reset:
    """Persistent messages by queue: ``confirmed`` before, ``left`` in the cluster while the broker is out, and ``left_after`` it has
    joined again; None: nobody knows the queue. ``queues_on_it``: how many queues the broker itself knew before and after the reset; None where it
    does not start alone, and tells nothing.
    """

    leaver: str
    confirmed: dict[str, int]
    queues_on_it: tuple[int, int | None]
    left: dict[str, int | None]
    left_after: dict[str, int | None]


@experiment(seconds=45)
def a_broker_is_reset(stage: Stage) -> Reset:
    cluster = stage.cluster
    keeper, _, leaver = cluster.nodes
    queues = cluster.declare(ALONE, home=leaver), stage.replicated(REPLICATED, home=leaver)
    workload = stage.workload(*queues, quiet_clients=False)
    workload.prepare()
    for queue in queues:
        workload.publish_some(queue, MESSAGES, stream=queue)
        cluster.await_messages(queue, MESSAGES)
    confirmed = {queue: workload.progress()[queue][0] for queue in queues}

    before = _queues_known_to(leaver)
    with stage.chaos.inject(left_by_reset(cluster, stage.links, leaver, through=keeper)):
        after = _queues_known_to(leaver) if stage.line.forms_alone_in_time else None
        left = {queue: remaining(cluster, queue, keeper) for queue in queues}
    left_after = {queue: remaining(cluster, queue, leaver) for queue in queues}
    return Reset(str(leaver), confirmed, (before, after), left, left_after)


def _queues_known_to(node: Node) -> int:
    """By its own Erlang: a blank broker lets nobody into its API."""
    said = node.evaluate("length(rabbit_amqqueue:list()).")
    if (number := re.search(r"\d+", said)) is None:
        raise ToolFailed(f"{node} does not tell how many queues it knows: {said.strip()[:100]!r}")
    return int(number[0])
