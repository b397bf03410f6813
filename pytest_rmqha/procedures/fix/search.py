"""Finds the edits that make a stack pass, in a bounded number of rounds.

docs/details/fix.md describes the method.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto

from pytest_rmqha.config.diagnosis.rule import Rule
from pytest_rmqha.config.diagnosis.rules import ALL_RULES, WARNING_RULES
from pytest_rmqha.config.diagnosis.stack_check import match_configuration
from pytest_rmqha.config.editing.changes import NotEditable
from pytest_rmqha.model.expectations.series import Series
from pytest_rmqha.model.notes import format_count
from pytest_rmqha.procedures.fix.repairs import Repair, repair
from pytest_rmqha.procedures.fix.trials import (
    START,
    Failure,
    FailureStatus,
    PatchEffect,
    Trial,
    compare,
    find_latest_status,
    never_starts,
)
from pytest_rmqha.procedures.fix.workspace import Revision, Workspace

DEFAULT_ROUNDS = 5
WHOLE_GATE: tuple[str, ...] = ()

RunScenarios = Callable[[Sequence[str], str], Trial]
"""Runs the scenarios with these ids, or the ``WHOLE_GATE``, on the copy. The text says what the copy holds."""


class Proof(Enum):
    """What the runs have shown about an edit."""

    HELPED = auto()
    """A check that failed with its defect passes with the edit."""
    DID_NOT_HELP = auto()
    UNDECIDED = auto()
    FILES_ONLY = auto()
    """The files show the defect, but no run has failed because of it."""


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
    """Further edits, on top of ``revision``, that only the user can decide on. No run has tested them."""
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
    repairs: list[Repair] = field(default_factory=list)
    dropped: list[JudgedRepair] = field(default_factory=list)
    not_editable: dict[str, str] = field(default_factory=dict)
    _runs: list[_Run] = field(default_factory=list)

    def repair_from_files(self) -> None:
        """Apply the edits that the files alone justify."""
        for rule in WARNING_RULES:
            if self._is_available(rule):
                self._apply(rule, from_files=True)

    def run(self, earlier: Trial | None = None, rounds: int = DEFAULT_ROUNDS) -> SearchResult:
        """Search, starting from the user's files. ``earlier`` is a run of those files."""
        if earlier is not None:
            self._runs.append(_Run(earlier, revision={}, rules=frozenset(), is_whole=False))
        self.repair_from_files()
        if earlier is None:
            self._test(WHOLE_GATE)

        for _ in range(rounds):
            if addressed := self._repair_failures():
                self._test(_select_scenarios(addressed))
                continue
            self._drop_unhelpful()
            if self._find_gate() is not None:
                break
            self._test(WHOLE_GATE)
        self._drop_unhelpful()
        return self._conclude(self._find_gate() or self._test(WHOLE_GATE))

    @property
    def _applied(self) -> frozenset[str]:
        return frozenset(repair.rule.id for repair in self.repairs)

    def _is_available(self, rule: Rule) -> bool:
        """Return whether the rule has an edit that needs no decision, and that has not been tried."""
        tried = {*self._applied, *self.not_editable, *(judged.repair.rule.id for judged in self.dropped)}
        return rule.edit is not None and not rule.edit.question and rule.id not in tried

    def _try(self, rule: Rule, *, from_files: bool = False) -> Repair | None:
        try:
            return repair(self.workspace, rule, self.series, from_files=from_files)
        except NotEditable as error:
            self.not_editable[rule.id] = str(error)
            return None

    def _apply(self, rule: Rule, *, from_files: bool = False) -> bool:
        applied = self._try(rule, from_files=from_files)
        if applied is not None:
            self.repairs.append(applied)
        return applied is not None

    def _test(self, ids: Sequence[str]) -> Trial:
        subject = f"with {format_count(len(self.repairs), 'edit')}" if self.repairs else "on your files"
        trial = self.run_scenarios(ids, subject)
        self._runs.append(_Run(trial, self.workspace.revision, self._applied, is_whole=not ids))
        return trial

    def _find_gate(self) -> Trial | None:
        """Return the whole gate that has run on the present files. A verdict is never sought twice."""
        for run in self._runs:
            if run.is_whole and run.revision == self.workspace.revision:
                return run.trial
        return None

    def _repair_failures(self) -> list[Failure]:
        """Apply edits for the failures of the latest run, and return those that a new edit is meant for."""
        latest = self._runs[-1]

        def is_addressed(failure: Failure) -> bool:
            return not (self._applied - latest.rules).isdisjoint(failure.rules)

        for failure in latest.trial.failures:
            if not is_addressed(failure):
                self._apply_likeliest(failure)
        self.repair_from_files()
        return [failure for failure in latest.trial.failures if is_addressed(failure)]

    def _apply_likeliest(self, failure: Failure) -> None:
        """Apply the edits of the best rank that has any. Those of the other ranks wait until these prove too few."""
        rules = [rule for rule in _find_rules(failure.rules) if self._is_available(rule)]
        for rank in sorted({rule.rank for rule in rules}):
            results = [self._apply(rule) for rule in rules if rule.rank == rank]
            if any(results):
                return

    def _judge(self, applied: Repair) -> JudgedRepair:
        rule = applied.rule.id
        failures: list[Failure] = []
        for run in self._runs:
            if rule not in run.rules:
                failures += [failure for failure in run.trial.failures if rule in failure.rules]
        if not failures:
            return JudgedRepair(applied, Proof.FILES_ONLY)

        later_trials = [run.trial for run in self._runs if rule in run.rules]
        statuses = {failure: find_latest_status(failure, later_trials) for failure in failures}
        if resolved := tuple(failure for failure, status in statuses.items() if status is FailureStatus.PASSES):
            return JudgedRepair(applied, Proof.HELPED, resolved)
        proof = Proof.UNDECIDED if FailureStatus.UNKNOWN in statuses.values() else Proof.DID_NOT_HELP
        return JudgedRepair(applied, proof, tuple(statuses))

    def _drop_unhelpful(self) -> None:
        """Take back the edits whose failures have all remained, unless the files alone justify them."""
        judged = [self._judge(applied) for applied in self.repairs if not applied.is_from_files]
        unhelpful = [candidate for candidate in judged if candidate.proof is Proof.DID_NOT_HELP]
        if not unhelpful:
            return
        self.dropped += unhelpful
        earlier_repairs = self.repairs
        self.repairs = []
        self.workspace.check_out({})
        for applied in earlier_repairs:
            if self._is_available(applied.rule):
                self._apply(applied.rule, from_files=applied.is_from_files)

    def _conclude(self, gate: Trial) -> SearchResult:
        revision = self.workspace.revision
        contradicted = []
        unexplained = []
        for run in self._runs:
            gone = [failure for failure in run.trial.failures if gate.find_status(failure) is not FailureStatus.FAILS]
            if run.revision == revision:
                contradicted += gone
            else:
                passing = [failure for failure in gone if gate.find_status(failure) is FailureStatus.PASSES]
                unexplained += [failure for failure in passing if self._applied.isdisjoint(failure.rules)]

        remaining = [*gate.failures, *contradicted]
        comparison = self._compare_with_original(remaining, gate) if revision else PatchEffect()
        repairs = tuple(self._judge(applied) for applied in self.repairs)  # the comparison's run is evidence too
        decisions = self._draft_decisions(remaining) if remaining else ()
        return SearchResult(
            revision=revision,
            repairs=repairs,
            dropped=tuple(self.dropped),
            decisions=decisions,
            settled_by_decisions=self._list_settled_rules(remaining, decisions),
            not_editable=self.not_editable,
            gate=gate,
            contradicted=tuple(contradicted),
            unexplained=tuple(unexplained),
            comparison=comparison,
            original_starts=not never_starts(self._list_original_trials()),
        )

    def _list_original_trials(self) -> list[Trial]:
        return [run.trial for run in self._runs if not run.revision]

    def _compare_with_original(self, remaining: Sequence[Failure], gate: Trial) -> PatchEffect:
        """Find out whether the user's files pass what the patched ones do not. Run them only where that is unknown."""
        originals = self._list_original_trials()
        ids: list[str] = []
        for failure in remaining:
            if compare([failure], Trial(gate.folder), originals).unknown:
                ids += failure.ids
        if ids:
            revision = self.workspace.revision
            self.workspace.check_out({})
            trial = self.run_scenarios(tuple(dict.fromkeys(ids)), "on your files, for comparison")
            self._runs.append(_Run(trial, revision={}, rules=frozenset(), is_whole=False))
            self.workspace.check_out(revision)
        return compare(remaining, gate, self._list_original_trials())

    def _draft_decisions(self, remaining: Iterable[Failure]) -> tuple[Repair, ...]:
        """Return the edits that need a decision, and then what the patch's own edits add because of them."""
        named = {rule for failure in remaining for rule in failure.rules}
        questions = [rule for rule in ALL_RULES if rule.edit and rule.edit.question]
        revision = self.workspace.revision
        drafts = [self._try(rule, from_files=rule.id not in named) for rule in questions]
        if any(drafts):
            drafts += [self._try(applied.rule, from_files=applied.is_from_files) for applied in self.repairs]
        self.workspace.check_out(revision)
        return tuple(draft for draft in drafts if draft is not None)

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


def _select_scenarios(failures: Sequence[Failure]) -> tuple[str, ...]:
    if any(failure.check == START for failure in failures):  # no promise has been tested yet
        return WHOLE_GATE
    return tuple(dict.fromkeys(scenario for failure in failures for scenario in failure.ids))
