"""Describes the outcome of ``rmqha fix``: for the terminal, with secrets masked, and for the patches' comments."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.text.short_paths import join_copies
from pytest_rmqha.base.text.text_layout import wrap, wrap_all
from pytest_rmqha.edits.repairs import Repair
from pytest_rmqha.edits.workspace import Revision
from pytest_rmqha.fix.decisions import DecisionEffect, select_naming
from pytest_rmqha.fix.output.edit_diff import format_diff
from pytest_rmqha.fix.plan import DeferredEdit, FixPlan
from pytest_rmqha.fix.proof import JudgedRepair, Proof
from pytest_rmqha.fix.search import SearchResult
from pytest_rmqha.fix.trials import Failure
from pytest_rmqha.model.findings.finding import Finding, describe_expected_failure
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.causes import describe_cause
from pytest_rmqha.results.verdict.assessment import Assessment
from pytest_rmqha.rules.catalogue import ALL_RULES, RULES_BY_ID
from pytest_rmqha.rules.definitions.streams import UNSYNCED_STREAM
from pytest_rmqha.rules.engine.rule import Prediction, Rule
from pytest_rmqha.scenarios.catalogue import CATALOGUE

MAX_NAMES = 8
INDENT = "     "
QUESTIONS = "Questions, which your files do not answer:"

PROOFS = {
    Proof.HELPED: "Failed before, and passes now: {failures}.",
    Proof.DID_NOT_HELP: "Failed before, and still fails: {failures}.",
    Proof.UNDECIDED: "Failed before: {failures}. No later run has decided whether this edit helps.",
    Proof.FILES_ONLY: "The files alone justify this edit. No run has shown a failure without it.",
    Proof.PREDICTED: "{expectation} without this edit. That is a prediction: no run was made to show it.",
    Proof.MADE_WORSE: "Passes on your files, and fails with this edit: {failures}.",
}


def describe_proof(judged: JudgedRepair) -> str:
    prediction = judged.repair.rule.predicts
    expectation = _describe_prediction(prediction) if prediction else ""
    return PROOFS[judged.proof].format(failures=_name_failures(judged.failures), expectation=expectation)


def _describe_prediction(prediction: Prediction) -> str:
    scenario = CATALOGUE.get(prediction.promise)
    promise = f'{scenario.id} ("{scenario.title}")' if scenario else prediction.promise
    expectation = describe_expected_failure(promise)
    return f"{expectation} in some runs" if prediction.is_race else expectation


def describe_deferral(edit: DeferredEdit) -> str:
    if edit.reason:
        return escape(f"It is not made yet, because {edit.reason}.")
    return "It waits until a scenario has failed because of this."


def describe_question(decision: Repair) -> str:
    if not decision.needs_decision:
        return "This follows from the decisions above."
    sentences = [decision.edit.question]
    if decision.reach.doubts:
        sentences.append(f"Is it safe, although {'; and '.join(decision.reach.doubts)}?")
    return escape(" ".join(filter(None, sentences)))


def describe_decision(decision: Repair, effect: DecisionEffect) -> str:
    """Return the question, and what the run with all decisions has shown about the failures that name this one."""
    own_effect = _describe_effect(effect, decision.rule.id)
    promise = decision.edit.tested_by
    if promise in effect.averted_risks:
        own_effect = f"{promise} is expected to fail without it, and has passed with it. {own_effect}".strip()
    return f"{describe_question(decision)} {own_effect or 'No run shows that it helps.'}"


def describe_decisions(effect: DecisionEffect) -> str:
    if not effect.was_run:
        return "The decisions were not tested, because no remaining failure points to them."
    if not effect.risks:
        return f"Only the failed scenarios were run with the decisions. {_describe_effect(effect)}"
    sentences = [f"The whole gate and {', '.join(effect.risks)} were run with the decisions.", _describe_effect(effect)]
    if effect.unproven:
        sentences.append(f"No run has shown that the decisions do not harm: {format_list(effect.unproven, MAX_NAMES)}.")
    elif not effect.remaining and not effect.caused:
        sentences.append("Every scenario has passed.")
    return " ".join(filter(None, sentences))


def _describe_effect(effect: DecisionEffect, rule: str = "") -> str:
    names_by_result = {
        "Repaired": format_list(effect.list_repaired_labels(rule), MAX_NAMES),
        "Still failing": _name_failures(select_naming(effect.remaining, rule)),
        "Undecided": _name_failures(select_naming(effect.undecided, rule)),
        "MADE WORSE by the decisions": _name_failures(effect.caused),
    }
    return " ".join(f"{result}: {names}." for result, names in names_by_result.items() if names)


def list_cautions(repair: Repair) -> list[str]:
    """Return what the edit does in production that no run shows."""
    others = [f"port {port}" for port in repair.reach.moved_ports]
    others += [f"the address {address}" for address in repair.reach.moved_addresses]
    cautions = []
    if others:
        cautions.append(escape(f"This also changes when the VIP moves for {', '.join(others)}."))
    if repair.caution:
        cautions.append(f"Caution: {repair.caution}")
    return cautions


def _name_failures(failures: Iterable[Failure]) -> str:
    return format_list(list(dict.fromkeys(failure.label for failure in failures)), MAX_NAMES)


def format_plan(plan: FixPlan, originals: Revision, width: int) -> list[str]:
    """Return the edits and decisions that need no run. ``originals`` has the user's version of each edited file."""
    edits = [(judged.repair, describe_proof(judged)) for judged in plan.repairs]
    decisions = [(decision, describe_question(decision)) for decision in plan.decisions]
    deferred = _add_titles((edit.rule.id, f"{edit.purpose} {describe_deferral(edit)}") for edit in plan.deferred)
    suggestions = [_describe_defect(finding) for finding in plan.without_edit] + _list_obstacles(plan)
    sections = {
        "Edits that need no run (not tested; nothing was written):": _format_repairs(edits, originals, width),
        "Left until after a run:": _format_items(deferred, width),
        QUESTIONS: _format_questions(plan.questions, width),
        "Decisions, which are yours to make (not tested):": _format_repairs(decisions, originals, width),
        "Suggestions, for which there is no edit:": _format_items(suggestions, width),
    }
    lines = _join_sections(sections)[1:]
    return lines or ["No edit can be made before a run. Without --plan, the gate looks for failures to repair."]


def format_outcome(outcome: SearchResult, gate: Assessment, originals: Revision, width: int) -> list[str]:
    """Return the edits, the decisions and the suggestions. ``gate`` is the assessment of the outcome's gate."""
    effect = outcome.decision_effect
    edits = [(judged.repair, describe_proof(judged)) for judged in outcome.repairs]
    decisions = [(decision, describe_decision(decision, effect)) for decision in outcome.decisions]
    decision_lines = _format_repairs(decisions, originals, width)
    if decisions:
        decision_lines += wrap(describe_decisions(effect), width, first="  ", rest="  ")

    dropped = _add_titles(
        (judged.repair.rule.id, f"{judged.repair.edit.purpose} {describe_proof(judged)}") for judged in outcome.dropped
    )
    sections = {
        "Edits:": _format_repairs(edits, originals, width),
        "Dropped, because they did not help or did harm:": _format_items(dropped, width),
        QUESTIONS: _format_questions(outcome.questions, width),
        "Decisions, which are yours to make:": decision_lines,
        "Suggestions, for which there is no edit:": _format_items(_list_suggestions(outcome, gate), width),
        "Warnings:": _format_items(list_warnings(outcome), width),
    }
    return _join_sections(sections)


def _join_sections(sections: Mapping[str, list[str]]) -> list[str]:
    lines = []
    for title, body in sections.items():
        if body:
            lines += ["", title, *body]
    return lines


def _format_items(items: Iterable[str], width: int) -> list[str]:
    return wrap_all(items, width, first="  - ", rest="    ")


def _format_questions(questions: Mapping[str, str], width: int) -> list[str]:
    return _format_items(_add_titles(questions.items()), width)


def _format_title(rule_id: str, *further_ids: str) -> str:
    """Return the title of a cause, with the ids of its rules."""
    rule_ids = ", ".join([rule_id, *further_ids])
    return f"{RULES_BY_ID[rule_id].title} [{rule_ids}]"


def _add_titles(ids_and_texts: Iterable[tuple[str, str]]) -> list[str]:
    """Put each rule's title before its text. Rules with the same cause and text share an item."""
    ids_by_item: dict[tuple[str, str], list[str]] = {}
    for rule_id, text in ids_and_texts:
        ids_by_item.setdefault((RULES_BY_ID[rule_id].cause, text), []).append(rule_id)
    return [escape(f"{_format_title(*rule_ids)}. {text}") for (_, text), rule_ids in ids_by_item.items()]


def _format_repairs(repairs: Iterable[tuple[Repair, str]], originals: Revision, width: int) -> list[str]:
    """Format each repair with its sentence and its diff."""
    lines = []
    for number, (repair, sentence) in enumerate(repairs, 1):
        lines += wrap(_format_title(repair.rule.id), width, first=f"{number:>3}. ", rest=INDENT)
        lines += wrap_all([repair.edit.purpose, sentence, *list_cautions(repair)], width, first=INDENT, rest=INDENT)
        before = {**originals, **repair.before}
        after = {**originals, **repair.after}
        lines += [INDENT + line for line in format_diff(before, after, width - len(INDENT), originals)]
    return lines


def _list_wordings(rules: Iterable[Rule]) -> set[str]:
    wordings = set()
    for rule in rules:
        wordings.update([rule.fix, *rule.fix_variants.values()])
    return wordings


def _describe_defect(finding: Finding) -> str:
    return escape(f"{_format_title(finding.rule)}. {finding.fix} Found: {clean(finding.text)}.")


def _list_obstacles(plan: FixPlan) -> list[str]:
    """Return the advice of each rule whose edit could not be made, with the reason."""
    obstacles = []
    for rule in ALL_RULES:
        if rule.id in plan.not_editable:
            advice = rule.choose_fix(finding.fix for finding in plan.findings)
            obstacles.append((rule.id, f"{advice} No edit was made, because {plan.not_editable[rule.id]}."))
    return _add_titles(obstacles)


def _list_suggestions(outcome: SearchResult, gate: Assessment) -> list[str]:
    """Return the advice of the remaining failures, except what an edit or a decision has taken up."""
    drafted = [*outcome.decisions, *(judged.repair for judged in outcome.dropped)]
    taken_up = _list_wordings([*(repair.rule for repair in drafted), *outcome.settled_by_decisions])

    causes = gate.single_causes
    advised = {cause.fix for cause in causes}
    # A rule that is only suspect has no finding, so its variant comes from the run.
    variants = advised | {finding.fix for finding in outcome.findings}
    not_editable = [rule for rule in ALL_RULES if rule.id in outcome.not_editable]
    obstacles = {rule.choose_fix(variants): outcome.not_editable[rule.id] for rule in not_editable}

    suggestions = [_describe_defect(finding) for finding in outcome.without_edit if finding.fix not in advised]
    for cause in causes:
        text = describe_cause(ENGLISH, gate.manifest, cause)
        if not cause.ids or not text.fix or cause.fix in taken_up:
            continue
        if cause.rule == UNSYNCED_STREAM:  # it is presented as a decision for the agreement
            continue
        sentences = [f"{text.title} ({', '.join(cause.ids)}). {text.fix}"]
        if text.leads:
            sentences.append(f"Leads: {'; '.join(text.leads)}.")
        if cause.positions:
            sentences.append(f"See {format_list(join_copies(cause.positions), MAX_NAMES)}.")
        if cause.fix in obstacles:
            sentences.append(f"No edit was made, because {obstacles.pop(cause.fix)}.")
        suggestions.append(" ".join(sentences))
    suggestions += [f"{fix} No edit was made, because {reason}." for fix, reason in obstacles.items()]
    suggestions += [f"The files are refused: {line}" for line in gate.manifest.refused]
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
