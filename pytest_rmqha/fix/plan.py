"""Makes the edits that need no run, and accounts for every other defect that ``rmqha verify --plan`` names."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from pytest_rmqha.agreement.harms import DECISIONS
from pytest_rmqha.edits.repairs import Basis, Repair
from pytest_rmqha.fix.patch.draft import Hindrance, PatchDraft
from pytest_rmqha.fix.proof import JudgedRepair, judge_repair
from pytest_rmqha.model.findings.finding import Finding, FindingKind
from pytest_rmqha.rules.catalogue import ALL_RULES
from pytest_rmqha.rules.engine.rule import Rule
from pytest_rmqha.rules.engine.stack_findings import list_findings


@dataclass(frozen=True)
class DeferredEdit:
    """An edit that waits for a run. Without a ``reason``, it waits until a promise fails because of its defect."""

    rule: Rule
    purpose: str
    reason: str = ""


@dataclass(frozen=True, kw_only=True)
class FixPlan:
    """What a search would begin with, and what it would leave to a run or to the user."""

    repairs: tuple[JudgedRepair, ...]
    deferred: tuple[DeferredEdit, ...]
    decisions: tuple[Repair, ...]
    questions: dict[str, str]
    """By rule id, what the user must choose before anything can be drafted."""
    not_editable: dict[str, str]
    """By rule id, why its edit could not be made."""
    without_edit: tuple[Finding, ...]
    """The first defect of each rule that has no edit for it."""
    findings: Sequence[Finding] = ()
    """Those of the user's own files, which say how to word each remedy."""


def make_plan(draft: PatchDraft, predicting_rules: Sequence[Rule]) -> FixPlan:
    repair_stated_defects(draft, predicting_rules)
    decisions = draft.draft_decisions(suspected_ids=())
    awaiting_checks = draft.get_reasons(Hindrance.UNSEEN_CHECK)
    deferred = []
    without_edit = []
    for rule, finding in _list_open_rules(draft, decisions):
        if rule.edit is None:
            if finding.kind is FindingKind.DEFECT:
                without_edit.append(finding)
        elif rule.id in awaiting_checks:
            deferred.append(DeferredEdit(rule, rule.edit.purpose, awaiting_checks[rule.id]))
        elif draft.rehearse(rule):
            deferred.append(DeferredEdit(rule, rule.edit.purpose))
        elif finding.kind is FindingKind.DEFECT and not draft.is_withheld(rule):
            without_edit.append(finding)
    return FixPlan(
        repairs=tuple(judge_repair(applied, draft.log) for applied in draft.repairs),
        deferred=tuple(deferred),
        decisions=decisions,
        questions=draft.get_reasons(Hindrance.CHOICE),
        not_editable=draft.get_reasons(Hindrance.NO_SAFE_CHANGE),
        without_edit=tuple(without_edit),
        findings=draft.original_findings,
    )


def list_defects_without_edit(draft: PatchDraft, decisions: Sequence[Repair]) -> tuple[Finding, ...]:
    """Return the first remaining defect of each rule for which no edit was tried."""
    dropped_edits = [judged.repair.edit for judged in draft.dropped]
    defects = []
    for rule, finding in _list_open_rules(draft, decisions):
        was_tried = draft.is_withheld(rule) or rule.edit in dropped_edits
        if finding.kind is FindingKind.DEFECT and not was_tried:
            defects.append(finding)
    return tuple(defects)


def _list_open_rules(draft: PatchDraft, decisions: Sequence[Repair]) -> list[tuple[Rule, Finding]]:
    """Return the rules whose findings no edit or decision deals with, worst first, each with its first finding."""
    final_files = decisions[-1].files_after if decisions else draft.workspace.files
    open_ids = {finding.rule for finding in list_findings(final_files, draft.series)}
    open_ids.update(draft.get_reasons(Hindrance.UNSEEN_CHECK))
    open_ids -= {rule.id for rule in ALL_RULES if rule.cause in DECISIONS}  # the agreement's drafts name these
    open_ids -= {applied.rule.id for applied in (*draft.repairs, *decisions)}

    unlisted = {rule.id: rule for rule in ALL_RULES if rule.id in open_ids}
    rules = []
    for finding in draft.original_findings:
        if finding.rule in unlisted:
            rules.append((unlisted.pop(finding.rule), finding))
    return rules


def repair_stated_defects(draft: PatchDraft, predicting_rules: Sequence[Rule]) -> None:
    """Apply the edits that need no failure. Only the findings of ``rmqha verify --plan`` are considered."""
    stated_ids = {finding.rule for finding in draft.original_findings}
    for rule in ALL_RULES:
        if rule.id in stated_ids:
            draft.apply(rule, Basis.FILES)
    for rule in predicting_rules:
        if rule.id in stated_ids and _may_act_on_prediction(rule, draft):
            draft.apply(rule, Basis.PREDICTION)
    draft.retry_withheld()


def _may_act_on_prediction(rule: Rule, draft: PatchDraft) -> bool:
    """A run of the user's files overrules the prediction. A decision is only drafted, so it needs no confirmation."""
    if rule.predicts is None or any(run.trial.has_decided(rule.predicts.promise) for run in draft.log.runs):
        return False
    return rule.has_question or rule.is_confirmed_for(draft.series)
