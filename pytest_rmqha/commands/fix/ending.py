"""How ``rmqha fix`` has ended, and what ``--json`` prints about it. docs/commands.md describes the keys."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.base.masking.known import masked_data
from pytest_rmqha.commands.fix.request import Request
from pytest_rmqha.procedures.fix.repairs import Repair
from pytest_rmqha.procedures.fix.search import SearchResult
from pytest_rmqha.results.runs.folder import MANIFEST
from pytest_rmqha.results.runs.manifest import DOCUMENT


@dataclass(frozen=True)
class Ending:
    """The exit code, and the further keys of the JSON object. A command that was refused has none."""

    exit_code: int
    details: Mapping[str, object] = field(default_factory=dict)

    def format_json(self) -> str:
        return json.dumps(masked_data({"exit_code": self.exit_code, **self.details}), indent=2)


def describe_plan(repairs: Sequence[Repair]) -> dict[str, object]:
    return {"edits": [_describe_repair(repair) for repair in repairs]}


def describe_outcome(request: Request, outcome: SearchResult) -> dict[str, object]:
    edits = [_describe_repair(judged.repair) | {"proof": judged.proof.name.lower()} for judged in outcome.repairs]
    decisions = [_describe_repair(decision) | {"question": decision.edit.question} for decision in outcome.decisions]
    report = outcome.gate.folder.absolute() / DOCUMENT
    return {
        "report": str(report) if report.is_file() else None,
        "manifest": str(report.with_name(MANIFEST)),
        "patch": str(request.patch_file),
        "edits": edits,
        "decisions_patch": str(request.decisions_file) if decisions else None,
        "decisions": decisions,
    }


def _describe_repair(repair: Repair) -> dict[str, str]:
    return {"rule": repair.rule.id, "purpose": repair.edit.purpose, "caution": repair.edit.caution}
