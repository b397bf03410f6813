"""Finds the edits that make a stack pass, in a bounded number of rounds.

docs/contributing/fix-search.md describes the method.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto

from pytest_rmqha.config.diagnosis.capacity.raising import adapt_rule
from pytest_rmqha.config.diagnosis.rule import Rule
from pytest_rmqha.config.diagnosis.rules import ALL_RULES, WARNING_RULES
from pytest_rmqha.config.diagnosis.stack_check import match_configuration
from pytest_rmqha.config.editing.changes import NotEditable
from pytest_rmqha.model.expectations.series import Series
from pytest_rmqha.model.notes import format_count
from pytest_rmqha.procedures.fix.culprit import find_culprit
from pytest_rmqha.procedures.fix.decisions import DecisionEffect, try_decisions
from pytest_rmqha.procedures.fix.repairs import Basis, Repair, repair
from pytest_rmqha.procedures.fix.trials import (
    WHOLE_GATE,
    Failure,
    FailureStatus,
    PatchEffect,
    RunScenarios,
    Trial,
    compare,
    find_latest_status,
    is_untested,
    is_worse,
    never_starts,
    select_scenarios,
)
from pytest_rmqha.procedures.fix.workspace import Revision, Workspace

DEFAULT_ROUNDS = 5
MAX_REMOVALS = 3
"""The most harmful edits that are taken out. Each costs a few short runs and a gate."""


class Proof(Enum):
    """What the runs have shown about an edit."""

    HELPED = auto()
    """A check that failed with its defect passes with the edit."""
    DID_NOT_HELP = auto()
    UNDECIDED = auto()
    FILES_ONLY = auto()
    """The files show the defect, but no run has failed because of it."""
    PREDICTED = auto()
    """A promise was expected to fail without it, and was not run without it."""
    MADE_WORSE = auto()
    """A check that the user's files pass fails from this edit on."""


@dataclass(frozen=True)
class JudgedRepair:
    """A repair, and the failures on which its ``proof`` rests."""

    repair: Repair
    proof: Proof
    failures: tuple[Failure, ...] = ()


@dataclass(frozen=True)
class SearchResult:
    """The result of a search. ``gate`` is the whole gate on the files of ``revision``."""

    revision: Revision
    repairs: tuple[JudgedRepair, ...]
    dropped: tuple[JudgedRepair, ...]
    decisions: tuple[Repair, ...]
    """Further edits, on top of ``revision``, that only the user can decide on."""
    decision_effect: DecisionEffect
    settled_by_decisions: tuple[Rule, ...]
    """The rules that the remaining failures name, and that no longer match once the decisions are made."""
    not_editable: dict[str, str]
    """By rule id, why its edit could not be made."""
    gate: Trial
    contradicted: tuple[Failure, ...]
    """The failures that another run of the same files had, and the gate did not."""
    unexplained: tuple[Failure, ...]
    """The failures of earlier files that have gone, although no edit was meant for them."""
    comparison: PatchEffect
    original_starts: bool
    """False if the user's own files are known not to start."""


@dataclass(frozen=True)
class FixPlan:
    """What a search would begin with, and what it would leave to the user, as far as the files show it."""

    repairs: tuple[JudgedRepair, ...]
    decisions: tuple[Repair, ...]
    not_editable: dict[str, str]


@dataclass(frozen=True)
class _Run:
    trial: Trial
    revision: Revision
    rules: frozenset[str]
    """The ids of the rules whose edits the files had."""
    is_whole: bool


@dataclass
class Search:
    """The state of one search. The workspace always holds the user's files with ``repairs`` applied in order."""

    workspace: Workspace
    series: Series
    run_scenarios: RunScenarios
    predicting_rules: Sequence[Rule] = ()
    """The rules whose predictions hold under the user's agreement."""
    repairs: list[Repair] = field(default_factory=list)
    dropped: list[JudgedRepair] = field(default_factory=list)
    not_editable: dict[str, str] = field(default_factory=dict)
    connections: int = field(default=0, kw_only=True)
    """The connections that the user's agreement states."""
    _doubtful: dict[str, Repair] = field(default_factory=dict)
    """By rule id, each edit that reaches too far to be applied without a decision."""
    _runs: list[_Run] = field(default_factory=list)
    _compared_ids: set[str] = field(default_factory=set)
    """The promises that have run on the user's files for comparison, even if without a verdict."""

    def plan(self) -> FixPlan:
        """Apply the edits that need no run, and draft the decisions that are to be expected."""
        self._repair_before_runs()
        decisions = self._draft_decisions(dict.fromkeys(self._list_confirmed_ids(), Basis.PREDICTION))
        return FixPlan(tuple(self._judge(applied) for applied in self.repairs), decisions, self.not_editable)

    def run(self, earlier: Trial | None = None, rounds: int = DEFAULT_ROUNDS) -> SearchResult:
        """Search, starting from the user's files. ``earlier`` is a run of those files."""
        if earlier is not None:
            self._runs.append(_Run(earlier, revision={}, rules=frozenset(), is_whole=False))
        self._repair_before_runs()
        gate = self._repair_in_rounds(self._runs[0] if self._runs else self._test(WHOLE_GATE), rounds)
        for _ in range(MAX_REMOVALS):
            if not self._remove_harmful_edit(gate.trial):
                break
            gate = self._repair_in_rounds(self._get_gate(), rounds)
        return self._conclude(gate.trial)

    def _repair_before_runs(self) -> None:
        self._repair_from_files()
        for rule in _find_rules(self._list_confirmed_ids()):
            if self._is_available(rule):
                self._apply(rule, Basis.PREDICTION)
        self._repair_from_files()

    def _repair_from_files(self) -> None:
        for rule in WARNING_RULES:
            if self._is_available(rule):
                self._apply(rule, Basis.FILES)

    def _list_confirmed_ids(self) -> list[str]:
        """Return the rules that runs have confirmed on this series, unless the earlier run has tested their promise."""
        ids = []
        for rule in self.predicting_rules:
            if rule.predicts is None or self.series.name not in rule.predicts.confirmed_on:
                continue
            if not any(run.trial.has_decided(rule.predicts.promise) for run in self._runs):
                ids.append(rule.id)
        return ids

    def _repair_in_rounds(self, latest: _Run, rounds: int) -> _Run:
        """Repair the failures of the latest run and of the following ones, and return the gate of the final files."""
        for _ in range(rounds):
            if addressed := self._repair_failures(latest):
                latest = self._test(select_scenarios(addressed))
                continue
            self._drop_unhelpful()
            if self._find_gate() is not None:
                break
            latest = self._test(WHOLE_GATE)
        self._drop_unhelpful()
        return self._get_gate()

    @property
    def _applied(self) -> frozenset[str]:
        return frozenset(repair.rule.id for repair in self.repairs)

    def _is_available(self, rule: Rule) -> bool:
        """Return whether the rule has an edit that may need no decision, and that has not been made before."""
        made = {*self._applied, *(judged.repair.rule.id for judged in self.dropped)}
        harmful_edits = [judged.repair.edit for judged in self.dropped if judged.proof is Proof.MADE_WORSE]
        if rule.edit is None or rule.edit in harmful_edits:  # several rules may share it
            return False
        return not rule.edit.question and rule.id not in made

    def _try(self, rule: Rule, basis: Basis) -> Repair | None:
        try:
            applied = repair(self.workspace, adapt_rule(rule, self.connections), self.series, basis)
        except NotEditable as error:
            self.not_editable[rule.id] = str(error)
            return None
        if applied is not None:  # another edit has removed the obstacle
            self.not_editable.pop(rule.id, None)
        return applied

    def _apply(self, rule: Rule, basis: Basis) -> bool:
        applied = self._try(rule, basis)
        if applied is None:
            return False
        if applied.needs_decision:
            self._doubtful[rule.id] = applied
            self.workspace.check_out(applied.before)
            return False
        self._doubtful.pop(rule.id, None)
        self.repairs.append(applied)
        return True

    def _test(self, ids: Sequence[str]) -> _Run:
        subject = f"with {format_count(len(self.repairs), 'edit')}" if self.repairs else "on your files"
        trial = self.run_scenarios(ids, subject)
        self._runs.append(_Run(trial, self.workspace.revision, self._applied, is_whole=not ids))
        return self._runs[-1]

    def _find_gate(self) -> _Run | None:
        """Return the whole gate that has run on the present files. A verdict is never sought twice."""
        for run in self._runs:
            if run.is_whole and run.revision == self.workspace.revision:
                return run
        return None

    def _get_gate(self) -> _Run:
        return self._find_gate() or self._test(WHOLE_GATE)

    def _repair_failures(self, latest: _Run) -> list[Failure]:
        """Apply edits for the failures of the latest run, and return those that a new edit is meant for."""

        def is_addressed(failure: Failure) -> bool:
            return not (self._applied - latest.rules).isdisjoint(failure.rules)

        for failure in latest.trial.failures:
            if not is_addressed(failure):
                self._apply_likeliest(failure)
        self._repair_from_files()
        return [failure for failure in latest.trial.failures if is_addressed(failure)]

    def _apply_likeliest(self, failure: Failure) -> None:
        """Apply the edits of the best rank that has any. Those of the other ranks wait until these prove too few."""
        rules = [rule for rule in _find_rules(failure.rules) if self._is_available(rule)]
        for rank in sorted({rule.rank for rule in rules}):
            results = [self._apply(rule, Basis.FAILURE) for rule in rules if rule.rank == rank]
            if any(results):
                return

    def _judge(self, applied: Repair) -> JudgedRepair:
        rule = applied.rule.id
        failures: list[Failure] = []
        for run in self._runs:
            if rule not in run.rules:
                failures += [failure for failure in run.trial.failures if rule in failure.rules]
        if applied.basis is Basis.PREDICTION and applied.rule.predicts:
            promise = applied.rule.predicts.promise
            if not any(run.trial.has_decided(promise) for run in self._runs if rule not in run.rules):
                return JudgedRepair(applied, Proof.PREDICTED)
            failures = [failure for failure in failures if promise in (*failure.ids, failure.check)]
        if not failures:
            return JudgedRepair(applied, Proof.FILES_ONLY)

        later_trials = [run.trial for run in self._runs if rule in run.rules]
        statuses = {failure: find_latest_status(failure, later_trials) for failure in failures}
        if resolved := tuple(failure for failure, status in statuses.items() if status is FailureStatus.PASSES):
            return JudgedRepair(applied, Proof.HELPED, resolved)
        proof = Proof.UNDECIDED if FailureStatus.UNKNOWN in statuses.values() else Proof.DID_NOT_HELP
        return JudgedRepair(applied, proof, tuple(statuses))

    def _drop_unhelpful(self) -> None:
        """Take back each edit that was made for failures, if all of them have remained."""
        judged = [self._judge(applied) for applied in self.repairs if applied.basis is Basis.FAILURE]
        if unhelpful := [candidate for candidate in judged if candidate.proof is Proof.DID_NOT_HELP]:
            self._drop(unhelpful)

    def _drop(self, unwanted: Iterable[JudgedRepair]) -> None:
        """Make the other edits again, on the user's files."""
        self.dropped += unwanted
        earlier_repairs = self.repairs
        self.repairs = []
        self.workspace.check_out({})
        for applied in earlier_repairs:
            if self._is_available(applied.rule):
                self._apply(applied.rule, applied.basis)

    def _remove_harmful_edit(self, gate: Trial) -> bool:
        """Take out an edit that makes the stack fail what the user's files pass. Return whether there is one."""
        if not self.repairs:
            return False
        failures = [*gate.failures, *self._list_contradicted(gate)]
        originals = self._run_original(failures)
        worse = [failure for failure in failures if is_worse(failure, originals)]
        culprit = find_culprit(worse[0], self.repairs, self.workspace, self.run_scenarios) if worse else None
        if culprit is not None:
            self._drop([JudgedRepair(culprit, Proof.MADE_WORSE, (worse[0],))])
        return culprit is not None

    def _list_contradicted(self, gate: Trial) -> list[Failure]:
        failures: list[Failure] = []
        for run in self._runs:
            if run.revision == self.workspace.revision:
                failures += run.trial.failures
        return [failure for failure in failures if gate.find_status(failure) is not FailureStatus.FAILS]

    def _list_unexplained(self, gate: Trial) -> list[Failure]:
        """Return the earlier failures that pass now, unless an edit was meant for them or has caused them."""
        caused = {failure for judged in self.dropped if judged.proof is Proof.MADE_WORSE for failure in judged.failures}
        failures: list[Failure] = []
        for run in self._runs:
            if run.revision != self.workspace.revision:
                failures += [failure for failure in run.trial.failures if self._applied.isdisjoint(failure.rules)]
        passing = [failure for failure in failures if gate.find_status(failure) is FailureStatus.PASSES]
        return [failure for failure in passing if failure not in caused]

    def _conclude(self, gate: Trial) -> SearchResult:
        contradicted = self._list_contradicted(gate)
        remaining = [*gate.failures, *contradicted]
        comparison = compare(remaining, gate, self._run_original(remaining)) if self.repairs else PatchEffect()
        named_rules = {rule: Basis.FAILURE for failure in remaining for rule in failure.rules}
        decisions = self._draft_decisions(named_rules) if remaining else self._draft_risk_decisions()
        if not remaining:  # nothing calls for a decision, but the files still show these defects
            for rule, doubtful in self._doubtful.items():
                if doubtful.basis is Basis.FILES:
                    self.not_editable[rule] = doubtful.reach.doubts[0]
        return SearchResult(
            revision=self.workspace.revision,
            repairs=tuple(self._judge(applied) for applied in self.repairs),  # the comparison's run is evidence too
            dropped=tuple(self.dropped),
            decisions=decisions,
            decision_effect=try_decisions(decisions, remaining, gate, self.workspace, self.run_scenarios),
            settled_by_decisions=self._list_settled_rules(remaining, decisions),
            not_editable=self.not_editable,
            gate=gate,
            contradicted=tuple(contradicted),
            unexplained=tuple(self._list_unexplained(gate)),
            comparison=comparison,
            original_starts=not never_starts(self._list_original_trials()),
        )

    def _list_original_trials(self) -> list[Trial]:
        return [run.trial for run in self._runs if not run.revision]

    def _run_original(self, failures: Iterable[Failure]) -> list[Trial]:
        """Return the runs of the user's files, with one more for the failures that none has tested."""
        originals = self._list_original_trials()
        ids: list[str] = []
        for failure in failures:
            if is_untested(failure, originals):
                ids += [name for name in failure.ids if name not in self._compared_ids]
        if ids:
            self._compared_ids.update(ids)
            revision = self.workspace.revision
            self.workspace.check_out({})
            trial = self.run_scenarios(tuple(dict.fromkeys(ids)), "on your files, for comparison")
            self._runs.append(_Run(trial, revision={}, rules=frozenset(), is_whole=False))
            self.workspace.check_out(revision)
        return self._list_original_trials()

    def _draft_decisions(self, bases: Mapping[str, Basis]) -> tuple[Repair, ...]:
        """Return the edits that need a decision, and then what the patch's own edits add because of them.

        ``bases`` has the rules for which there is more reason than the files.
        """
        revision = self.workspace.revision
        drafts = []
        for rule in ALL_RULES:
            if rule.id in self._doubtful:
                drafts.append(self._try(rule, self._doubtful[rule.id].basis))
            elif self._is_at_risk(rule):
                drafts.append(self._try(rule, Basis.FAILURE))
            elif rule.edit and rule.edit.question:
                drafts.append(self._try(rule, bases.get(rule.id, Basis.FILES)))
        if any(drafts):
            drafts += [self._try(applied.rule, applied.basis) for applied in self.repairs]
        self.workspace.check_out(revision)
        return tuple(draft for draft in drafts if draft is not None)

    def _draft_risk_decisions(self) -> tuple[Repair, ...]:
        """Return the only decisions that a stack needs which passes the gate."""
        revision = self.workspace.revision
        drafts = [self._try(rule, Basis.FAILURE) for rule in ALL_RULES if self._is_at_risk(rule)]
        self.workspace.check_out(revision)
        return tuple(draft for draft in drafts if draft is not None)

    def _is_at_risk(self, rule: Rule) -> bool:
        """Return whether the rule's defect is expected to break a promise outside the gate."""
        if rule.risk is None:
            return False
        return any(map(rule.risk.when, match_configuration([rule], self.workspace.files, self.series)))

    def _list_settled_rules(self, remaining: Iterable[Failure], decisions: Sequence[Repair]) -> tuple[Rule, ...]:
        if not decisions:
            return ()
        settled = []
        for rule in _find_rules({rule for failure in remaining for rule in failure.rules}):
            matches_before = match_configuration([rule], decisions[0].files_before, self.series)
            if matches_before and not match_configuration([rule], decisions[-1].files_after, self.series):
                settled.append(rule)
        return tuple(settled)


def _find_rules(ids: Iterable[str]) -> list[Rule]:
    """Return the rules with these ids. A stored run may name rules that no longer exist."""
    rules_by_id = {rule.id: rule for rule in ALL_RULES}
    return [rules_by_id[rule_id] for rule_id in ids if rule_id in rules_by_id]
