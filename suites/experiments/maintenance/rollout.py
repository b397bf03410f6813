"""Apply a change to the deployed stack under load, one host at a time, then roll it back.

As an operator would, the rollout stops at the first step that leaves the stack unhealthy, and undoes the steps so far.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from experiments.maintenance.rolling_upgrade import await_quorum_without
from experiments.workloads.queue_load import FILLING, MAX_FILLED, QueueLoad, list_coverage, to_target
from experiments.workloads.user_queues import load_access, plan_load, user_queues, with_policies
from pytest_rmqha.backends.protocol import Release
from pytest_rmqha.objectives import LATEST
from pytest_rmqha.queues.plan import MESSAGE_BYTES, Target
from pytest_rmqha.queues.queue import Queue
from pytest_rmqha.rollout.backlog import get_lifetime, may_drop
from pytest_rmqha.rollout.state import State, StateComparison, compare_states, find_temporary
from pytest_rmqha.rollout.steps import BROKERS, DEFINITIONS, PROXIES, RolloutStep, plan_start, plan_steps
from pytest_rmqha.rollout.timers import time_health_checks, time_vrrp
from pytest_rmqha.testing import (
    NOT_TESTED,
    Balancer,
    Event,
    Fault,
    HarnessError,
    History,
    InvariantNotUpheld,
    Node,
    Note,
    ServiceState,
    Stage,
    clock,
    drained_and_stopped,
    experiment,
    haproxy_reloaded,
    keepalived_reloaded,
    proxy_stopped,
    seconds,
    together,
    watch_for,
)
from pytest_rmqha.topology import HAPROXY

MIN_HOLD, MAX_HOLD = 3.0, 120.0
SHORTEST = 2 * MIN_HOLD  # seconds for one step and its rollback
HEALTHY_WITHIN = {DEFINITIONS: seconds(30), PROXIES: seconds(10), BROKERS: seconds(60)}
MAY_DROP = "its TTL or length limit could drop messages during the rollout, so their loss was not judged"
IMPORTED_FIRST = "Definitions are imported first, so a plugin that they need must be enabled by an earlier change"


@dataclass(frozen=True)
class StepResult:
    """One step as it ran. ``timers`` are the seconds that its mixed state needed, and ``problem`` is why it failed."""

    step: RolloutStep
    window: tuple[float, float]
    timers: float
    problem: str

    @property
    def held(self) -> float:
        return min(self.timers, MAX_HOLD)


@dataclass(frozen=True)
class Pass:
    """The rollout or the rollback. ``state`` is the state at its end, or None if it stopped before."""

    outcomes: tuple[StepResult, ...]
    state: State | None

    def describe_stop(self, name: str) -> str:
        last = self.outcomes[-1]
        return last.problem and f"the {name} stopped at step {len(self.outcomes)}, “{last.step}”: {last.problem}"


@dataclass(frozen=True)
class Backlog:
    """The messages that a queue confirmed, and how many it must have confirmed for their survival to be evidence."""

    queue: Queue
    confirmed: int
    required: int

    @property
    def is_evidence(self) -> bool:
        return self.confirmed >= self.required


@dataclass(frozen=True)
class RolloutAndRollback:
    """``applied`` and ``restored`` compare the end of each pass with a fresh boot. They are None if it stopped before."""

    forward: Pass
    back: Pass
    history: History
    standard_streams: tuple[str, ...]
    events: tuple[Event, ...]
    notes: tuple[Note, ...]
    backlogs: tuple[Backlog, ...]
    applied: StateComparison | None
    restored: StateComparison | None


@experiment(seconds=150, under_load=True)
def roll_out_and_back(stage: Stage) -> RolloutAndRollback:
    rollout = stage.rollout
    old, new = rollout.deployed, rollout.tested
    with _load(stage) as (load, filled, queues, began):
        standard = tuple(map(load.workload.stream_of, load.workload.queues))
        steps = _put_standby_first(stage, plan_steps(old.configuration, new.configuration))
        forward = _run_pass(stage, load, steps, new)
        changed = _read_queues(stage, filled, may_fail=forward.state is None)

        # The phases are undone in reverse, so that the rollback passes through the states of the rollout.
        undo = plan_steps(new.configuration, old.configuration)
        if forward.state is None:
            undo = [step for done in reversed(forward.outcomes) for step in undo if step.member == done.step.member]
        else:
            undo = sorted(_put_standby_first(stage, undo), key=lambda step: -step.phase)
        back = _run_pass(stage, load, undo, old)
        if back.state is None and stage.stack.steady.problems():  # the queues cannot be read back
            stops = (run.describe_stop(name) for name, run in (("rollout", forward), ("rollback", back)))
            raise InvariantNotUpheld("; ".join(filter(None, stops)))

    boots = rollout.deployed_state, rollout.tested_state
    temporary = find_temporary(boots, clock.now() - rollout.booted_at, stage.stack.deleted_queues)
    expired = [one.queue for one in filled if one.queue not in changed and str(one.queue) in temporary]
    history, backlogs, exempt = assess_backlogs(load, filled, changed, expired, clock.now() - began)
    waiting, judged = ({gap.role for gap in one.gaps} for one in (load.workload.history, history))
    load.workload.leave_out_waits(*waiting - judged)  # a full queue's rejections are not an outage
    if dropping := load.list_streams(exempt):
        stage.expect_loss(*sorted(dropping), reason=MAY_DROP)
        load.workload.leave_out(dropping.__contains__)  # or the report would count expired messages as lost
    held = [target for target in filled if any(one.queue == target.queue and one.is_evidence for one in backlogs)]
    notes = list_coverage([queue for queue in queues if all(queue != one.queue for one in exempt)], held, "the rollout")
    notes += [Note(NOT_TESTED, MAY_DROP, (str(one.queue),)) for one in exempt]
    return RolloutAndRollback(
        forward=forward,
        back=back,
        history=history,
        standard_streams=standard,
        events=tuple(stage.timeline.events),
        notes=tuple(notes),
        backlogs=backlogs,
        applied=_compare(forward, rollout.deployed_state, rollout.tested_state, back.state, temporary),
        restored=_compare(back, rollout.tested_state, rollout.deployed_state, forward.state, temporary),
    )


@contextlib.contextmanager
def _load(stage: Stage) -> Iterator[tuple[QueueLoad, list[Target], Sequence[Queue], float]]:
    """Run the standard load, and fill a test queue and the user's replicated queues, which are read only at the end.

    Yield the load, the filled queues, all of the user's queues, and the time before the first message.
    """
    standard = [stage.quorum("quorum.load"), *([stage.mirrored("ha.load")] if stage.line.has_mirrors else [])]
    api = stage.cluster.any_answering().api
    names = (stage.replicated("ha.backlog"), *standard)
    backlog, *others = (to_target(api.queue(stage.cluster.vhost, name)) for name in names)
    with user_queues(stage) as found:
        filled = [backlog, *choose_filled(plan_load(stage, found.queues).kinds)]
        with load_access(stage, {queue for target in filled for queue in target.affected_queues}):
            load = QueueLoad(stage, [*filled, *others], standard)
            with load.workload.running():
                began = clock.now()
                load.fill(filled)
                yield load, filled, found.queues, began
                load.read_back([target.queue for target in filled])
            load.mark_unread()


def choose_filled(kinds: Sequence[Sequence[Target]]) -> list[Target]:
    """Return one of each kind of replicated queue that can keep a backlog through a rollout, the longest-lived first."""

    def rank(target: Target) -> tuple[float, float]:
        return -get_lifetime(target.queue), -target.queue.capacity(MESSAGE_BYTES)

    def can_keep(queue: Queue) -> bool:
        return (
            len(queue.replicas.members) > 1
            and queue.type != "stream"
            and queue.capacity(MESSAGE_BYTES) >= 1
            and not may_drop(queue, SHORTEST, FILLING)
        )

    best = sorted((min(kind, key=rank) for kind in kinds), key=rank)
    return [one for one in best if can_keep(one.queue)][:MAX_FILLED]


def assess_backlogs(
    load: QueueLoad, filled: Sequence[Target], changed: Sequence[Queue], expired: Collection[Queue], duration: float
) -> tuple[History, tuple[Backlog, ...], list[Target]]:
    """Return the history without what a queue's own limits explain, the backlogs to judge, and the exempt queues.

    ``changed`` are the filled queues under their new policies, and ``duration`` is the longest that a message has waited.
    """
    history, backlogs, exempt = load.workload.history, [], []
    streams = {one.queue: [s for s in history.streams if s.name in load.list_streams([one])] for one in filled}
    for target in filled:
        queue, names = target.queue, load.list_streams([target])
        versions = [queue, *(one for one in changed if one == queue)]
        offered = sum(s.attempted for one in filled if queue in one.affected_queues for s in streams[one.queue])
        if queue in expired or any(may_drop(one, duration, offered) for one in versions):
            exempt.append(target)
            continue
        # A full queue rightly rejects its publishers.
        if any(offered > one.capacity(MESSAGE_BYTES) for one in versions):
            history = history.without_waits_of(*names)
        # The slow publisher competes for the room in a short queue, so its messages count there.
        required = int(min(FILLING, max(1, queue.capacity(MESSAGE_BYTES) / 2)))
        counted = (s for s in streams[queue] if required < FILLING or s.name.startswith("backlog."))
        backlogs.append(Backlog(queue, sum(s.confirmed.count() for s in counted), required))
    return history.only(lambda name: name not in load.list_streams(exempt)), tuple(backlogs), exempt


def _read_queues(stage: Stage, targets: Sequence[Target], *, may_fail: bool) -> list[Queue]:
    keys = {(target.queue.vhost, target.queue.name) for target in targets}
    with contextlib.suppress(HarnessError) if may_fail else contextlib.nullcontext():
        return [*map(Queue.from_api, with_policies(stage.cluster, lambda one: (one["vhost"], one["name"]) in keys))]
    return []


def _compare(
    run: Pass, before: State, wanted: State, restored: State | None, temporary: set[str]
) -> StateComparison | None:
    if run.state is None:
        return None
    restarted = [one.step.member for one in run.outcomes if one.step.phase == BROKERS]
    return compare_states(before, wanted, run.state, restarted=restarted, temporary=temporary, restored=restored)


def _put_standby_first(stage: Stage, steps: Sequence[RolloutStep]) -> list[RolloutStep]:
    holder = stage.find_vip_holder()
    return sorted(steps, key=lambda step: (step.phase, step.member == holder))


def _run_pass(stage: Stage, load: QueueLoad, steps: Sequence[RolloutStep], release: Release) -> Pass:
    outcomes = []
    for step in steps:
        began, timers, problem = clock.now(), 0.0, ""
        if step.member and _get_member(stage, step).state() != ServiceState.RUNNING:
            step = plan_start(step, release.configuration)
        try:
            _apply(stage, step, release)
            timers = _time_reaction(stage, step)
            with stage.timeline.waiting(f"the timers after the step “{step}”"):
                watch_for(min(timers, MAX_HOLD), "the timers of the mixed state")
            stage.stack.steady.wait(within=HEALTHY_WITHIN[step.phase], error=InvariantNotUpheld, what="a healthy stack")
            load.workload.await_progress(within=seconds(30))
        except InvariantNotUpheld as error:
            problem = str(error.args[0])
        outcomes.append(StepResult(step, (began, clock.now()), timers, problem))
        if problem:
            return Pass(tuple(outcomes), None)
    return Pass(tuple(outcomes), stage.stack.read_state())


def _get_member(stage: Stage, step: RolloutStep) -> Balancer | Node:
    proxy = next((one for one in stage.entry_proxies if one.service == step.member), None)
    return proxy or stage.cluster.node(step.member)


def _apply(stage: Stage, step: RolloutStep, release: Release) -> None:
    rollout = stage.rollout
    if step.phase == DEFINITIONS:
        _import(stage, release)
        return
    member = _get_member(stage, step)
    stop = drained_and_stopped(stage.cluster, member) if isinstance(member, Node) else proxy_stopped(member)
    if member.state() != ServiceState.RUNNING:
        with stage.chaos.inject(_kept_down(stop, member)):
            rollout.prepare_start(step, release, is_installed=False)
        return
    if isinstance(member, Node) and member.answers():
        await_quorum_without(stage, member)
    rollout.install(step)
    if step.reloads and isinstance(member, Balancer):
        reloads = (haproxy_reloaded if program == HAPROXY else keepalived_reloaded for program in step.reloads)
        with stage.chaos.inject(together(*(reload(member) for reload in reloads))):
            return
    with stage.chaos.inject(stop):
        rollout.prepare_start(step, release)


def _kept_down(stop: Fault, member: Balancer | Node) -> Fault:
    """Keep a member that has exited from restarting while it gets its files, and heal by starting it."""
    is_stopped = False

    def keep_down() -> None:
        nonlocal is_stopped
        member.stop_service()
        is_stopped = True

    title = f"{member} started after it had exited"
    return replace(
        stop, title=title, inject=keep_down, in_effect=lambda: is_stopped and member.state() != ServiceState.RUNNING
    )


def _import(stage: Stage, release: Release) -> None:
    """Import as a fault, so that reports show it with its outage. The end state proves what it changed."""
    answers: list[str] = []
    fault = Fault(
        title="definitions imported",
        inject=lambda: answers.append(stage.rollout.import_definitions(release)),
        heal=lambda: None,
        in_effect=lambda: bool(answers),
        is_gone=lambda: True,
    )
    with stage.chaos.inject(fault):
        if answers[0]:
            raise InvariantNotUpheld(f"the running cluster did not import {answers[0]}. {IMPORTED_FIRST}")


def _time_reaction(stage: Stage, step: RolloutStep) -> float:
    both = stage.rollout.deployed.configuration, stage.rollout.tested.configuration
    timers = [MIN_HOLD, time_health_checks(*both)]
    if step.phase == PROXIES:
        timers.append(time_vrrp(*both))
    if step.phase == BROKERS and len(ticks := {node.tick_time() for node in stage.cluster.nodes}) > 1:
        timers.append(LATEST * min(ticks))  # a peer with a longer tick time may seem silent by then
    return max(timers)
