"""Kills the leader of one user queue of each kind under load, then leaves the queues without consumers.

A *target* is a queue and the route by which the load reaches it. Targets of one *kind* are defined alike, so one stands
for all.

Quorum queue leaders are first moved to one broker. Classic queues and streams are not moved, so each other broker that
leads one is killed in a separate round. The broker returns to a backlog, which exposes mirrors that do not synchronise.
The brokers that run shovels are killed last, in rounds of their own.

One round (``_run_round``) has four steps:

1. Start live traffic on the queues that the *victim* leads, and kill it.
2. Wait for new leaders and for the health checks. The remaining brokers must then serve the publishers, and a *crowd*
   of new connections.
3. Stop the consumers, leave a backlog in each queue, and restart the victim. A queue that is not served gets its
   backlog afterwards.
4. Wait for its replicas, and read everything back once the consumers have been away for ``ABSENCE`` seconds.

The experiment ``kill_leader_node`` may share one of the kills.

A length limit below 3,000 is exceeded. Delay and retry queues get their backlog only after the election: dead-lettering
is at-most-once by default, so the result would otherwise depend on chance.

The kill finds 1,000 unacknowledged deliveries, divided among the victim's queues.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from pytest_rmqha.probes.balancers.reaction import await_reaction
from pytest_rmqha.probes.definitions.shovels import ShovelResults, fail_over_shovels, follow_shovels
from pytest_rmqha.probes.events import find_last_injection
from pytest_rmqha.probes.queues.leader_loss import (
    EXPECTED_STATE,
    LED_WITHIN,
    UNAVAILABLE,
    Kind,
    Round,
    T,
    _is_replicated,
    _poll,
    _read_replicas,
    await_synchronised,
    choose_victim,
    declare_test_queue,
)
from pytest_rmqha.probes.waits import note_early_end
from pytest_rmqha.testing import (
    NOT_TESTED,
    Budget,
    EventKind,
    Node,
    Note,
    NoVerdict,
    Replicas,
    Stage,
    Symptom,
    Verdict,
    Workload,
    await_match,
    clock,
    experiment,
    format_list,
    killed,
    matches_in_time,
    seconds,
    with_grace,
)
from pytest_rmqha.testing.checks import SHORTEST_WAIT_FOR_REPAIR
from pytest_rmqha.testing.queues import (
    ABSENCE,
    Plan,
    Queue,
    QueueLoad,
    Target,
    UserQueues,
    collect_affected_queues,
    limits_in_reach,
    load_access,
    plan_load,
    user_queues,
)
from pytest_rmqha.testing.stack import (
    EarlyEnd,
    NoAnswer,
    explain_unavailable_queues,
    find_unreplicated,
)

from ..node_failure.leader_killed import LEADER_KILL, get_victim

CROWD = 24  # the new connections that are opened while the broker is down
CROWD_PREFIX = "crowd."  # of the names of those clients
SERVING_STATES = ("running", "idle", "flow")
REPORTED_WITHIN = seconds(10)
SERVED_WITHIN = seconds(15)
DELIVERED_WITHIN = seconds(25)
CROWD_WITHIN = seconds(15)
BACKLOG_TAKES = 5.0  # seconds at most, in a queue that is available
LONGEST_SHARED_ROUND = 180.0  # seconds, with a companion that uses up its waits and a slow boot


@dataclass(frozen=True)
class LeaderKills:
    """Observations of all rounds."""

    plan: Plan
    rounds: tuple[Round, ...]
    skipped: tuple[str, ...]  # queues that should have been tested, directly or through a similar one, but were not
    notes: tuple[Note, ...]
    shovel_verdicts: tuple[Verdict, ...] = ()


@experiment(
    seconds=28,
    faults=[killed],
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.SESSIONS, Symptom.SYNCHRONISED],
    under_load=True,
    companion=LEADER_KILL,
)
def kill_leaders_of_user_queues(stage: Stage) -> LeaderKills:
    """Kill one broker after another, until each kind of queue has lost its leader or the stack has not recovered."""
    with user_queues(stage) as reported:
        plan = plan_load(stage, reported.queues)
        shovels = follow_shovels(stage, plan.inventory)
        rounds, untested_kinds = _run_rounds(stage, plan.kinds)
        if shovels.working:
            fail_over_shovels(stage, shovels, may_kill=_await_next_kill(stage, rounds[-1]))

    skipped = list(reported.unread)
    for kind in untested_kinds:
        skipped += [str(target.queue) for target in kind]
    skipped += [str(target.queue) for target in plan.excess]
    return LeaderKills(
        plan=plan,
        rounds=tuple(rounds),
        skipped=tuple(skipped),
        notes=_list_notes(reported, plan, rounds, shovels),
        shovel_verdicts=tuple(shovels.verdicts),
    )


def _run_rounds(stage: Stage, kinds: Sequence[Kind]) -> tuple[list[Round], list[Kind]]:
    """Kill one broker per round. Return the rounds, of which there is at least one, and the kinds left untested."""
    pending = list(kinds)
    rounds: list[Round] = []
    serving = stage.find_serving_brokers()
    # The other brokers are put to the test only if one with clients is killed.
    first_victim = None if serving == stage.cluster.nodes else serving[0]
    max_rounds = len(stage.cluster.nodes) + 1
    for number in range(max_rounds):
        required_victim = first_victim if number == 0 else None
        victim, targets = choose_victim(stage, pending, required_victim, preferred=get_victim(stage.cluster))
        with stage.sharing.offer(), load_access(stage, collect_affected_queues(targets)):
            kill = _run_round(stage, victim, targets)
        rounds.append(kill)

        pending = [kind for kind in pending if not _is_represented(kind, targets)]
        if not pending or not _await_next_kill(stage, kill):
            break
    return rounds, pending


def _await_next_kill(stage: Stage, last: Round) -> bool:
    """Return whether the stack is fit for another kill. A copy usually is after a failure, once its queues are read."""
    if not last.has_recovered and not stage.is_disposable:
        return False
    try:
        stage.stack.steady.wait(within=seconds(60), error=NoVerdict, what="a healthy stack before the next kill")
    except NoVerdict:
        if last.has_recovered:
            raise
        return False
    return True


def _is_represented(kind: Kind, targets: Sequence[Target]) -> bool:
    return any(target in kind for target in targets)


def _list_notes(reported: UserQueues, plan: Plan, rounds: Sequence[Round], shovels: ShovelResults) -> tuple[Note, ...]:
    """Return the notes on which queues and shovels were tested."""
    loaded = []
    moved = []
    for kill in rounds:
        for messages in kill.messages:
            loaded.append(messages.target)
            if messages.backlog and messages.backlog.late.count():
                moved.append(messages.target)

    unread = [Note(NOT_TESTED, "the broker did not report its settings", (name,)) for name in reported.unread]
    coverage = plan.coverage(loaded, moved, shovels.names)
    return (*reported.notes, *unread, *coverage, *shovels.notes)


def _run_round(stage: Stage, victim: Node, targets: Sequence[Target]) -> Round:
    """Kill the victim under live traffic, leave a backlog while it is down, and read everything back later."""
    lasting = [target for target in targets if not target.is_short_lived]
    live = _choose_live_targets(stage, victim, lasting)
    load = _start_load(stage, victim, targets, live)
    kill = killed(stage.cluster, victim)
    replicas_before = _read_queues_before_kill(victim, [*lasting, *live])
    unreplicated = find_unreplicated(victim, replicas_before)
    if not any(limits_in_reach(queue, LONGEST_SHARED_ROUND) for queue in collect_affected_queues(targets)):
        stage.sharing.before_fault(kill)  # a companion can prolong the round, and no timer may run out because of it
    _require_leader(victim, replicas_before)

    with stage.chaos.inject(kill):
        # A query for a queue that is down can hang, and must not delay the measurement of the others.
        watched = {*replicas_before, *_collect_replicated_dead_letter_queues(lasting)}
        led_after = _await_leaders(stage, list(watched - unreplicated), victim, unreplicated)
        led_live = [target for target in live if led_after.get(target.queue) is not None]
        service = _observe_service(stage, load, led_live)
        if unreplicated:
            left = LED_WITHIN.minus(clock.now() - find_last_injection(stage.events).at)
            led_after |= _await_leaders(stage, list(unreplicated), victim, unreplicated, within=left)

        load.stop()
        led = [target for target in lasting if led_after[target.queue] is not None]
        served = _leave_backlog(stage, load, led, victim, service)
        return_at = clock.now() + ABSENCE

    behind = await_synchronised(stage, replicas_before)
    unserved = [target for target in lasting if target not in served]
    _sit_out_absence(stage, load, served, unserved, return_at, are_available=not behind and service.crowd > 0)
    history, outcomes = load.collect()
    if led_live:
        history = load.omit_waits(history, [target for target in live if target not in led_live])
    return Round(
        victim=str(victim),
        history=history,
        messages=tuple(outcome for outcome in outcomes if outcome.target in targets),
        led_after={queue: led_after[queue] for queue in replicas_before},
        behind=behind,
        crowd=service.crowd,
        served_again=service.has_confirms,
        has_settled=service.has_settled,
        read_after=load.read_after,
    )


def _sit_out_absence(
    stage: Stage,
    load: QueueLoad,
    served: Sequence[Target],
    unserved: Sequence[Target],
    return_at: float,
    *,
    are_available: bool,
) -> None:
    """Let each backlog wait for ``ABSENCE`` seconds. The ``served`` queues have theirs, and the others get one now.

    The older backlogs must not age beyond ``return_at``. So the two periods overlap only if all queues
    ``are_available``, which means that a new backlog takes no time.
    """
    if not unserved:
        _await_consumers_return(stage, return_at)
        return

    def resume_served() -> None:
        if served:
            _await_consumers_return(stage, return_at)
        load.resume_consumers(served)

    overlaps = are_available and return_at - clock.now() >= BACKLOG_TAKES
    if not overlaps:
        resume_served()
    with contextlib.suppress(NoVerdict):  # the queue is then reported as untested, beside the failure
        load.leave_backlog(unserved)
    last_return_at = clock.now() + ABSENCE
    if overlaps:
        resume_served()
    _await_consumers_return(stage, last_return_at)


def _await_consumers_return(stage: Stage, return_at: float) -> None:
    with stage.timeline.waiting("the period without consumers"):
        await_match(clock.now, lambda now: now >= return_at, what="the consumers' return", within=seconds(ABSENCE + 10))


@dataclass(frozen=True, kw_only=True)
class _Service:
    """What the remaining brokers did for clients while the victim was down."""

    has_confirms: bool
    crowd: int
    has_settled: bool


def _observe_service(stage: Stage, load: QueueLoad, live: Sequence[Target]) -> _Service:
    """Watch the clients of the ``live`` queues, which have new leaders, before and after the health checks react."""
    led_at = clock.now()
    has_resumed = bool(live) and load.is_served(live, SERVED_WITHIN, deliveries=False)
    if has_resumed:
        stage.sharing.during_fault()
    has_settled = await_reaction(stage, led_at)

    _start_crowd(load.workload)
    has_confirms = has_resumed and load.is_served(live, SERVED_WITHIN, deliveries=False)
    crowd = _await_crowd(stage, load.workload)
    if has_confirms:
        # Only wait for the consumers. Their delay is judged from the history.
        load.is_served(live, DELIVERED_WITHIN, deliveries=True)
    return _Service(has_confirms=has_confirms, crowd=crowd, has_settled=has_settled)


def _leave_backlog(
    stage: Stage, load: QueueLoad, led: Sequence[Target], victim: Node, service: _Service
) -> Sequence[Target]:
    """Leave the backlog to which the victim returns in the queues that are ``led``. Return those that have got one."""
    if led and service.crowd == 0:
        # G5 reports the entry point. The queues still need a backlog, because an empty mirror counts as synchronised.
        survivor = stage.cluster.any_answering(excluded=(victim,))
        load.leave_backlog(led, host=survivor.address)
        return led
    if service.has_confirms:
        load.leave_backlog(led)
        return led
    return ()


def _choose_live_targets(stage: Stage, victim: Node, candidates: Sequence[Target]) -> list[Target]:
    """Return the targets that get traffic during the kill. If none of them is replicated, add a test queue.

    A stream does not count, because no consumer can hold its messages, and so none would be at risk.
    """
    # Dead-lettering is at-most-once while the receiving queue elects a leader: loading it then would fail by chance.
    suitable = [target for target in candidates if not target.forwards]
    if any(_is_replicated(target) and target.queue.type != "stream" for target in suitable):
        return suitable
    return [*suitable, declare_test_queue(stage, victim)]


def _start_load(stage: Stage, victim: Node, targets: Sequence[Target], live: Sequence[Target]) -> QueueLoad:
    """Leave a backlog in the short-lived targets, and start the traffic on the ``live`` ones."""
    all_targets = list(dict.fromkeys([*targets, *live]))
    stage.aim_ordinary_clients(victim)
    load = QueueLoad(stage, all_targets)
    load.leave_backlog([target for target in targets if target.is_short_lived])
    load.start(live, victim)
    load.workload.require_messages_at_risk()
    return load


def _read_queues_before_kill(victim: Node, targets: Sequence[Target]) -> dict[Queue, Replicas]:
    """Return the replicas of each queue. Call it before a companion starts its load.

    A queue's statistics take several round trips to every broker. These wait behind the companion's load on the same
    links, so that on a busy machine a request outlasts its timeout.
    """
    queues = dict.fromkeys(target.queue for target in targets)
    return {queue: _await_answer(victim, partial(_read_replicas, victim, queue)) for queue in queues}


def _require_leader(victim: Node, queues: Iterable[Queue]) -> None:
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


def _collect_replicated_dead_letter_queues(targets: Sequence[Target]) -> set[Queue]:
    queues: set[Queue] = set()
    for target in targets:
        queues.update(queue for queue in target.dead_letter_queues if len(queue.replicas.members) > 1)
    return queues


def _await_leaders(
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


def _start_crowd(workload: Workload) -> None:
    for number in range(CROWD):
        workload.idle(f"{CROWD_PREFIX}{number}")


def _await_crowd(stage: Stage, workload: Workload) -> int:
    """Return how many of the new clients are connected, once all are or the time is up."""
    with stage.timeline.waiting("new clients to be served"):
        return _poll(lambda: _count_connected(workload), lambda count: count == CROWD, CROWD_WITHIN)


def _count_connected(workload: Workload) -> int:
    roles = workload.status()["roles"]
    connected = [name for name, role in roles.items() if name.startswith(CROWD_PREFIX) and role["connected"]]
    return len(connected)
