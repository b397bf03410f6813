"""Applies a change to the deployed stack under load, one host at a time, then rolls it back.

As an operator would, the rollout stops at the first step that fails, and undoes the steps so far.

A *pass* is one direction: the rollout from the deployed files to the tested ones, or the rollback. Between its steps
the stack is in a *mixed state*, in which some hosts have the old files and others the new ones.
"""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import Event
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.rollout.applying import put_standby_first
from pytest_rmqha.rollout.comparison import StateComparison, compare_states
from pytest_rmqha.rollout.control import get_change, get_rollout
from pytest_rmqha.rollout.rollout_pass import Pass, roll_back, roll_out
from pytest_rmqha.rollout.state_differences import find_temporary
from pytest_rmqha.rollout.steps import BROKERS, RolloutStep, plan_steps
from pytest_rmqha.rollout.traffic import (
    Backlog,
    QueueChoice,
    assess_traffic,
    choose_filled,
    list_backlog_notes,
    read_queues,
    run_traffic,
)
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.state import State
from pytest_rmqha.workload.history import History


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


def roll_out_and_back(stage: Stage) -> RolloutAndRollback:
    """Roll the tested files out under load, roll them back, and compare each end state with a fresh boot."""
    rollout = get_rollout(stage)
    with run_traffic(stage, "the rollout", lambda kinds: QueueChoice(choose_filled(kinds))) as traffic:
        load = traffic.load
        steps = plan_steps(rollout.deployed.configuration, rollout.tested.configuration)
        forward = roll_out(stage, load, put_standby_first(stage, steps), rollout.tested)
        queues_after_rollout = read_queues(stage, traffic.filled, may_fail=forward.has_stopped_early)

        # The outage of a failed step lasts into its rollback.
        judges_outages = not forward.has_stopped_early
        back = roll_back(stage, load, _plan_rollback(stage, forward), rollout.deployed, judges_outages=judges_outages)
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
