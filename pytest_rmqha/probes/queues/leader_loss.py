"""Chooses a broker that leads the user's queues, and follows their leaders and replicas while it is lost."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TypeVar

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import Budget, EarlyEnd, await_match, matches_in_time, poll_until, seconds, with_grace
from pytest_rmqha.errors import HarnessError, NoAnswer, NoVerdict, ToolFailed
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.plan import Target
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.probes.events import find_last_injection
from pytest_rmqha.probes.waits import note_early_end
from pytest_rmqha.results.metrics.gaps import SHORTEST_WAIT_FOR_REPAIR
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import collect_affected_queues, restore_deleted
from pytest_rmqha.scenarios.user_queues.queue_load import Messages, to_target
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.stack.dead_ends import explain_unavailable_queues, explain_unsynchronised_mirrors
from pytest_rmqha.workload.history import History

T = TypeVar("T")
Kind = Sequence[Target]  # queues that are so similar that one can stand for all
SERVING_STATES = ("running", "idle", "flow")
REPORTED_WITHIN = seconds(10)
LED_WITHIN = seconds(15)
SYNCED_WITHIN = seconds(30)
# The wording of the waits around a kill, and the errors that they ignore: a queue may be unavailable for some time.
EXPECTED_STATE = "the expected queue or client state"
UNAVAILABLE = (HarnessError, KeyError)


@dataclass(frozen=True)
class Round:
    """Observations of the kill of one broker."""

    victim: str
    history: History  # of the live traffic, without the waits for queues that had no leader
    messages: tuple[Messages, ...]
    led_after: Mapping[Queue, float | None]  # seconds until another node led the queue; None if none did
    behind: Mapping[Queue, str]  # queues whose replicas did not catch up, with the reason
    crowd: int  # new connections that were served while the broker was down
    served_again: bool  # whether the publishers of every queue with a leader received confirms meanwhile
    has_settled: bool = True  # whether the health checks had finished reacting by then
    read_after: float = 0.0  # seconds from the start of the load until the queues were read

    @property
    def leaderless(self) -> list[Queue]:
        return [queue for queue, after in self.led_after.items() if after is None]

    @property
    def has_recovered(self) -> bool:
        return not self.leaderless and not self.behind


def choose_victim(
    stage: Stage, kinds: Sequence[Kind], victim: Node | None = None, *, preferred: Node | None = None
) -> tuple[Node, list[Target]]:
    """Return the broker to kill, and a queue of each kind that it leads.

    Unless a ``victim`` is given, it is a broker that has the most kinds with a single replica, and then one that can
    lead the most kinds: the ``preferred`` one, or else the last.
    """
    restore_deleted(stage)
    queues = [Queue.from_api(entry) for entry in stage.cluster.any_answering().api.queues()]
    replicas = {queue: queue.replicas for queue in queues}
    if victim is None:
        candidates = list(reversed(stage.cluster.nodes))
        if preferred is not None:
            candidates.insert(0, preferred)
        victim = max(candidates, key=lambda node: _rate_exposure(_choose_targets(node, kinds, replicas)))
    targets = _choose_targets(victim, kinds, replicas)

    restart_expiry_timers(victim, targets)

    led_elsewhere = poll_until(
        lambda: _request_leadership(victim, targets),
        lambda queues: not queues,
        what=EXPECTED_STATE,
        within=seconds(20),
        ignore=UNAVAILABLE,
    )
    return victim, [target for target in targets if target.queue not in led_elsewhere]


def _rate_exposure(targets: Sequence[Target]) -> tuple[int, int]:
    """Return a sort key. A queue with one replica suffers only if its own broker is struck, so it counts first."""
    unreplicated = [target for target in targets if not _is_replicated(target)]
    return len(unreplicated), len(targets)


def _is_replicated(target: Target) -> bool:
    return len(target.queue.replicas.members) > 1


def restart_expiry_timers(via: Node, targets: Sequence[Target]) -> None:
    """Use each queue that expires when it is unused. Its timer has run since the definitions were imported."""
    for queue in collect_affected_queues(targets):
        if queue.setting("expires"):
            with contextlib.suppress(ToolFailed):
                via.api.counts(queue.vhost, queue.name)


def _choose_targets(node: Node, kinds: Sequence[Kind], replicas: Mapping[Queue, Replicas]) -> list[Target]:
    """Return a queue of each kind that the node leads, or can be made to lead."""

    def can_lead(queue: Queue) -> bool:
        if queue not in replicas or node.name not in replicas[queue].members:
            return False
        return queue.type == "quorum" or replicas[queue].leader == node.name

    def list_drawbacks(target: Target) -> tuple[bool, bool]:
        """Return a sort key, with the more serious drawback first. False sorts before True."""
        uses_default_exchange = not target.route.exchange
        must_be_moved = replicas[target.queue].leader != node.name
        return uses_default_exchange, must_be_moved

    chosen = []
    for kind in kinds:
        usable = [target for target in kind if can_lead(target.queue)]
        if usable:
            chosen.append(min(usable, key=list_drawbacks))
    return chosen


def _request_leadership(node: Node, targets: Sequence[Target]) -> list[Queue]:
    """Ask the node to take over the queues that it does not lead yet, and return those."""
    led_elsewhere = [target.queue for target in targets if _read_replicas(node, target.queue).leader != node.name]
    for queue in led_elsewhere:
        with contextlib.suppress(ToolFailed):
            node.take_leadership(queue.vhost, queue.name)
    return led_elsewhere


def declare_test_queue(stage: Stage, home: Node) -> Target:
    """Declare a queue, so that brokers and balancers are under load even if no user queue can be loaded."""
    declare = stage.quorum if len(stage.cluster.nodes) > 2 else stage.replicated  # one of two is no majority
    name = declare(f"quorum.load.{len(stage.workloads)}", home=home)
    return to_target(home.api.queue(stage.cluster.vhost, name))


def _read_replicas(via: Node, queue: Queue) -> Replicas:
    return Replicas.of(via.api.queue(queue.vhost, queue.name))


def choose_live_targets(stage: Stage, victim: Node, candidates: Sequence[Target]) -> list[Target]:
    """Return the targets that get traffic during the kill. If none of them is replicated, add a test queue.

    A stream does not count, because no consumer can hold its messages, and so none would be at risk.
    """
    # Dead-lettering is at-most-once while the receiving queue elects a leader: loading it then would fail by chance.
    suitable = [target for target in candidates if not target.forwards]
    if any(_is_replicated(target) and target.queue.type != "stream" for target in suitable):
        return suitable
    return [*suitable, declare_test_queue(stage, victim)]


def read_queues_before_kill(victim: Node, targets: Sequence[Target]) -> dict[Queue, Replicas]:
    """Return the replicas of each queue. Call it before a companion starts its load.

    A queue's statistics take several round trips to every broker. These wait behind the companion's load on the same
    links, so that on a busy machine a request outlasts its timeout.
    """
    queues = dict.fromkeys(target.queue for target in targets)
    return {queue: _await_answer(victim, partial(_read_replicas, victim, queue)) for queue in queues}


def require_leader(victim: Node, queues: Iterable[Queue]) -> None:
    """Raise NoVerdict unless the victim leads all of these queues. This asks for no statistics."""
    led_elsewhere = []
    for queue in queues:
        leader = _await_answer(victim, partial(victim.api.queue_leader, queue.vhost, queue.name))
        if leader != victim.name:
            led_elsewhere.append(queue)
    if led_elsewhere:
        raise NoVerdict(f"{victim} was not killed, because it no longer leads {format_list(led_elsewhere)}")


def _await_answer(victim: Node, ask: Callable[[], T]) -> T:
    """Repeat a request that a broker on a busy machine may miss. A timeout is an error of the harness."""
    what = f"{victim} to report its queues before the kill"
    return await_match(ask, lambda _answer: True, what=what, within=REPORTED_WITHIN, ignore=(NoAnswer,))


def await_leaders(
    stage: Stage, queues: Sequence[Queue], victim: Node, unreplicated: Collection[Queue], within: Budget = LED_WITHIN
) -> dict[Queue, float | None]:
    """Return the seconds from the kill until a surviving node led each queue, or None on a timeout.

    The wait ends early if only ``unreplicated`` queues of the victim remain.
    """
    injected_at = find_last_injection(stage.events).at
    led_after: dict[Queue, float] = {}

    def record_new_leaders() -> dict[Queue, float]:
        via = stage.cluster.any_answering(excluded=(victim,))
        alive = via.running_peers() - {victim.name}
        for queue in queues:
            if queue in led_after:
                continue
            with contextlib.suppress(KeyError):  # unavailable or deleted; continue with the other queues
                replicas = _read_replicas(via, queue)
                if replicas.leader in alive and replicas.state in SERVING_STATES:
                    led_after[queue] = clock.now() - injected_at
        return led_after

    def explain_leaderless(delays: Mapping[Queue, float]) -> str:
        if clock.now() - injected_at <= SHORTEST_WAIT_FOR_REPAIR:  # the reports would take that for a failover
            return ""
        leaderless = [queue for queue in queues if queue not in delays]
        return explain_unavailable_queues(leaderless, unreplicated)

    what = "new queue leaders"
    early_end = EarlyEnd(explain_leaderless, confirmations=1)  # a queue gains no replica while its broker is down
    with stage.timeline.waiting(what):
        matches_in_time(
            record_new_leaders,
            lambda delays: len(delays) == len(queues),
            what=EXPECTED_STATE,
            within=with_grace(within),
            ignore=UNAVAILABLE,
            early_end=early_end,
        )
    note_early_end(stage, early_end, what)
    if leaderless := [str(queue) for queue in queues if queue not in led_after]:
        stage.timeline.add(EventKind.NOTE, stage.name, "found queues without a leader", leaderless=leaderless)
    return {queue: led_after.get(queue) for queue in queues}


def await_synchronised(stage: Stage, before: Mapping[Queue, Replicas]) -> dict[Queue, str]:
    """Wait for the replicas to catch up. Return the queues that still lag, each with the reason."""

    def explain_lag(lagging: Mapping[Queue, str]) -> str:
        return explain_unsynchronised_mirrors(stage.cluster, [(queue.vhost, queue.name) for queue in lagging])

    early_end = EarlyEnd(explain_lag)
    with stage.timeline.waiting("replicas to catch up"):
        behind = poll_until(
            lambda: _find_lagging(stage, before),
            lambda lagging: not lagging,
            what=EXPECTED_STATE,
            within=SYNCED_WITHIN,
            ignore=UNAVAILABLE,
            early_end=early_end,
        )
    if early_end.reason:
        return {queue: f"{state} ({early_end.describe()})" for queue, state in behind.items()}
    return behind


def _find_lagging(stage: Stage, before: Mapping[Queue, Replicas]) -> dict[Queue, str]:
    """Return the queues that are not as well replicated as ``before``, each with the reason."""
    lagging = {}
    via = stage.cluster.any_answering()
    for queue, original in before.items():
        try:
            current = _read_replicas(via, queue)
        except KeyError:
            lagging[queue] = "was deleted or unavailable"
            continue
        late = current.members - current.in_sync
        if late:
            lagging[queue] = f"was not synchronised on {', '.join(sorted(late))}"
        elif len(current.in_sync) < len(original.in_sync):
            lagging[queue] = f"had {len(current.in_sync)} of its {len(original.in_sync)} replicas"
    return lagging
