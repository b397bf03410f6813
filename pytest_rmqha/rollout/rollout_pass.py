"""Applies the steps of a rollout or a rollback in turn, and judges each as soon as it has ended."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial

from pytest_rmqha.base import clock
from pytest_rmqha.base.text.location import Diagnosis
from pytest_rmqha.base.timeline import Event
from pytest_rmqha.deployment.release import Release
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.rollout.applying import StepResult, run_step
from pytest_rmqha.rollout.step_checks import check_service, choose_situation, find_worst
from pytest_rmqha.rollout.steps import RolloutStep
from pytest_rmqha.scenarios.checks import blame, check
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.queue_load import QueueLoad
from pytest_rmqha.stack.state import State, read_state
from pytest_rmqha.workload.history import History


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


def roll_out(stage: Stage, load: QueueLoad, steps: Sequence[RolloutStep], release: Release) -> Pass:
    """Stop at the first step that leaves the stack unhealthy, or fails a check in a way that is not yet accepted."""
    results: list[StepResult] = []
    for step in steps:
        result, verdicts = _run_and_check(stage, load, step, release)
        if stage.lease.report_early(verdicts) and not result.problem:
            result = replace(result, problem=find_worst(verdicts).reason.removeprefix(_name_step(step)))
        results.append(result)
        if result.problem:
            return _stop(stage, results, "rollout")
    return _complete(stage, results)


def roll_back(
    stage: Stage, load: QueueLoad, steps: Sequence[RolloutStep], release: Release, *, judges_outages: bool
) -> Pass:
    """Stop only at a step that leaves the stack unhealthy, because an operator has to get back despite an outage."""
    results: list[StepResult] = []
    for step in steps:
        if judges_outages:
            result, verdicts = _run_and_check(stage, load, step, release)
            stage.lease.report_early(
                [replace(verdict, reason=f"in the rollback, {verdict.reason}") for verdict in verdicts]
            )
        else:
            result = run_step(stage, load, step, release)
        results.append(result)
        if result.problem:
            return _stop(stage, results, "rollback")
    return _complete(stage, results)


def _run_and_check(
    stage: Stage, load: QueueLoad, step: RolloutStep, release: Release
) -> tuple[StepResult, list[Verdict]]:
    check_so_far = partial(_check_so_far, stage, load, step, clock.now())
    stage.lease.check_interrupted = check_so_far
    result = run_step(stage, load, step, release)
    verdicts = check_so_far(load.workload.read_history())
    stage.lease.check_interrupted = None
    return result, verdicts


def _check_so_far(stage: Stage, load: QueueLoad, step: RolloutStep, began: float, history: History) -> list[Verdict]:
    """Check a step by the standard clients. Only the end shows whether a user's queue was full, and so might reject."""
    workload = load.workload
    standard_streams = {workload.stream_of(queue) for queue in workload.queues}
    standard_history = history.only(lambda name: name in standard_streams)
    _, measured_until = history.window
    result = StepResult(step=step, window=(began, measured_until), timers=0.0)
    return check_step(standard_history, tuple(stage.timeline.events), result, Budgets(objectives=stage.objectives))


def _stop(stage: Stage, results: Sequence[StepResult], name: str) -> Pass:
    stopped = Pass(tuple(results), state=None)
    stage.lease.report_early([check_healthy(stopped, name)])
    return stopped


def _complete(stage: Stage, results: Sequence[StepResult]) -> Pass:
    return Pass(tuple(results), state=read_state(stage.stack.cluster, stage.balancers))


def check_healthy(run: Pass, name: str) -> Verdict:
    """Check that no step stopped the pass. ``name`` is "rollout" or "rollback"."""
    failure = run.describe_stop(name)
    steps = format_count(len(run.results), "step")
    reason = failure or f"the stack was healthy after each step of the {name} ({steps})"
    diagnosis = Diagnosis(run.results[-1].step.locations)
    return check("every_step_leaves_the_stack_healthy", not failure, reason, diagnosis, timed=True)


def check_step(history: History, events: Sequence[Event], result: StepResult, budget: Budgets) -> list[Verdict]:
    """Check the outages and, if there is a VIP, its holders during one step."""
    verdicts = check_service(history, events, result.window, budget, choose_situation(result.step))

    diagnosis = Diagnosis(result.step.locations)
    verdicts = [replace(verdict, reason=_name_step(result.step) + verdict.reason) for verdict in verdicts]
    return [blame(verdict, diagnosis) for verdict in verdicts]


def _name_step(step: RolloutStep) -> str:
    return f"at “{step}”, "
