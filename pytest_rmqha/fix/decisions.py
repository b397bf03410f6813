"""Tests the drafted decisions with the promises that the patched files still fail.

A decision against a *risk* is meant for a promise outside the gate. It needs that promise, and the whole gate too.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from pytest_rmqha.edits.repairs import Repair
from pytest_rmqha.edits.workspace import Workspace
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.fix.trials import Failure, RunScenarios, Trial, is_worse, select_scenarios
from pytest_rmqha.model.findings.finding import START
from pytest_rmqha.rules.engine.rule import Rule

WITH_DECISIONS = "with the decisions"


@dataclass(frozen=True)
class DecisionEffect:
    """What one run with all decisions has shown about the failures that they may repair."""

    repaired: tuple[Failure, ...] = ()
    remaining: tuple[Failure, ...] = ()
    """Also those that only the decisions have let the run reach."""
    undecided: tuple[Failure, ...] = ()
    caused: tuple[Failure, ...] = ()
    """The failures of checks that pass without the decisions."""
    risks: tuple[str, ...] = ()
    """The promises outside the gate that were run, together with all of the gate's."""
    averted_risks: tuple[str, ...] = ()
    """Those of them that have passed."""
    unproven: tuple[str, ...] = ()
    """The promises of such a run that have no result."""
    was_run: bool = True

    @property
    def has_kept_the_gate(self) -> bool:
        """Return whether the whole gate has run with the decisions, and every promise has fared no worse."""
        return bool(self.risks) and not self.unproven and not self.caused

    def list_repaired_labels(self, rule: str = "") -> list[str]:
        """Return the promises of which every failed test passes now: all, or those whose failures name this rule."""
        open_labels = {failure.label for failure in (*self.remaining, *self.undecided, *self.caused)}
        labels = [failure.label for failure in select_naming(self.repaired, rule)]
        return [label for label in dict.fromkeys(labels) if label not in open_labels]


def select_naming(failures: Sequence[Failure], rule: str) -> list[Failure]:
    """Return the failures for which the rule has found a suspect line, or all of them if no rule is given."""
    return [failure for failure in failures if not rule or rule in failure.rules]


def may_repair(decisions: Sequence[Repair], settled: Sequence[Rule], failures: Sequence[Failure]) -> bool:
    """Return whether a run with the decisions can show anything. ``settled`` has the rules whose defects they end."""
    if not decisions:
        return False
    rules = [*settled, *(decision.rule for decision in decisions)]
    if any(rule.edit and rule.edit.tested_by for rule in rules):
        return True
    rule_ids = {rule.id for rule in rules}
    for failure in failures:
        may_have_any_cause = failure.check == START or not failure.rules
        if may_have_any_cause or not rule_ids.isdisjoint(failure.rules):
            return True
    return False


def try_decisions(
    decisions: Sequence[Repair],
    failures: Sequence[Failure],
    gate: Trial,
    workspace: Workspace,
    run_scenarios: RunScenarios,
) -> DecisionEffect:
    """Run the promises of these failures with the decisions applied. ``gate`` is the run without them."""
    risks = tuple(dict.fromkeys(decision.edit.tested_by for decision in decisions if decision.edit.tested_by))
    ids = select_scenarios(failures)
    if not gate.has_started or not gate.is_finished:  # its result does not list all of its promises
        risks = ()
    elif risks:
        ids = tuple(dict.fromkeys([*gate.list_ids(), *risks]))

    revision = workspace.revision
    workspace.check_out(decisions[-1].after)
    try:
        trial = run_scenarios(ids, WITH_DECISIONS)
    except HarnessError:  # the patch has its verdict all the same
        return DecisionEffect(undecided=tuple(failures), risks=risks, unproven=ids if risks else ())
    finally:
        workspace.check_out(revision)

    repaired = []
    undecided = []
    for failure in failures:
        has_passed = trial.has_started if failure.check == START else failure.test in trial.passed_tests
        if has_passed and failure in gate.failures:  # one that the gate did not show may pass by chance
            repaired.append(failure)
        elif not trial.has_failed(failure.test):
            undecided.append(failure)

    caused = [failure for failure in trial.failures if is_worse(failure, [gate])]
    still_failing = [failure for failure in failures if failure not in (*repaired, *undecided)]
    uncovered = [failure for failure in trial.failures if failure not in caused]
    return DecisionEffect(
        repaired=tuple(repaired),
        remaining=(*still_failing, *uncovered),
        undecided=tuple(undecided),
        caused=tuple(caused),
        risks=risks,
        averted_risks=tuple(promise for promise in risks if trial.has_passed(promise)),
        unproven=tuple(promise for promise in ids if risks and trial.is_open(promise)),
    )
