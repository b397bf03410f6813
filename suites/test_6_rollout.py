"""Chapter 6, planned maintenance: the rollout of a change to the running stack (``--rmq-rollout``).

One experiment makes two passes: ``forward`` applies the new files step by step, and ``back`` restores the old ones.
Each step is *held* for a while, so that a timer in the new files can expire before the next step begins.
"""

from dataclasses import replace

import pytest
from experiments.maintenance.rollout import MAX_HOLD, Pass, RolloutAndRollback, StepResult, roll_out_and_back
from experiments.maintenance.step_checks import (
    PROBLEMS_SHOWN,
    add_client_costs,
    check_backlogs,
    check_service,
    find_worst,
    leave_undecided,
    to_runbook,
)

from pytest_rmqha.procedures.rollout.state import StateComparison, StateDifference
from pytest_rmqha.procedures.rollout.steps import BROKERS, PROXIES
from pytest_rmqha.results.model import RunbookStep
from pytest_rmqha.session.notes import add_runbook
from pytest_rmqha.testing import (
    BALANCER_FAILOVER,
    BROKER_KILL,
    INTEGRITY_CHECKERS,
    KNOWN_RISK,
    NOT_TESTED,
    TESTED,
    Budgets,
    Diagnosis,
    Note,
    Verdict,
    blame,
    check,
    format_count,
    format_list,
    judge,
    nothing_confirmed_is_lost,
    observes,
    require,
)

pytestmark = [
    pytest.mark.rmq_safety_checks,
    pytest.mark.rmq_requires("rollout", "majority", "all_disc"),
    pytest.mark.rmq_fresh_cluster,
]


BY_HAND = "An import neither deletes anything nor alters an existing queue or exchange, so this needs a step by hand"


@pytest.mark.rmq_scenario(
    "R7",
    title="the change rolls out to the running stack, one host at a time, without loss or a long outage",
    situation="change rolled out and back",
)
@observes(roll_out_and_back)
def test_every_step_of_the_rollout_keeps_the_service(rmq_observe, rmq_budget, rmq_note, request):
    """New files are applied under load: the definitions, then each changed proxy (standby first), then each broker.
    Each step must end healthy, within the outage limits and with one VIP holder; no confirmed message may be lost."""
    rollout = rmq_observe(roll_out_and_back)

    add_runbook(request.node, *describe_steps(rollout, rollout.forward))
    rmq_note(*rollout.notes, *list_short_holds(rollout.forward))

    standard_history = rollout.history.only(lambda name: name in rollout.standard_streams)
    safety = [nothing_confirmed_is_lost(rollout.history)]
    safety += [checker(standard_history) for checker in INTEGRITY_CHECKERS]
    judge(*check_steps(rollout, rollout.forward, rmq_budget, "rollout"), *safety, check_backlogs(rollout.backlogs))


@pytest.mark.rmq_scenario(
    "R10",
    title="the rolled-out stack has the same state as a fresh boot of the new files",
    situation="change rolled out and back",
)
@observes(roll_out_and_back)
def test_the_rollout_ends_like_a_fresh_boot(rmq_observe, rmq_note):
    """After new files are applied host by host, the running settings and definitions must match a fresh boot."""
    rollout = rmq_observe(roll_out_and_back)

    require(rollout.applied is not None, "the rollout stopped before its end (R7)")
    rmq_note(*list_compared(rollout.forward, rollout.applied))
    judge(check_applied(rollout.applied))


@pytest.mark.rmq_scenario(
    "R11",
    title="the change rolls back, one host at a time, without a long outage",
    situation="change rolled out and back",
)
@observes(roll_out_and_back)
def test_every_step_of_the_rollback_keeps_the_service(rmq_observe, rmq_budget, rmq_note, request):
    """After a rollout, the old files are restored under load: each changed broker, each proxy, then the definitions.
    Each step must end healthy and, if the rollout was complete, stay within the outage limits with one VIP holder."""
    rollout = rmq_observe(roll_out_and_back)

    add_runbook(request.node, *describe_steps(rollout, rollout.back))
    if rollout.restored and rollout.restored.differences:
        differences = tuple(str(difference) for difference in rollout.restored.differences)
        rmq_note(Note(KNOWN_RISK, f"the rollback does not restore this. {BY_HAND}", differences))

    has_stopped_early = rollout.forward.state is None
    if has_stopped_early:  # the outage of the failed step lasts into its rollback
        rmq_note(Note(NOT_TESTED, "the outages of the rollback, which undid only the steps up to the failed one"))
        judge(check_healthy(rollout.back, "rollback"))
    else:
        judge(*check_steps(rollout, rollout.back, rmq_budget, "rollback"))


def check_applied(comparison: StateComparison) -> Verdict:
    """Check that the state after the rollout is that of a fresh boot of the new files."""
    name = "the_change_is_applied"
    compared = (
        f"compared: {format_count(len(comparison.changed), 'change')}, "
        f"{format_count(len(comparison.same_settings), 'unchanged setting')} and "
        f"the existence of {format_count(len(comparison.same_objects), 'unchanged object')}"
    )
    if comparison.differences:
        listed = format_list(comparison.differences, PROBLEMS_SHOWN, "; ")
        reason = f"a fresh boot of the new files differs from the end state: {listed} ({compared})"
        if any(is_stale_definition(difference) for difference in comparison.differences):
            reason += f". {BY_HAND}"
        return check(name, False, reason)
    if comparison.unread:
        reason = f"the running settings of {format_list(comparison.unread)} could not be read"
        return leave_undecided(name, f"{reason}; check that rabbitmqctl eval works there ({compared})")
    if not (comparison.changed or comparison.same_settings or comparison.same_objects):
        return leave_undecided(name, "the stack reported nothing that could be compared")
    return check(name, True, f"the stack has the state that a fresh boot of the new files gives it ({compared})")


def is_stale_definition(difference: StateDifference) -> bool:
    """Return whether an object of the definitions, such as a queue, should have been changed or deleted."""
    if difference.found is None:
        return False
    # Unlike a setting, such an object records the section of the definitions file that it belongs to.
    return "section" in difference.found


def list_compared(run: Pass, comparison: StateComparison) -> list[Note]:
    """Return notes on what the comparison with a fresh boot covered, and on what it did not."""
    steps = [result.step for result in run.results]
    proxies = tuple(step.member for step in steps if step.phase == PROXIES)
    notes = [
        Note(TESTED, "changes with the new files, and was compared with a fresh boot", comparison.changed),
        Note(NOT_TESTED, "differs on every boot, so it was not compared", comparison.varying),
        Note(NOT_TESTED, "the running settings of a proxy, other than the servers of HAProxy", proxies),
    ]
    if not comparison.changed:
        brokers = tuple(step.member for step in steps if step.phase == BROKERS)
        text = "the effect of the change, which alters none of the settings that were compared"
        notes.append(Note(NOT_TESTED, text, brokers))
    return [note for note in notes if note.names]


def check_healthy(run: Pass, name: str) -> Verdict:
    """Check that no step stopped the pass. ``name`` is "rollout" or "rollback"."""
    failure = run.describe_stop(name)
    steps = format_count(len(run.results), "step")
    reason = failure or f"the stack was healthy after each step of the {name} ({steps})"
    diagnosis = Diagnosis(run.results[-1].step.locations)
    return check("every_step_leaves_the_stack_healthy", not failure, reason, diagnosis, timed=True)


def check_steps(rollout: RolloutAndRollback, run: Pass, budget: Budgets, name: str) -> tuple[Verdict, ...]:
    """Judge each step under the limits of its kind, and return the worst verdict of each check."""
    verdicts_by_step = [check_step(rollout, result, budget) for result in run.results]
    # Every step makes the same checks in the same order, so the table can be transposed.
    verdicts_by_check = zip(*verdicts_by_step, strict=True)
    worst_verdicts = [find_worst(verdicts) for verdicts in verdicts_by_check]
    return check_healthy(run, name), *worst_verdicts


def check_step(rollout: RolloutAndRollback, result: StepResult, budget: Budgets) -> list[Verdict]:
    """Check the outages and, if there is a VIP, its holders during one step."""
    situation = BALANCER_FAILOVER if result.step.phase == PROXIES else BROKER_KILL
    verdicts = check_service(rollout.history, rollout.events, result.window, budget, situation)

    diagnosis = Diagnosis(result.step.locations)
    verdicts = [replace(verdict, reason=f"at “{result.step}”, {verdict.reason}") for verdict in verdicts]
    return [blame(verdict, diagnosis) for verdict in verdicts]


def describe_steps(rollout: RolloutAndRollback, run: Pass) -> list[RunbookStep]:
    return [describe_step(rollout, result) for result in run.results]


def describe_step(rollout: RolloutAndRollback, result: StepResult) -> RunbookStep:
    """Return the step's entry in the runbook: what to do, and what it cost the clients."""
    entry = replace(to_runbook(result.step), held=result.held, problem=result.problem)
    return add_client_costs(entry, rollout.history, result.window)


def list_short_holds(run: Pass) -> list[Note]:
    """Return a note for each step that ended before its longest timer could expire."""
    notes = []
    for result in run.results:
        if result.held < result.timers:
            text = f"a timer of {result.timers:g} s; no step is held for more than {MAX_HOLD:g} s"
            notes.append(Note(NOT_TESTED, text, (str(result.step),)))
    return notes
