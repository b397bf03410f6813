"""How ``rmqha fix`` has ended, and what ``--json`` prints about it. docs/commands.md describes the keys."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field

from pytest_rmqha.base.masking.known import masked_data
from pytest_rmqha.edits.repairs import Repair
from pytest_rmqha.fix.command.request import Request
from pytest_rmqha.fix.output.fix import describe_deferral, describe_question
from pytest_rmqha.fix.plan import DeferredEdit, FixPlan
from pytest_rmqha.fix.proof import JudgedRepair
from pytest_rmqha.fix.search import SearchResult
from pytest_rmqha.results.runs.folder import MANIFEST
from pytest_rmqha.results.runs.manifest import DOCUMENT


@dataclass(frozen=True)
class Ending:
    """The exit code, and the further keys of the JSON object. A command that was refused has none."""

    exit_code: int
    details: Mapping[str, object] = field(default_factory=dict)

    def format_json(self) -> str:
        return json.dumps(masked_data({"exit_code": self.exit_code, **self.details}), indent=2)


def describe_plan(plan: FixPlan) -> dict[str, object]:
    return {
        "edits": [_describe_edit(judged) for judged in plan.repairs],
        "decisions": [_describe_decision(decision) for decision in plan.decisions],
        "deferred": [_describe_deferred(edit) for edit in plan.deferred],
        "questions": plan.questions,
        "without_edit": [*(finding.rule for finding in plan.without_edit), *plan.not_editable],
    }


def describe_outcome(request: Request, outcome: SearchResult) -> dict[str, object]:
    decisions = []
    for decision in outcome.decisions:
        repaired = outcome.decision_effect.list_repaired_labels(decision.rule.id)
        promise = decision.edit.tested_by
        if promise in outcome.decision_effect.averted_risks and outcome.decision_effect.has_kept_the_gate:
            repaired.append(promise)
        decisions.append(_describe_decision(decision) | {"repairs": repaired})
    report = outcome.gate.folder.absolute() / DOCUMENT
    return {
        "report": str(report) if report.is_file() else None,
        "manifest": str(report.with_name(MANIFEST)),
        "patch": str(request.patch_file),
        "edits": [_describe_edit(judged) for judged in outcome.repairs],
        "dropped": [_describe_edit(judged) for judged in outcome.dropped],
        "decisions_patch": str(request.decisions_file) if decisions else None,
        "decisions": decisions,
        "questions": outcome.questions,
        "worse_with_decisions": list(dict.fromkeys(failure.label for failure in outcome.decision_effect.caused)),
    }


def _describe_deferred(edit: DeferredEdit) -> dict[str, object]:
    return {"rule": edit.rule.id, "title": edit.rule.title, "purpose": edit.purpose, "reason": describe_deferral(edit)}


def _describe_edit(judged: JudgedRepair) -> dict[str, object]:
    return _describe_repair(judged.repair) | {"proof": judged.proof.name.lower()}


def _describe_decision(decision: Repair) -> dict[str, object]:
    return _describe_repair(decision) | {"question": describe_question(decision) if decision.needs_decision else ""}


def _describe_repair(repair: Repair) -> dict[str, object]:
    return {
        "rule": repair.rule.id,
        "title": repair.rule.title,
        "purpose": repair.edit.purpose,
        "caution": repair.caution,
        "other_ports": repair.reach.moved_ports,
    }
