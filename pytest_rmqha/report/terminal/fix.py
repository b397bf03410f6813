"""Describes the outcome of ``rmqha fix``: for the terminal, with secrets masked, and for the patches' comments."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pytest_rmqha.base.escaping import escape
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text_layout import wrap
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.config.diagnosis.rules import ALL_RULES
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.model.notes import format_count, format_list
from pytest_rmqha.procedures.fix.repairs import Repair
from pytest_rmqha.procedures.fix.search import JudgedRepair, Proof, SearchResult
from pytest_rmqha.procedures.fix.trials import Failure
from pytest_rmqha.procedures.rollout.steps import plan_steps
from pytest_rmqha.results.causes import list_changes
from pytest_rmqha.results.compare.files import SILENT, deployed_changes
from pytest_rmqha.results.model import Manifest

MAX_LINES = 24
MAX_LINE_LENGTH = 300
MAX_NAMES = 8
INDENT = "     "

PROOFS = {
    Proof.HELPED: "Failed before, and passes now: {failures}.",
    Proof.DID_NOT_HELP: "Failed before, and still fails: {failures}.",
    Proof.UNDECIDED: "Failed before: {failures}. No later run has decided whether this edit helps.",
    Proof.FILES_ONLY: "The files show this defect. No run has shown a failure because of it.",
}


def describe_proof(judged: JudgedRepair) -> str:
    return PROOFS[judged.proof].format(failures=_name_failures(judged.failures))


def describe_decision(decision: Repair) -> str:
    return decision.edit.question or "This follows from the decisions above."


def _name_failures(failures: Iterable[Failure]) -> str:
    return format_list(list(dict.fromkeys(failure.label for failure in failures)), MAX_NAMES)


def format_plan(repairs: Sequence[Repair], width: int) -> list[str]:
    """Return the edits that the files alone justify."""
    if not repairs:
        return ["The files alone justify no edit. Without --plan, the gate looks for failures to repair."]
    lines = ["Edits that the files alone justify (not tested; nothing was written):"]
    for number, repair in enumerate(repairs, 1):
        lines += _format_repair(number, repair, "", width)
    return lines


def format_outcome(outcome: SearchResult, gate: Manifest, width: int) -> list[str]:
    """Return the edits, the decisions and the suggestions. ``gate`` is the manifest of the outcome's gate."""
    edits = []
    for number, judged in enumerate(outcome.repairs, 1):
        edits += _format_repair(number, judged.repair, describe_proof(judged), width)

    decisions = []
    for number, decision in enumerate(outcome.decisions, 1):
        decisions += _format_repair(number, decision, describe_decision(decision), width)

    dropped = [f"{judged.repair.edit.purpose} {describe_proof(judged)}" for judged in outcome.dropped]
    sections = {
        "Edits:": edits,
        "Dropped, because they did not help:": _format_items(dropped, width),
        "Decisions, which are yours to make (not tested):": decisions,
        "Suggestions, for which there is no edit:": _format_items(_list_suggestions(outcome, gate), width),
        "Warnings:": _format_items(list_warnings(outcome), width),
    }
    lines = []
    for title, body in sections.items():
        if body:
            lines += ["", title, *body]
    return lines


def _format_items(items: Iterable[str], width: int) -> list[str]:
    lines = []
    for item in items:
        lines += wrap(item, width, first="  - ", rest="    ")
    return lines


def _format_repair(number: int, repair: Repair, sentence: str, width: int) -> list[str]:
    lines = wrap(f"{repair.edit.purpose} [{repair.rule.id}]", width, first=f"{number:>3}. ", rest=INDENT)
    paragraphs = [sentence, describe_deployment(repair.files_before, repair.files_after)]
    if repair.edit.caution:
        paragraphs.append(f"Caution: {repair.edit.caution}")
    for paragraph in filter(None, paragraphs):
        lines += wrap(paragraph, width, first=INDENT, rest=INDENT)

    for change in deployed_changes(repair.files_before, repair.files_after, clean):
        note = f": {change.note}" if change.note else ""
        if change.note == SILENT:
            note = f": changed {SILENT}"
        lines.append(sanitise(escape(f"{INDENT}{change.name} of {', '.join(change.members)}{note}")))
        lines += [sanitise(f"{INDENT}  {truncate(line, MAX_LINE_LENGTH)}") for line in change.lines[:MAX_LINES]]
        if len(change.lines) > MAX_LINES:
            lines.append(f"{INDENT}  and {format_count(len(change.lines) - MAX_LINES, 'more line')}")
    return lines


def describe_deployment(before: Configuration, after: Configuration) -> str:
    """Say what makes a change take effect on a running stack, in the steps of a rollout."""
    steps = [str(step) for step in plan_steps(before, after)]
    return f"To deploy it: {'; '.join(steps)}." if steps else ""


def _list_suggestions(outcome: SearchResult, gate: Manifest) -> list[str]:
    """Return the advice of the remaining failures, except what an edit or a decision has taken up."""
    drafted = [*outcome.decisions, *(judged.repair for judged in outcome.dropped)]
    taken_up = {repair.rule.fix for repair in drafted} | {rule.fix for rule in outcome.settled_by_decisions}
    obstacles = {rule.fix: outcome.not_editable[rule.id] for rule in ALL_RULES if rule.id in outcome.not_editable}

    suggestions = []
    for change in list_changes(gate.scenarios):
        if change.fix in taken_up:
            continue
        sentences = [f"{', '.join(change.ids)}: {change.fix}"]
        if change.positions:
            sentences.append(f"See {format_list(change.positions, MAX_NAMES)}.")
        if change.fix in obstacles:
            sentences.append(f"No edit was made, because {obstacles.pop(change.fix)}.")
        suggestions.append(" ".join(sentences))
    suggestions += [f"{fix} No edit was made, because {reason}." for fix, reason in obstacles.items()]
    suggestions += [f"The files are refused: {line}" for line in gate.refused]
    return suggestions


def list_warnings(outcome: SearchResult) -> list[str]:
    """Return the reasons to distrust the patch or its result."""
    warnings = []
    comparison = outcome.comparison
    if comparison.worse:
        warnings.append(
            f"DO NOT APPLY THE PATCH. Your files pass what the patched ones fail: {', '.join(comparison.worse)}."
        )
    if comparison.unknown:
        warnings.append(f"No run has shown that the patch does not harm: {', '.join(comparison.unknown)}.")
    if outcome.contradicted:
        names = _name_failures(outcome.contradicted)
        warnings.append(
            f"Failed in another run of the same files, which counts although the gate did not fail: {names}."
        )
    if outcome.unexplained:
        names = _name_failures(outcome.unexplained)
        warnings.append(f"Failed earlier and passes now, but no edit was meant for it, so it may fail again: {names}.")
    return warnings
