"""Judges the passes of a rollout and the state that it leaves, and describes its steps for the runbook."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.findings.notes import CONDITION, NOT_TESTED, TESTED, Note, format_count, format_list
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.plugin.runtest.notes import add_runbook
from pytest_rmqha.results.runbook import RETIRED_REMAINS, RunbookStep
from pytest_rmqha.rollout.applying import StepResult
from pytest_rmqha.rollout.comparison import StateComparison
from pytest_rmqha.rollout.rollout_pass import Pass, check_healthy, check_step
from pytest_rmqha.rollout.round_trip import RolloutAndRollback
from pytest_rmqha.rollout.state_differences import StateDifference
from pytest_rmqha.rollout.step_checks import PROBLEMS_SHOWN, add_client_costs, find_worst, leave_undecided, to_runbook
from pytest_rmqha.rollout.steps import BROKERS, PROXIES
from pytest_rmqha.rollout.timers import MAX_HOLD
from pytest_rmqha.scenarios.checks import check

BY_HAND = "An import neither deletes anything nor alters an existing queue or exchange, so this needs a step by hand"


def check_applied(comparison: StateComparison) -> Verdict:
    """Check that the state after the rollout is that of a fresh boot of the new files, apart from what they retire."""
    name = "the_change_is_applied"
    compared = (
        f"compared: {format_count(len(comparison.changed), 'change')}, "
        f"{format_count(len(comparison.same_settings), 'unchanged setting')} and "
        f"the existence of {format_count(len(comparison.same_objects), 'unchanged object')}"
    )
    retired = set(comparison.retired)
    differences = tuple(difference for difference in comparison.differences if difference.name not in retired)
    if differences:
        listed = format_list(differences, PROBLEMS_SHOWN, "; ")
        reason = f"a fresh boot of the new files differs from the end state: {listed} ({compared})"
        if any(is_stale_definition(difference) for difference in differences):
            reason += f". {BY_HAND}"
        return check(name, False, reason).about(differences)
    if comparison.unread:
        reason = f"the running settings of {format_list(comparison.unread)} could not be read"
        return leave_undecided(name, f"{reason}; check that rabbitmqctl eval works there ({compared})")
    if not (comparison.changed or comparison.same_settings or comparison.same_objects):
        return leave_undecided(name, "the stack reported nothing that could be compared")
    reason = "the stack has the state that a fresh boot of the new files gives it"
    if retired:
        reason += f", apart from {format_count(len(retired), 'retired object')}"
    return check(name, True, f"{reason} ({compared})")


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
    # Nothing is to be deleted while its replacement may be missing.
    is_applied = len(comparison.retired) == len(comparison.differences)
    notes = [
        Note(CONDITION, RETIRED_REMAINS, comparison.retired if is_applied else ()),
        Note(TESTED, "changes with the new files, and was compared with a fresh boot", comparison.changed),
        Note(NOT_TESTED, "differs on every boot, so it was not compared", comparison.varying),
        Note(NOT_TESTED, "the running settings of a proxy, other than the servers of HAProxy", proxies),
    ]
    if not comparison.changed:
        brokers = tuple(step.member for step in steps if step.phase == BROKERS)
        text = "the effect of the change, which alters none of the settings that were compared"
        notes.append(Note(NOT_TESTED, text, brokers))
    return [note for note in notes if note.names]


def check_steps(rollout: RolloutAndRollback, run: Pass, budget: Budgets, name: str) -> tuple[Verdict, ...]:
    """Judge each step under the limits of its kind, and return the worst verdict of each check."""
    verdicts_by_step = [check_step(rollout.history, rollout.events, result, budget) for result in run.results]
    # Every step makes the same checks in the same order, so the table can be transposed.
    verdicts_by_check = zip(*verdicts_by_step, strict=True)
    worst_verdicts = [find_worst(verdicts) for verdicts in verdicts_by_check]
    return check_healthy(run, name), *worst_verdicts


def record_runbook(item: pytest.Item, rollout: RolloutAndRollback, run: Pass) -> None:
    """Add the steps of a pass to the test's record."""
    add_runbook(item, *(describe_step(rollout, result) for result in run.results))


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
