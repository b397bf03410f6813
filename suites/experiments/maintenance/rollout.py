"""Applies a change to the deployed stack under load, one host at a time, then rolls it back.

As an operator would, the rollout stops at the first step that leaves the stack unhealthy, and undoes the steps so far.

A *pass* is one direction: the rollout from the deployed files to the tested ones, or the rollback. Between its steps
the stack is in a *mixed state*, in which some hosts have the old files and others the new ones.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from experiments.maintenance.rolling_upgrade import await_quorum_without
from experiments.maintenance.traffic import (
    Backlog,
    QueueChoice,
    assess_traffic,
    choose_filled,
    list_backlog_notes,
    read_queues,
    run_traffic,
)
from experiments.workloads.queue_load import QueueLoad
from pytest_rmqha.backends.protocol import Release, get_change, get_rollout
from pytest_rmqha.model.objectives import LATEST
from pytest_rmqha.model.topology import HAPROXY
from pytest_rmqha.rollout.state import State, StateComparison, compare_states, find_temporary, read_state
from pytest_rmqha.rollout.steps import BROKERS, DEFINITIONS, PROXIES, RolloutStep, plan_start, plan_steps
from pytest_rmqha.rollout.timers import time_health_checks, time_vrrp
from pytest_rmqha.testing import (
    Balancer,
    Event,
    Fault,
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

# The seconds for which the mixed state after a step is held, so that its timers can fire.
MIN_HOLD = 3.0
MAX_HOLD = 120.0
HEALTHY_WITHIN = {DEFINITIONS: seconds(30), PROXIES: seconds(10), BROKERS: seconds(60)}
IMPORTED_FIRST = "Definitions are imported first, so a plugin that they need must be enabled by an earlier change"


@dataclass(frozen=True)
class StepResult:
    """The observations of one step."""

    step: RolloutStep
    window: tuple[float, float]  # when it began and ended
    timers: float  # seconds that the slowest timer needs to react to the mix of old and new files
    problem: str = ""  # why it failed; empty if it did not

    @property
    def held(self) -> float:
        """The seconds for which the state after the step was observed."""
        return min(self.timers, MAX_HOLD)


@dataclass(frozen=True)
class Pass:
    """The rollout or the rollback. ``state`` is the state at its end, or None if it stopped before."""

    results: tuple[StepResult, ...]
    state: State | None

    @property
    def has_stopped_early(self) -> bool:
        return self.state is None

    def describe_stop(self, name: str) -> str:
        """Describe the step at which the pass stopped, or return "" if it was completed."""
        last = self.results[-1]
        if not last.problem:
            return ""
        return f"the {name} stopped at step {len(self.results)}, “{last.step}”: {last.problem}"


@dataclass(frozen=True)
class RolloutAndRollback:
    """Observations of both passes.

    ``applied`` and ``restored`` compare the end of each pass with a fresh boot. They are None if it stopped before.
    """

    forward: Pass
    back: Pass
    history: History
    standard_streams: tuple[str, ...]
    events: tuple[Event, ...]
    notes: tuple[Note, ...]
    backlogs: tuple[Backlog, ...]
    applied: StateComparison | None
    restored: StateComparison | None


def _kept_down(stop: Fault, member: Balancer | Node) -> Fault:
    """Keep a member that has exited from restarting while it gets its files, and heal by starting it."""
    is_stopped = False

    def keep_down() -> None:
        nonlocal is_stopped
        member.stop_service()
        is_stopped = True

    def is_down() -> bool:
        return is_stopped and member.state() != ServiceState.RUNNING

    title = f"{member} started after it had exited"
    return replace(stop, title=title, inject=keep_down, in_effect=is_down)


@experiment(
    seconds=150,
    faults=[drained_and_stopped, proxy_stopped, _kept_down, haproxy_reloaded, keepalived_reloaded, together],
    under_load=True,
)
def roll_out_and_back(stage: Stage) -> RolloutAndRollback:
    """Roll the tested files out under load, roll them back, and compare each end state with a fresh boot."""
    rollout = get_rollout(stage)
    with run_traffic(stage, "the rollout", lambda kinds: QueueChoice(choose_filled(kinds))) as traffic:
        load = traffic.load
        steps = plan_steps(rollout.deployed.configuration, rollout.tested.configuration)
        forward = _run_pass(stage, load, put_standby_first(stage, steps), rollout.tested)
        queues_after_rollout = read_queues(stage, traffic.filled, may_fail=forward.has_stopped_early)

        back = _run_pass(stage, load, _plan_rollback(stage, forward), rollout.deployed)
        if back.has_stopped_early and stage.stack.steady.problems():  # the queues cannot be read back
            stops = [forward.describe_stop("rollout"), back.describe_stop("rollback")]
            raise InvariantNotUpheld("; ".join(stop for stop in stops if stop))

    temporary = _find_temporary_objects(stage)
    assessment = assess_traffic(stage, traffic, queues_after_rollout, temporary)

    return RolloutAndRollback(
        forward=forward,
        back=back,
        history=assessment.history,
        standard_streams=traffic.standard_streams,
        events=tuple(stage.timeline.events),
        notes=list_backlog_notes(traffic, assessment),
        backlogs=assessment.backlogs,
        applied=_compare(
            forward, before=rollout.deployed_state, wanted=rollout.tested_state, opposite=back, temporary=temporary
        ),
        restored=_compare(
            back, before=rollout.tested_state, wanted=rollout.deployed_state, opposite=forward, temporary=temporary
        ),
    )


def _find_temporary_objects(stage: Stage) -> set[str]:
    """Return the objects whose absence is not the rollout's fault, such as a queue whose ``x-expires`` has passed."""
    rollout = get_rollout(stage)
    boot_states = (rollout.deployed_state, rollout.tested_state)
    uptime = clock.now() - rollout.booted_at
    return find_temporary(boot_states, uptime, stage.stack.deleted_queues)


def _plan_rollback(stage: Stage, forward: Pass) -> list[RolloutStep]:
    """Return the steps that undo the rollout in reverse, so that the rollback passes through the same states."""
    steps = plan_steps(get_change(stage).tested.configuration, get_change(stage).deployed.configuration)
    if not forward.has_stopped_early:
        # The sort is stable, so the VIP's holder still comes last within its phase.
        return sorted(put_standby_first(stage, steps), key=lambda step: step.phase, reverse=True)

    # Only the members that the rollout has reached are rolled back.
    needed = []
    for result in reversed(forward.results):
        needed += [step for step in steps if step.member == result.step.member]
    return needed


def _compare(run: Pass, *, before: State, wanted: State, opposite: Pass, temporary: set[str]) -> StateComparison | None:
    """Compare the state at the end of a pass with the ``wanted`` one. Return None if the pass stopped before."""
    if run.state is None:
        return None
    restarted = [result.step.member for result in run.results if result.step.phase == BROKERS]
    return compare_states(before, wanted, run.state, restarted=restarted, temporary=temporary, restored=opposite.state)


def put_standby_first(stage: Stage, steps: Sequence[RolloutStep]) -> list[RolloutStep]:
    """Sort the steps by phase. Within its phase, the VIP's holder comes last."""
    holder = stage.find_vip_holder()
    return sorted(steps, key=lambda step: (step.phase, step.member == holder))


def _run_pass(stage: Stage, load: QueueLoad, steps: Sequence[RolloutStep], release: Release) -> Pass:
    """Apply the steps in turn, and stop at the first that leaves the stack unhealthy."""
    results = []
    for step in steps:
        result = run_step(stage, load, step, release)
        results.append(result)
        if result.problem:
            return Pass(tuple(results), state=None)
    return Pass(tuple(results), state=read_state(stage.stack.cluster, stage.balancers))


def run_step(stage: Stage, load: QueueLoad, step: RolloutStep, release: Release) -> StepResult:
    """Apply a step, hold the mixed state until its timers have fired, and check that the stack still works."""
    began = clock.now()
    if step.member and _get_member(stage, step).state() != ServiceState.RUNNING:
        step = plan_start(step, release.configuration)  # a member that has exited cannot be reloaded

    timers = 0.0  # nothing is held if the step cannot be applied
    try:
        _apply(stage, step, release)
        timers = _time_reaction(stage, step)
        with stage.timeline.waiting(f"the timers after the step “{step}”"):
            watch_for(min(timers, MAX_HOLD), "the timers of the mixed state")
        stage.stack.steady.wait(within=HEALTHY_WITHIN[step.phase], error=InvariantNotUpheld, what="a healthy stack")
        load.workload.await_progress(within=seconds(30))
    except InvariantNotUpheld as error:
        return StepResult(step=step, window=(began, clock.now()), timers=timers, problem=str(error.args[0]))
    return StepResult(step=step, window=(began, clock.now()), timers=timers)


def _get_member(stage: Stage, step: RolloutStep) -> Balancer | Node:
    for proxy in stage.entry_proxies:
        if proxy.service == step.member:
            return proxy
    return stage.cluster.node(step.member)


def _apply(stage: Stage, step: RolloutStep, release: Release) -> None:
    """Apply one step: import the definitions, or give a member its files and then reload or restart it."""
    rollout = get_change(stage)
    if step.phase == DEFINITIONS:
        _import_definitions(stage, release)
        return

    # A restart is a fault: its injection stops the member, and its heal starts it with the new files.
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
        _reload(stage, member, step.reloads)
    else:
        with stage.chaos.inject(stop):
            rollout.prepare_start(step, release)


def _reload(stage: Stage, balancer: Balancer, programs: Sequence[str]) -> None:
    """Reload HAProxy, keepalived or both."""
    faults = []
    for program in programs:
        if program == HAPROXY:
            faults.append(haproxy_reloaded(balancer))
        else:
            faults.append(keepalived_reloaded(balancer))
    with stage.chaos.inject(together(*faults)):
        pass  # a reload is complete once it is in effect


def _import_definitions(stage: Stage, release: Release) -> None:
    """Import as a fault, so that reports show it with its outage. The end state proves what it changed."""
    refused: str | None = None  # what the cluster did not import; None until it has answered

    def inject() -> None:
        nonlocal refused
        refused = get_change(stage).import_definitions(release)

    fault = Fault(
        title="definitions imported",
        inject=inject,
        heal=lambda: None,
        in_effect=lambda: refused is not None,
        is_gone=lambda: True,
    )
    with stage.chaos.inject(fault):
        if refused:
            raise InvariantNotUpheld(f"the running cluster did not import {refused}. {IMPORTED_FIRST}")


def _time_reaction(stage: Stage, step: RolloutStep) -> float:
    """Return the seconds that the slowest timer needs to react to the mixed state after this step."""
    deployed = get_change(stage).deployed.configuration
    tested = get_change(stage).tested.configuration
    timers = [MIN_HOLD, time_health_checks(deployed, tested)]
    if step.phase == PROXIES:
        timers.append(time_vrrp(deployed, tested))
    if step.phase == BROKERS:
        tick_times = {node.tick_time() for node in stage.cluster.nodes}
        if len(tick_times) > 1:
            # The broker with the shortest net_ticktime may take a peer that ticks less often for dead.
            latest_detection = LATEST * min(tick_times)
            timers.append(latest_detection)
    return max(timers)
