"""Builds what ``--json`` prints: a plan or a verdict, with the exit code. docs/commands.md describes the keys."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.base.masking.known import masked_data
from pytest_rmqha.cli.output.console import get_command
from pytest_rmqha.cli.output.refusal import describe_refusal
from pytest_rmqha.cli.output.spelling import spell_options
from pytest_rmqha.importers.describe import COLUMNS
from pytest_rmqha.model.change_selection import ChangeSelection
from pytest_rmqha.model.findings.difference import Difference
from pytest_rmqha.model.findings.finding import WARNING, Finding, FindingKind, select_errors
from pytest_rmqha.model.findings.known_failures import Baseline
from pytest_rmqha.model.findings.loss import Loss, format_confirmation
from pytest_rmqha.model.findings.notes import CLIENT_LIMIT
from pytest_rmqha.model.findings.stored_differences import store_assumption
from pytest_rmqha.model.setting_changes import ListedDifference
from pytest_rmqha.plan.forecast import Forecast
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plan.output.faults import name_faults
from pytest_rmqha.plan.output.outlook import list_obstacles
from pytest_rmqha.plan.plan import Plan
from pytest_rmqha.plugin.stash import PLAN, RUN, get_forecast
from pytest_rmqha.report.ci.saved_plan import SavedFinding
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.final_line import format_final_lines, name_result
from pytest_rmqha.report.terminal.findings import count_findings, get_promise_title
from pytest_rmqha.report.wording.causes import describe_cause
from pytest_rmqha.report.wording.known_draft import draft_run, format_draft
from pytest_rmqha.report.wording.selection import describe_selection
from pytest_rmqha.results.experiments import Experiment, group_experiments, list_ids
from pytest_rmqha.results.known.entries import ComparedFailure
from pytest_rmqha.results.model import Manifest, RunProblem, Untested, name_outcome, worst
from pytest_rmqha.results.runs.folder import MANIFEST
from pytest_rmqha.results.runs.manifest import DOCUMENT
from pytest_rmqha.results.upgrade_findings import UpgradeBlocker
from pytest_rmqha.results.verdict.assessment import Assessment, RunVerdict, assess
from pytest_rmqha.results.verdict.causes import Cause
from pytest_rmqha.results.verdict.exit_code import SAFE
from pytest_rmqha.results.verdict.places import JoinedCause, list_parts
from pytest_rmqha.results.verdict.untested import collect_notes, collect_untested
from pytest_rmqha.rules.catalogue import RULES_BY_ID

Document = dict[str, Any]
ENDED_ABNORMALLY = "INCOMPLETE: the session failed or was interrupted after it had written its result."


def format_document(
    config: pytest.Config | None, result: Manifest | None, exit_code: int, refusal: BaseException | None = None
) -> str:
    """Return the JSON text. ``result`` is the manifest on disk, and ``refusal`` the error that ended the session."""
    document: Document = {"exit_code": exit_code}
    if config is not None and result is not None:
        assessment = assess(result)
        document |= describe_result(assessment, config.stash[RUN].folder, get_command(config))
        document |= _describe_losses(result.losses, result.unused_confirmations)
        document |= _describe_differences(result.differences)
        if result.baseline:
            document |= _describe_comparison(assessment.known_failures, draft_run(assessment), result.baseline)
        document |= _describe_selection(result.selection)
        has_failed_afterwards = exit_code != SAFE and assessment.exit_code == SAFE
        if has_failed_afterwards and not assessment.failed:
            document |= {"verdict": ENGLISH(f"verdict_{RunVerdict.INCOMPLETE}"), "summary": ENDED_ABNORMALLY}
    elif config is not None and (forecast := get_forecast(config)) and forecast.inputs.settings.plan:
        document |= _describe_run(config.stash[PLAN], forecast.inputs)
        document |= _describe_forecast(config.stash[PLAN], forecast)
        document |= _describe_selection(config.stash[RUN].facts.get("selection"))
    elif refusal is not None:
        document |= describe_refusal(refusal)
    return json.dumps(masked_data(document), indent=2)


def _describe_run(plan: Plan, inputs: Inputs) -> Document:
    """Return the stack that a run would start, and the experiments that it would make."""
    experiments = []
    for experiment, fault in name_faults(plan).items():
        scenarios = [{"id": scenario.id, "title": scenario.title} for scenario in dict.fromkeys(experiment.scenarios)]
        seconds = round(plan.durations[experiment].seconds)
        experiments.append({"fault": fault.text, "scenarios": scenarios, "seconds": seconds})
    stack = inputs.description
    return {
        "series": plan.settings.version,
        "hosts": [dict(zip(COLUMNS, row, strict=True)) for row in stack.rows],
        "entry_point": stack.entry_point,
        "assumptions": stack.assumptions,
        "substitutions": stack.substitutions,
        "ignored": stack.ignored,
        "experiments": experiments,
        "seconds": round(plan.seconds),
        "deselected": [{"ids": test.ids, "reason": test.reason} for test in plan.deselected],
    }


def _describe_selection(selection: ChangeSelection | None) -> Document:
    if selection is None:
        return {}
    return {"selection": asdict(selection) | {"text": describe_selection(ENGLISH, selection)}}


def _describe_forecast(plan: Plan, forecast: Forecast) -> Document:
    """Return what the files show about that run."""
    inputs = forecast.inputs
    document: Document = {
        "findings": [str(finding) for finding in inputs.static_findings],
        "defects": _describe_defects(forecast),
    }
    document |= _describe_losses(inputs.deployed.losses, inputs.deployed.unused_confirmations)
    document |= _describe_differences(inputs.deployed.listed_differences)
    if inputs.compares_failures:
        draft = format_draft(forecast.baseline, forecast.comparison, inputs.deployed.losses)
        document |= _describe_comparison(forecast.comparison, draft, forecast.baseline)
    counts = count_findings(forecast.findings)
    return document | {
        "counts": {f"{kind}s": counts[kind] for kind in (*FindingKind, WARNING)},
        "deviations": forecast.draft_deviations(),
        "expected_verdict": plan.expected_verdict,
        "errors": _describe_errors(inputs.static_findings),
        "client_limit": inputs.gate.client_limit_note.text,
        "obstacles": list_obstacles(plan),
        "upgrade_blockers": [_describe_blocker(blocker) for blocker in inputs.upgrade_blockers],
    }


def _describe_comparison(items: Sequence[ComparedFailure], draft: str, baseline: Baseline) -> Document:
    return {
        "known_failures": [asdict(item) for item in items],
        "draft": draft,
        "queue_changes": [asdict(change) for change in baseline.queue_changes],
        "new_assumptions": [_describe_assumption(assumption) for assumption in baseline.new_assumptions],
    }


def _describe_differences(differences: Sequence[ListedDifference] | None) -> Document:
    return {} if differences is None else {"differences": [asdict(difference) for difference in differences]}


def _describe_losses(losses: Sequence[Loss], unused_confirmations: Sequence[str]) -> Document:
    return {
        "losses": [asdict(loss) | {"confirmation": format_confirmation(loss)} for loss in losses],
        "unused_confirmations": unused_confirmations,
    }


def _describe_assumption(assumption: Difference) -> Document:
    return store_assumption(assumption).model_dump(mode="json") | {"is_blocking": assumption.is_blocking}


def _describe_defects(forecast: Forecast) -> list[Document]:
    defects = [defect for defect in forecast.findings if defect.rule]
    causing_lines = forecast.inputs.deployed.find_causing_lines(defects)
    documents = []
    for defect in defects:
        is_deployed = defect in forecast.old_findings
        line = None if is_deployed else causing_lines.get(defect)
        comparison = {"is_new": forecast.is_new(defect), "is_deployed": is_deployed, "changed_line": line}
        documents.append(_save_finding(defect).model_copy(update=comparison).model_dump())
    return documents


def _describe_errors(findings: Sequence[Finding]) -> list[Document]:
    """Return the errors that no rule has found. They are not compared, so they lack the keys for that."""
    errors = [error for error in select_errors(findings) if not error.rule]
    return [_save_finding(error).model_dump(exclude_unset=True) for error in errors]


def _save_finding(finding: Finding) -> SavedFinding:
    rule = RULES_BY_ID.get(finding.rule)
    return SavedFinding(
        file=finding.file,
        line=finding.line or None,
        rule=finding.rule,
        cause=rule.cause if rule else None,
        title=rule.title if rule else None,
        fix=finding.fix if rule else None,
        severity=finding.severity,
        message=finding.text,
        promise=finding.promise or None,
        promise_title=get_promise_title(finding) or None,
        kind=finding.kind,
        is_accepted=finding.is_accepted,
        harm=finding.harm.value,
        subject=finding.subject,
        depends_on=finding.depends_on or None,
    )


def _describe_blocker(blocker: UpgradeBlocker) -> Document:
    place = blocker.location
    return {"id": blocker.id, "file": place.file, "line": place.line, "message": blocker.message, "fix": place.fix}


def describe_result(assessment: Assessment, folder: Path, command: str) -> Document:
    manifest = assessment.manifest
    records = manifest.scenarios
    report = folder / DOCUMENT
    causes = [_describe_cause(manifest, cause) for cause in assessment.causes]
    remedies = [_describe_cause(manifest, cause) for cause in assessment.single_causes]
    changes = [{"fix": each["fix"], "lines": each["lines"], "ids": each["ids"]} for each in remedies if each["fix"]]
    return {
        "verdict": name_result(assessment.verdict),
        "summary": spell_options(" ".join(format_final_lines(assessment)), command),
        "report": str(report) if report.is_file() else None,
        "manifest": str(folder / MANIFEST),
        "experiments": [_describe_experiment(experiment) for experiment in group_experiments(records)],
        "problems": _describe_problems(assessment.problems),
        "untested": [_describe_untested(item) for item in collect_untested(manifest)],
        "client_limit": next((note.text for note in collect_notes(manifest) if note.kind == CLIENT_LIMIT), None),
        "causes": causes,
        "changes": changes,
    }


def _describe_cause(manifest: Manifest, cause: Cause) -> Document:
    text = describe_cause(ENGLISH, manifest, cause)
    return {
        "kind": cause.kind.value,
        "rule": cause.rule or None,
        "title": text.title,
        "lines": cause.positions,
        "ids": cause.ids,
        "links": [{"link": broken.link, **asdict(broken)} for broken in cause.broken_links],
        "seen": text.seen,
        "computed": text.computed,
        "state": text.state,
        "leads": [asdict(lead) for lead in cause.leads],
        "fix": text.fix,
        "rules": [part.rule for part in list_parts(cause) if part.rule],
        "blocks": [asdict(block) for block in cause.replacement.blocks] if isinstance(cause, JoinedCause) else [],
    }


def _describe_experiment(experiment: Experiment) -> Document:
    return {
        "fault": experiment.title,
        "ids": list_ids(experiment.records),
        "result": name_outcome(experiment.outcome),
        "lost": experiment.lost,
        "unverified": experiment.undecided,
        "outage": experiment.outage,
        "needed_repair": experiment.needed_repair,
        "is_lower_limit": experiment.is_lower_limit,
    }


def _describe_problems(problems: Sequence[RunProblem]) -> list[Document]:
    """Return an entry for each test. Refused lines have no test, and share one without ids."""
    problems_by_test: dict[str, list[RunProblem]] = {}
    for problem in problems:
        problems_by_test.setdefault(problem.nodeid, []).append(problem)

    entries = []
    for group in problems_by_test.values():
        messages = [problem.message for problem in group]
        result = worst(problem.result for problem in group)
        entries.append({"ids": group[0].ids, "result": result, "messages": messages})
    return entries


def _describe_untested(item: Untested) -> Document:
    return {"code": item.code, "text": item.text, "names": item.names, "ids": item.ids}
