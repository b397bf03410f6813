"""Apply a change to the deployed stack under load, one host at a time, then roll it back.

As an operator would, the rollout stops at the first step that leaves the stack unhealthy, and undoes the steps so far.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from experiments.maintenance.rolling_upgrade import await_quorum_without
from experiments.probes.entry_point import find_holder
from experiments.probes.polling import watch_for
from experiments.workloads.queue_load import QueueLoad, choose_lasting, keeps_all, list_coverage, to_target
from experiments.workloads.user_queues import load_access, user_queues, with_policies
from pytest_rmqha import clock
from pytest_rmqha.checkers.notes import NOT_TESTED, Note
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.combine import together
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.maintenance import drained_and_stopped, proxy_stopped
from pytest_rmqha.faults.vip import haproxy_reloaded, keepalived_reloaded
from pytest_rmqha.lease import Stage
from pytest_rmqha.objectives import LATEST
from pytest_rmqha.queues.plan import Target
from pytest_rmqha.queues.queue import Queue
from pytest_rmqha.rollout.state import Difference, find_unapplied
from pytest_rmqha.rollout.steps import BROKERS, DEFINITIONS, PROXIES, Step, plan_steps
from pytest_rmqha.rollout.timers import time_health_checks, time_vrrp
from pytest_rmqha.timeline import Event
from pytest_rmqha.topology import HAPROXY
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History

MIN_HOLD, MAX_HOLD = 3.0, 120.0
HEALTHY_WITHIN = {DEFINITIONS: seconds(30), PROXIES: seconds(10), BROKERS: seconds(60)}
IMPORTED_FIRST = "Definitions are imported first, so a plugin that they need must be enabled by an earlier change"


@dataclass(frozen=True)
class Outcome:
    """One step as it ran. ``timers`` are the seconds that its mixed state needed, and ``problem`` is why it failed."""

    step: Step
    window: tuple[float, float]
    timers: float
    problem: str

    @property
    def held(self) -> float:
        return min(self.timers, MAX_HOLD)


@dataclass(frozen=True)
class Pass:
    """The rollout or the rollback. ``unapplied`` is None if it did not reach its end."""

    outcomes: tuple[Outcome, ...]
    unapplied: Sequence[Difference] | None

    def describe_stop(self, name: str) -> str:
        last = self.outcomes[-1]
        return last.problem and f"the {name} stopped at step {len(self.outcomes)}, “{last.step}”: {last.problem}"


@dataclass(frozen=True)
class RolloutAndRollback:
    forward: Pass
    back: Pass
    history: History
    standard_streams: tuple[str, ...]
    events: tuple[Event, ...]
    notes: tuple[Note, ...]


@experiment(seconds=150, under_load=True)
def the_change_is_rolled_out_and_back(stage: Stage) -> RolloutAndRollback:
    rollout = stage.rollout
    old, new = rollout.deployed, rollout.tested
    with _load(stage) as (load, notes):
        standard = tuple(map(load.workload.stream_of, load.workload.queues))
        steps = _put_standby_first(stage, plan_steps(old.configuration, new.configuration))
        forward = _run_pass(stage, load, steps, new, rollout.deployed_state, rollout.tested_state)
        limited = _find_limited(stage, load.targets) if forward.unapplied is not None else []

        # The phases are undone in reverse, so that the rollback passes through the states of the rollout.
        undo = plan_steps(new.configuration, old.configuration)
        if forward.unapplied is None:
            undo = [step for done in reversed(forward.outcomes) for step in undo if step.member == done.step.member]
        else:
            undo = sorted(_put_standby_first(stage, undo), key=lambda step: -step.phase)
        back = _run_pass(stage, load, undo, old, rollout.tested_state, rollout.deployed_state)
        if back.unapplied is None and stage.stack.steady.problems():  # the queues cannot be read back
            stops = (run.describe_stop(name) for name, run in (("rollout", forward), ("rollback", back)))
            raise InvariantNotUpheld("; ".join(filter(None, stops)))

    if limited:
        reason = "the change limits its messages, so their loss during the rollout was not judged"
        notes.append(Note(NOT_TESTED, reason, tuple(str(one.queue) for one in limited)))
    history = load.workload.history.only(lambda name: name not in load.list_streams(limited))
    return RolloutAndRollback(forward, back, history, standard, tuple(stage.timeline.events), tuple(notes))


@contextlib.contextmanager
def _load(stage: Stage) -> Iterator[tuple[QueueLoad, list[Note]]]:
    """Run the standard load, and fill a test queue and the user's replicated queues, which are read only at the end."""
    standard = [stage.quorum("quorum.load"), *([stage.mirrored("ha.load")] if stage.line.has_mirrors else [])]
    api = stage.cluster.any_answering().api
    names = (stage.replicated("ha.backlog"), *standard)
    backlog, *others = (to_target(api.queue(stage.cluster.vhost, name)) for name in names)
    with user_queues(stage) as found:
        filled = [backlog, *choose_lasting(stage, found.queues)]
        with load_access(stage, {queue for target in filled for queue in target.affected_queues}):
            load = QueueLoad(stage, [*filled, *others], standard)
            with load.workload.running():
                load.fill(filled)
                yield load, list_coverage(found.queues, filled, "the rollout")
                load.read_back([target.queue for target in filled])
            load.mark_unread()


def _find_limited(stage: Stage, targets: Sequence[Target]) -> list[Target]:
    """Return the filled queues that may drop waiting messages under their new policies."""
    keys = {(target.queue.vhost, target.queue.name) for target in targets}
    queues = map(Queue.from_api, with_policies(stage.cluster, lambda one: (one["vhost"], one["name"]) in keys))
    limited = [queue for queue in queues if not keeps_all(queue)]
    return [target for target in targets if target.queue in limited]


def _put_standby_first(stage: Stage, steps: Sequence[Step]) -> list[Step]:
    holder = find_holder(stage)
    return sorted(steps, key=lambda step: (step.phase, step.member == holder))


def _run_pass(stage: Stage, load: QueueLoad, steps: Sequence[Step], release, before, wanted) -> Pass:
    outcomes = []
    for step in steps:
        began, timers, problem = clock.now(), 0.0, ""
        try:
            _apply(stage, step, release)
            timers = _time_reaction(stage, step)
            with stage.timeline.waiting(f"the timers after the step “{step}”"):
                watch_for(min(timers, MAX_HOLD), "the timers of the mixed state")
            stage.stack.steady.wait(within=HEALTHY_WITHIN[step.phase], error=InvariantNotUpheld, what="a healthy stack")
            load.workload.await_progress(within=seconds(30))
        except InvariantNotUpheld as error:
            problem = str(error.args[0])
        outcomes.append(Outcome(step, (began, clock.now()), timers, problem))
        if problem:
            return Pass(tuple(outcomes), None)
    return Pass(tuple(outcomes), find_unapplied(before, wanted, stage.stack.read_state()))


def _apply(stage: Stage, step: Step, release) -> None:
    rollout = stage.rollout
    if step.phase == DEFINITIONS:
        _import(stage, release)
        return
    proxy = next((one for one in stage.entry_proxies if one.service == step.member), None)
    node = None if proxy else stage.cluster.node(step.member)
    if node and node.answers():
        await_quorum_without(stage, node)
    if (proxy or node).state() == "running":
        rollout.install(step)
    if step.reloads:
        reloads = (haproxy_reloaded if program == HAPROXY else keepalived_reloaded for program in step.reloads)
        with stage.chaos.inject(together(*(reload(proxy) for reload in reloads))):
            return
    with stage.chaos.inject(proxy_stopped(proxy) if proxy else drained_and_stopped(stage.cluster, node)):
        rollout.prepare_start(step, release)


def _import(stage: Stage, release) -> None:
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


def _time_reaction(stage: Stage, step: Step) -> float:
    both = stage.rollout.deployed.configuration, stage.rollout.tested.configuration
    timers = [MIN_HOLD, time_health_checks(*both)]
    if step.phase == PROXIES:
        timers.append(time_vrrp(*both))
    if step.phase == BROKERS and len(ticks := {node.tick_time() for node in stage.cluster.nodes}) > 1:
        timers.append(LATEST * min(ticks))  # a peer with a longer tick time may seem silent by then
    return max(timers)
