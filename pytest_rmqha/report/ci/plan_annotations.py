"""Turns the output of ``rmqha verify --plan --json`` into annotations, with what fails the check first."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.model.findings.finding import ERROR, WARNING, FindingKind, describe_expected_failure
from pytest_rmqha.model.findings.known_failures import MADE_FOR
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.changes import CitedLine
from pytest_rmqha.report.ci.annotations import (
    Annotation,
    AnnotationLevel,
    Checkout,
    annotate_assumptions,
    annotate_losses,
)
from pytest_rmqha.report.ci.saved_plan import SavedFinding, SavedPlan
from pytest_rmqha.report.locales.translator import ENGLISH

MAX_PLACES = 12
"""The unchanged lines that the annotation of a changed line names."""


def build_plan_annotations(plan: SavedPlan, checkout: Checkout) -> list[Annotation]:
    """Return the annotations by level, and within a level in the plan's order. A failed plan always gets an error."""
    findings = [finding for finding in (*plan.errors, *plan.defects) if not _is_known(finding)]
    annotations = list(_annotate_findings(findings, checkout))
    annotations += annotate_assumptions(plan.new_assumptions, checkout.make_relative)
    annotations += annotate_losses(plan.losses, checkout.make_relative, is_judged=plan.exit_code != 0)
    if missing := [sanitise(item.message) for item in plan.known_failures or () if MADE_FOR in item.causes]:
        annotations.append(Annotation(AnnotationLevel.ERROR, ENGLISH("known_smaller"), "\n".join(missing)))
    has_error = any(annotation.level is AnnotationLevel.ERROR for annotation in annotations)
    if plan.exit_code != 0 and not has_error:
        lines = [*plan.obstacles, f"The plan exited with {plan.exit_code}. The job's log has the details."]
        annotations.append(Annotation(AnnotationLevel.ERROR, "the plan failed", "\n".join(map(sanitise, lines))))
    levels = list(AnnotationLevel)
    return sorted(dict.fromkeys(annotations), key=lambda annotation: levels.index(annotation.level))


def _is_known(finding: SavedFinding) -> bool:
    if finding.severity == ERROR:
        return False
    return not finding.is_new if finding.kind is FindingKind.DEFECT else finding.is_deployed


def _annotate_findings(findings: Sequence[SavedFinding], checkout: Checkout) -> Iterator[Annotation]:
    """Yield an annotation for each finding, but only one for all that a changed line causes in unchanged files."""
    consequences: dict[tuple[CitedLine, str, FindingKind | None], list[SavedFinding]] = {}
    for finding in findings:
        line = finding.changed_line
        if line and checkout.make_relative(line.file):
            consequences.setdefault((line, finding.rule, finding.kind), []).append(finding)
        else:
            yield _annotate(finding, checkout)
    for (line, _, _), its_findings in consequences.items():
        yield _annotate_changed_line(line, its_findings, checkout)


def _annotate_changed_line(line: CitedLine, findings: Sequence[SavedFinding], checkout: Checkout) -> Annotation:
    places = [f"{checkout.make_relative(finding.file) or finding.file}:{finding.line or 1}" for finding in findings]
    moved = findings[0].model_copy(update={"file": line.file, "line": line.line, "subject": ""})
    annotation = _annotate(moved, checkout)
    found_in = sanitise(f"Found in unchanged lines: {format_list(places, MAX_PLACES)}")
    return replace(annotation, text=f"{annotation.text}\n{found_in}")


def _annotate(finding: SavedFinding, checkout: Checkout) -> Annotation:
    level, title = _classify(finding)
    if finding.rule:
        title += f" [{finding.rule}]"
    if finding.subject:
        title += f" {finding.subject}"

    file = checkout.make_relative(finding.file)
    if not file:
        place = f"{finding.file}:{finding.line}" if finding.line else finding.file
        return Annotation(level, sanitise(title), _describe(finding, place))
    return Annotation(level=level, title=sanitise(title), text=_describe(finding), file=file, line=finding.line or 1)


def _describe(finding: SavedFinding, place: str = "") -> str:
    """Return the title of the finding's cause, what was found, and the remedy, each on a line of its own."""
    statement = f"{place}: {finding.message}" if place else finding.message
    if finding.depends_on:
        statement += f"; the harm depends on {finding.depends_on}"
    if finding.promise:
        statement += f". {describe_expected_failure(finding.promise)}"
    if finding.promise_title:
        statement += f' ("{finding.promise_title}")'

    lines = [f"{finding.title}.", statement] if finding.title else [statement]
    if finding.fix:
        lines.append(f"Fix: {finding.fix}")
    return "\n".join(map(sanitise, lines))


def _classify(finding: SavedFinding) -> tuple[AnnotationLevel, str]:
    """Return the level, and the words with which the title begins."""
    if finding.severity == ERROR:
        return AnnotationLevel.ERROR, "invalid configuration"
    if finding.kind is not FindingKind.DEFECT:
        return AnnotationLevel.WARNING, finding.kind or WARNING
    return AnnotationLevel.ERROR, "new defect"
