"""Kill the leader of one user queue of each kind under load, then leave the queues without consumers.

Quorum queue leaders are first moved to one broker. Classic queues and streams are not moved, so each other broker that leads one
is killed in a separate round. The broker returns to a backlog, which exposes mirrors that do not synchronise.
The brokers that run shovels are killed last, in rounds of their own.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TypeVar

from experiments.baseline.shovels import fail_over_shovels, follow_shovels
from experiments.probes.backup_servers import sole_active_broker
from experiments.workloads.queue_load import Messages, QueueLoad
from experiments.workloads.user_queues import load_access, plan_load, restore_deleted, user_queues
from pytest_rmqha.queues.plan import ABSENCE, Inventory, Plan, Target, make_plan
from pytest_rmqha.queues.queue import Queue
from pytest_rmqha.testing import (
    NOT_TESTED,
    Budget,
    BudgetSpent,
    HarnessError,
    History,
    Node,
    Note,
    NoVerdict,
    Replicas,
    Stage,
    Symptom,
    ToolFailed,
    Verdict,
    Workload,
    await_match,
    clock,
    experiment,
    format_list,
    killed,
    seconds,
    with_grace,
)

T = TypeVar("T")
Kind = Sequence[Target]
CROWD = 24
LED_WITHIN = seconds(15)
SERVED_WITHIN = seconds(15)
DELIVERED_WITHIN = seconds(25)
CROWD_WITHIN = seconds(15)
SYNCED_WITHIN = seconds(30)
TAKE_LEADERSHIP = (
    "{{ok, Q}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<{}>>, queue, <<{}>>)), "
    "rabbit_quorum_queue:transfer_leadership(Q, node())."
)


@dataclass(frozen=True)
class Round:
    """Observations of the kill of one broker."""

    victim: str
    history: History  # of the live traffic
    messages: tuple[Messages, ...]
    led_after: Mapping[Queue, float | None]  # seconds until another node led the queue; None if none did
    behind: Mapping[Queue, str]  # queues whose replicas did not catch up, with the reason
    crowd: int  # new connections that were served while the broker was down
    served_again: bool  # whether every publisher received confirms meanwhile

    @property
    def leaderless(self) -> list[Queue]:
        return [queue for queue, after in self.led_after.items() if after is None]


@dataclass(frozen=True)
class LeaderKills:
    """Observations of all rounds."""

    plan: Plan
    rounds: tuple[Round, ...]
    skipped: tuple[str, ...]  # queues that should have been tested, directly or through a similar one, but were not
    notes: tuple[Note, ...]
    shovel_verdicts: tuple[Verdict, ...] = ()


@experiment(seconds=28, symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.SESSIONS, Symptom.SYNCHRONISED], under_load=True)
def kill_leaders_of_user_queues(stage: Stage) -> LeaderKills:
    with user_queues(stage) as found:
        plan = plan_load(stage, found.queues)
        shovels = follow_shovels(stage, plan.inventory)
        pending: list[Kind] = [*plan.kinds]
        rounds: list[Round] = []
        serving = sole_active_broker(stage)  # backup servers take clients only if this broker is killed
        for _ in range(len(stage.cluster.nodes) + 1):
            victim, targets = choose_victim(stage, pending, None if rounds else serving)
            with load_access(stage, {queue for target in targets for queue in target.affected_queues}):
                rounds.append(_run_round(stage, victim, targets))
            pending = [kind for kind in pending if not any(target in kind for target in targets)]
            if not pending or rounds[-1].leaderless or rounds[-1].behind:
                break
            stage.stack.steady.wait(within=seconds(60), error=NoVerdict, what="a healthy stack before the next kill")
        fail_over_shovels(stage, shovels, may_kill=not (rounds[-1].leaderless or rounds[-1].behind))
    messages = [one for round_ in rounds for one in round_.messages]
    moved = [one.target for one in messages if one.backlog and one.backlog.late.count()]
    skipped = (str(target.queue) for kind in (*pending, plan.excess) for target in kind)
    unread = (Note(NOT_TESTED, "the broker did not report its settings", (name,)) for name in found.unread)
    coverage = plan.coverage([one.target for one in messages], moved, shovels.names)
    notes = (*found.notes, *unread, *coverage, *shovels.notes)
    return LeaderKills(
        plan=plan,
        rounds=tuple(rounds),
        skipped=(*found.unread, *skipped),
        notes=notes,
        shovel_verdicts=tuple(shovels.verdicts),
    )


def choose_victim(stage: Stage, kinds: Sequence[Kind], victim: Node | None) -> tuple[Node, list[Target]]:
    """Return the broker to kill, and a queue of each kind that it leads."""
    restore_deleted(stage)
    replicas = {queue: queue.replicas for queue in map(Queue.from_api, stage.cluster.any_answering().api.queues())}

    def candidates(node: Node) -> list[Target]:
        chosen = []
        for kind in kinds:
            hosted = [one for one in kind if one.queue in replicas and node.name in replicas[one.queue].members]
            usable = [one for one in hosted if one.queue.type == "quorum" or replicas[one.queue].leader == node.name]
            usable.sort(key=lambda one: (not one.route.exchange, replicas[one.queue].leader != node.name))
            chosen += usable[:1]
        return chosen

    victim = victim or max(reversed(stage.cluster.nodes), key=lambda node: len(candidates(node)))
    targets = candidates(victim)
    for queue in {queue for one in targets for queue in one.affected_queues if queue.setting("expires")}:
        with contextlib.suppress(ToolFailed):
            victim.api.counts(queue.vhost, queue.name)  # restarts the timer, which has run since the import

    def move_leaders() -> list[Queue]:
        elsewhere = [one.queue for one in targets if _replicas(victim, one.queue).leader != victim.name]
        for queue in elsewhere:
            names = (",".join(map(str, name.encode())) for name in (queue.vhost, queue.name))
            with contextlib.suppress(ToolFailed):
                victim.evaluate(TAKE_LEADERSHIP.format(*names))
        return elsewhere

    elsewhere = _poll(move_leaders, lambda queues: not queues, seconds(20))
    return victim, [target for target in targets if target.queue not in elsewhere]


def _run_round(stage: Stage, victim: Node, targets: Sequence[Target]) -> Round:
    lasting = [target for target in targets if not target.is_short_lived]
    # Dead-lettering is at-most-once while the receiving queue elects a leader: loading it then would fail by chance.
    live = [target for target in lasting if not target.forwards] or [declare_test_queue(stage, victim)]
    load = QueueLoad(stage, [*dict.fromkeys((*targets, *live))])
    load.leave_backlog([target for target in targets if target.is_short_lived])
    load.start(live, victim)
    before = {target.queue: _replicas(victim, target.queue) for target in (*lasting, *live)}
    if elsewhere := [queue for queue, replicas in before.items() if replicas.leader != victim.name]:
        raise NoVerdict(f"{victim} was not killed, because it no longer leads {format_list(elsewhere)}")

    with stage.chaos.inject(killed(stage.cluster, victim)):
        receiving = {q for one in lasting for q in one.dead_letter_queues if len(q.replicas.members) > 1}
        led = _await_leaders(stage, [*{*before, *receiving}], victim)
        available = [target for target in (*lasting, *live) if led[target.queue] is not None]
        for number in range(CROWD):
            load.workload.idle(f"crowd.{number}")
        served_again = all(one in available for one in live) and load.is_served(live, SERVED_WITHIN, deliveries=False)
        with stage.timeline.waiting("new clients to be served"):
            crowd = _poll(lambda: _count_connected(load.workload), lambda n: n == CROWD, CROWD_WITHIN)
        if served_again:
            load.is_served(live, DELIVERED_WITHIN, deliveries=True)  # the history records how long it took
        load.stop()
        if served_again:
            load.leave_backlog([target for target in lasting if target in available])
        due = clock.now() + ABSENCE
    with stage.timeline.waiting("replicas to catch up"):
        behind = _poll(lambda: _find_lagging(stage, before), lambda left: not left, SYNCED_WITHIN)
    with stage.timeline.waiting("the period without consumers"):
        await_match(clock.now, lambda now: now >= due, what="the consumers' return", within=seconds(ABSENCE + 10))
    history, messages = load.collect()
    return Round(
        victim=str(victim),
        history=history,
        messages=tuple(one for one in messages if one.target in targets),
        led_after={queue: led[queue] for queue in before},
        behind=behind,
        crowd=crowd,
        served_again=served_again,
    )


def declare_test_queue(stage: Stage, home: Node) -> Target:
    """Declare a queue, so that brokers and balancers are under load even if no user queue can be loaded."""
    declare = stage.quorum if len(stage.cluster.nodes) > 2 else stage.replicated  # one of two is no majority
    name = declare(f"quorum.load.{len(stage.workloads)}", home=home)
    return make_plan(Inventory([Queue.from_api(home.api.queue(stage.cluster.vhost, name))])).targets[0]


def _replicas(via: Node, queue: Queue) -> Replicas:
    return Replicas.of(via.api.queue(queue.vhost, queue.name))


def _await_leaders(stage: Stage, queues: Sequence[Queue], victim: Node) -> Mapping[Queue, float | None]:
    injected_at = max(e.at for e in stage.events if e.kind == "fault.injected")
    led: dict[Queue, float] = {}

    def ask() -> dict[Queue, float]:
        via = stage.cluster.any_answering(excluded=(victim,))
        alive = via.running_peers() - {victim.name}
        for queue in (queue for queue in queues if queue not in led):
            with contextlib.suppress(KeyError):  # unavailable or deleted; continue with the other queues
                seen = _replicas(via, queue)
                if seen.leader in alive and seen.state in ("running", "idle", "flow"):
                    led[queue] = clock.now() - injected_at
        return led

    with stage.timeline.waiting("new queue leaders"):
        _poll(ask, lambda found: len(found) == len(queues), with_grace(LED_WITHIN), otherwise=led)
    return {queue: led.get(queue) for queue in queues}


def _find_lagging(stage: Stage, before: Mapping[Queue, Replicas]) -> dict[Queue, str]:
    found, via = {}, stage.cluster.any_answering()
    for queue, had in before.items():
        try:
            seen = _replicas(via, queue)
        except KeyError:
            found[queue] = "was deleted or unavailable"
            continue
        if late := seen.members - seen.in_sync:
            found[queue] = f"was not synchronised on {', '.join(sorted(late))}"
        elif len(seen.in_sync) < len(had.in_sync):
            found[queue] = f"had {len(seen.in_sync)} of its {len(had.in_sync)} replicas"
    return found


def _count_connected(workload: Workload) -> int:
    roles = workload.status()["roles"]
    return sum(bool(role["connected"]) for name, role in roles.items() if name.startswith("crowd."))


def _poll(ask: Callable[[], T], matches: Callable[[T], bool], within: Budget, otherwise: T | None = None) -> T:
    """Return the first matching answer or, on a timeout, the last one. The scenario judges it."""
    try:
        return await_match(
            ask, matches, what="the expected queue or client state", within=within, ignore=(HarnessError, KeyError)
        )
    except BudgetSpent:
        return ask() if otherwise is None else otherwise
