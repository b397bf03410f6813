"""Finds the edits that make a stack pass, in a bounded number of rounds.

1. The edits that need no run are made (see ``plan``), and the gate runs.
2. In each *round*, every failure gets the untried edits of its best-ranked rules, and the failed promises run again.
   An edit that has not helped yet stays, because a failure may have two causes. When none is left to try, an edit is
   taken back if all of its failures have remained, unless the files prove its defect or it was made on a prediction.
3. The whole gate runs on the final files. It runs only once on each set of files, and a check counts as failed if it
   has failed in any run of them, so that a second attempt cannot hide a failure.
4. A promise that still fails also runs on the user's own files (see ``trials``). If they pass it, the edit that is to
   blame is taken out (see ``culprit``), and the rounds begin again. If the failure does not recur, it may be a race.
   Nothing is taken out then, and the summary says not to apply the patch.
5. The promises that still fail run with the decisions (see ``decisions``).

``run_log`` holds what the runs have shown, and ``patch.draft`` decides which edits may be in the patch.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from pytest_rmqha.edits.check_power import read_powers
from pytest_rmqha.edits.repairs import Basis, Repair
from pytest_rmqha.edits.workspace import Revision, Workspace
from pytest_rmqha.fix.culprit import find_culprit
from pytest_rmqha.fix.decisions import DecisionEffect, may_repair, try_decisions
from pytest_rmqha.fix.patch.draft import Hindrance, PatchDraft
from pytest_rmqha.fix.plan import FixPlan, list_defects_without_edit, make_plan, repair_stated_defects
from pytest_rmqha.fix.proof import JudgedRepair, Proof, judge_repair
from pytest_rmqha.fix.run_log import LoggedRun, RunLog
from pytest_rmqha.fix.trials import (
    WHOLE_GATE,
    Failure,
    PatchEffect,
    RunScenarios,
    Trial,
    compare,
    is_worse,
    never_starts,
    select_scenarios,
)
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import ALL_RULES, WARNING_RULES
from pytest_rmqha.rules.engine.rule import Rule
from pytest_rmqha.rules.engine.stack_check import match_configuration
from pytest_rmqha.scenarios.catalogue import Trait, find_ids

DEFAULT_ROUNDS = 5
MAX_REMOVALS = 3
"""The most harmful edits that are taken out. Each costs a few short runs and a gate."""
SHORTEST_RUN = tuple(sorted(find_ids(Trait.BEFORE_FAULTS)))
"""The promises that every stack has, and that need no fault. Their run shows which checks of keepalived pass."""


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
    questions: dict[str, str]
    """By rule id, what the user must choose before anything can be drafted."""
    without_edit: tuple[Finding, ...]
    gate: Trial
    contradicted: tuple[Failure, ...]
    """The failures that another run of the same files had, and the gate did not."""
    unexplained: tuple[Failure, ...]
    """The failures of earlier files that have gone, although no edit was meant for them."""
    comparison: PatchEffect
    original_starts: bool
    """False if the user's own files are known not to start."""
    findings: Sequence[Finding] = ()
    """Those of the user's own files, which say how to word each remedy."""


class Search:
    """Decides what to run next. Apart from ``run``, only the methods whose names begin with ``_run`` start runs.

    ``predicting_rules`` are those whose predictions hold under the user's agreement, which also states ``connections``.
    """

    def __init__(
        self,
        workspace: Workspace,
        series: Series,
        run_scenarios: RunScenarios,
        predicting_rules: Sequence[Rule] = (),
        *,
        connections: int = 0,
    ) -> None:
        self.workspace = workspace
        self.series = series
        self.run_scenarios = run_scenarios
        self.predicting_rules = predicting_rules
        self.connections = connections
        self.log = RunLog()
        self.draft = PatchDraft(workspace, series, self.log, connections=connections)

    def plan(self) -> FixPlan:
        """Apply the edits that need no run, and draft the decisions that are to be expected."""
        draft = PatchDraft(self.workspace, self.series, self.log, connections=self.connections, is_plan=True)
        return make_plan(draft, self.predicting_rules)

    def run(self, earlier: Trial | None = None, rounds: int = DEFAULT_ROUNDS) -> SearchResult:
        """Search, starting from the user's files. ``earlier`` is a run of those files."""
        earlier_run = self._log_earlier(earlier) if earlier else None
        repair_stated_defects(self.draft, self.predicting_rules)
        self._repair_from_files()
        self._run_awaited_checks()

        gate = self._run_rounds(earlier_run or self._run_gate_once(), rounds)
        self._run_comparison(gate)
        for _ in range(MAX_REMOVALS):
            harmful = self._run_bisection(gate)
            if harmful is None:
                break
            self.draft.drop([harmful])
            self._run_awaited_checks()
            gate = self._run_rounds(self._run_gate_once(), rounds)
            self._run_comparison(gate)

        decisions = self._draft_decisions(gate)
        effect = self._run_decisions(decisions, gate)
        return self._build_result(gate, decisions, effect)

    def _run(self, ids: tuple[str, ...], subject: str, rules: frozenset[str]) -> LoggedRun:
        run = LoggedRun(
            trial=self.run_scenarios(ids, subject),
            revision=self.workspace.revision,
            rules=rules,
            selection=ids,
            checks=frozenset(read_powers(self.workspace.files)),
        )
        self.log.runs.append(run)
        return run

    def _run_patch(self, ids: tuple[str, ...], purpose: str = "") -> LoggedRun:
        repairs = self.draft.repairs
        subject = f"with {format_count(len(repairs), 'edit')}" if repairs else "on your files"
        return self._run(ids, f"{subject}, {purpose}" if purpose else subject, self.draft.rule_ids)

    def _run_gate_once(self) -> LoggedRun:
        """Run the whole gate, unless it has run on the present files. A verdict is never sought twice."""
        return self.log.find_gate(self.workspace.revision) or self._run_patch(WHOLE_GATE)

    def _run_awaited_checks(self) -> None:
        """Start the stack if an edit waits for a check of keepalived. To learn that from the gate would cost two."""
        if self.draft.get_reasons(Hindrance.UNSEEN_CHECK):
            self._run_patch(SHORTEST_RUN, "to see whether keepalived's checks pass")
            self.draft.retry_withheld()

    def _run_rounds(self, latest: LoggedRun, rounds: int) -> LoggedRun:
        """Repair the failures of the latest run and of the following ones, and return the gate of the final files."""
        for _ in range(rounds):
            if addressed := self._repair_failures(latest):
                latest = self._run_patch(select_scenarios(addressed))
                continue
            self._take_back_edits()
            if self.log.find_gate(self.workspace.revision) is not None:
                break
            self._run_awaited_checks()
            latest = self._run_gate_once()

        self._take_back_edits()
        gate = self._run_gate_once()
        while self.draft.withdraw_unproven():
            gate = self._run_gate_once()
        return gate

    def _run_comparison(self, gate: LoggedRun) -> None:
        """Run the promises that the patch fails on the user's files, unless a run has tested them there."""
        ids = self.log.list_ids_to_compare(self._list_remaining(gate))
        if ids and self.draft.repairs:
            self.workspace.check_out({})
            self._run(ids, "on your files, for comparison", rules=frozenset())
            self.workspace.check_out(gate.revision)

    def _run_bisection(self, gate: LoggedRun) -> JudgedRepair | None:
        """Return an edit with which the stack fails what the user's files pass, if there is one."""
        originals = self.log.list_original_trials()
        worse = [failure for failure in self._list_remaining(gate) if is_worse(failure, originals)]
        if not worse or not self.draft.repairs:
            return None
        culprit = find_culprit(worse[0], self.draft.repairs, self.workspace, self.run_scenarios)
        return JudgedRepair(culprit, Proof.MADE_WORSE, (worse[0],)) if culprit else None

    def _run_decisions(self, decisions: Sequence[Repair], gate: LoggedRun) -> DecisionEffect:
        remaining = self._list_remaining(gate)
        if not may_repair(decisions, self._list_settled_rules(remaining, decisions), remaining):
            return DecisionEffect(was_run=False)
        return try_decisions(decisions, remaining, gate.trial, self.workspace, self.run_scenarios)

    def _log_earlier(self, trial: Trial) -> LoggedRun:
        """Add the user's own run. That of an older release has not looked at keepalived's checks."""
        checks = read_powers(self.workspace.files) if trial.keepalived_checks else {}
        run = LoggedRun(trial=trial, revision={}, checks=frozenset(checks))
        self.log.runs.append(run)
        return run

    def _repair_from_files(self) -> None:
        """Repair what the edits so far have uncovered, and what they or a run have made possible."""
        for rule in WARNING_RULES:
            self.draft.apply(rule, Basis.FILES)
        self.draft.retry_withheld()

    def _repair_failures(self, latest: LoggedRun) -> list[Failure]:
        """Apply edits for the failures of the latest run, and return those that a new edit is meant for."""

        def is_addressed(failure: Failure) -> bool:
            return not (self.draft.rule_ids - latest.rules).isdisjoint(failure.rules)

        for failure in latest.trial.failures:
            if not is_addressed(failure):
                self._apply_likeliest(failure)
        self._repair_from_files()
        return [failure for failure in latest.trial.failures if is_addressed(failure)]

    def _apply_likeliest(self, failure: Failure) -> None:
        """Apply the edits of the best rank that has any. Those of the other ranks wait until these prove too few."""
        rules = [rule for rule in _find_rules(failure.rules) if not rule.has_question]
        for rank in sorted({rule.rank for rule in rules}):
            results = [self.draft.apply(rule, Basis.FAILURE) for rule in rules if rule.rank == rank]
            if any(results):
                return

    def _take_back_edits(self) -> None:
        """Take back each edit whose check was not seen to pass, and each whose failures have all remained."""
        self.draft.withdraw_unproven()
        judged = [judge_repair(applied, self.log) for applied in self.draft.repairs if applied.basis is Basis.FAILURE]
        if unhelpful := [candidate for candidate in judged if candidate.proof is Proof.DID_NOT_HELP]:
            self.draft.drop(unhelpful)

    def _list_remaining(self, gate: LoggedRun) -> list[Failure]:
        return [*gate.trial.failures, *self.log.list_contradicted(gate)]

    def _draft_decisions(self, gate: LoggedRun) -> tuple[Repair, ...]:
        if remaining := self._list_remaining(gate):
            return self.draft.draft_decisions({rule for failure in remaining for rule in failure.rules})
        return self.draft.draft_risk_decisions()

    def _build_result(self, gate: LoggedRun, decisions: tuple[Repair, ...], effect: DecisionEffect) -> SearchResult:
        draft = self.draft
        remaining = self._list_remaining(gate)
        originals = self.log.list_original_trials()
        caused: set[Failure] = set()
        for judged in draft.dropped:
            if judged.proof is Proof.MADE_WORSE:
                caused.update(judged.failures)
        return SearchResult(
            revision=gate.revision,
            repairs=tuple(judge_repair(applied, self.log) for applied in draft.repairs),
            dropped=tuple(draft.dropped),
            decisions=decisions,
            decision_effect=effect,
            settled_by_decisions=self._list_settled_rules(remaining, decisions),
            not_editable={
                **draft.get_reasons(Hindrance.NO_SAFE_CHANGE),
                **draft.get_reasons(Hindrance.UNSEEN_CHECK),
                **draft.get_reasons(Hindrance.DECISION),  # those that are not drafted, because the gate has passed
            },
            questions=draft.get_reasons(Hindrance.CHOICE),
            without_edit=list_defects_without_edit(draft, decisions),
            findings=draft.original_findings,
            gate=gate.trial,
            contradicted=tuple(self.log.list_contradicted(gate)),
            unexplained=tuple(failure for failure in self.log.list_vanished(gate) if failure not in caused),
            comparison=compare(remaining, gate.trial, originals) if draft.repairs else PatchEffect(),
            original_starts=not never_starts(originals),
        )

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
