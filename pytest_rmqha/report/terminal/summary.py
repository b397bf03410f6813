"""Formats the summary of a run: the causes of its failures, the table of faults, the notes and the result."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from pytest_rmqha import features
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text.location import Diagnosis
from pytest_rmqha.base.text.short_paths import join_copies, shorten_paths
from pytest_rmqha.base.text.text_layout import (
    format_table,
    wrap,
    wrap_all,
)
from pytest_rmqha.model.findings.difference import list_locations
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.report.html.document import describe_counts
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.answer import (
    format_answer,
    format_assumptions,
    format_differences,
    format_losses,
    format_queue_changes,
)
from pytest_rmqha.report.terminal.causes import format_causes
from pytest_rmqha.report.terminal.fault_table import format_fault_table
from pytest_rmqha.report.terminal.final_line import (
    describe_worst_cause,
    format_final_lines,
    format_last_line,
    list_context,
    list_remarks,
)
from pytest_rmqha.report.terminal.steps import format_rollout
from pytest_rmqha.report.wording.answer import answer_run, describe_other_defects
from pytest_rmqha.report.wording.assumptions import describe_assumptions
from pytest_rmqha.report.wording.causes import describe_cause_briefly, name_scenario
from pytest_rmqha.report.wording.caveats import list_note_lines
from pytest_rmqha.report.wording.known_draft import DRAFT, draft_run, format_replacements, is_partial
from pytest_rmqha.report.wording.known_failures import format_items
from pytest_rmqha.report.wording.load import list_load_rows
from pytest_rmqha.report.wording.losses import describe_run_losses
from pytest_rmqha.report.wording.ordinary import list_client_rows
from pytest_rmqha.report.wording.overview import advise
from pytest_rmqha.report.wording.queue_changes import describe_queue_changes
from pytest_rmqha.report.wording.repeated_suspects import DividedSuspects, ExplainedSuspects
from pytest_rmqha.results.experiments import Experiment, group_experiments, list_ids
from pytest_rmqha.results.model import (
    ACCEPTED,
    FAILED,
    NO_RECOVERY,
    PASSED,
    SUCCESSFUL,
    UNDECIDED,
    Deselected,
    Manifest,
    RunProblem,
    ScenarioRecord,
    name_outcome,
    worst,
)
from pytest_rmqha.results.verdict.assessment import Assessment
from pytest_rmqha.scenarios.catalogue import CHAPTERS, DEMONSTRATION, place

DESELECTED = {
    "profile": "by profile",
    "not_selected": "on the command line",
    "unaffected": "as unaffected by the change",
    "withheld": "to protect the servers",
    "no_disks": "for want of disks",
    "not_upgraded": "because the upgrade did not succeed",
    "shard": "by shard",
    "campaign": "by --rmq-campaign or --rmq-replay",
    "passed_earlier": "passed earlier",
    "failed_earlier": "failed earlier",
}
"""The wording of each reason code in the count of deselected tests. Any other counts as not applicable."""
SEE_MORE = "The report, or -v, has what is known and the table of faults."
MAX_TITLES = 3
MAX_PREFLIGHT = 5


class _SharedProblem(NamedTuple):
    """Tests that agree in these fields are reported together."""

    result: str
    message: str
    diagnosis: Diagnosis


def format_summary(
    assessment: Assessment, document: Path | None, width: int = 100, *, verbose: bool = False
) -> list[str]:
    """Return the lines of the summary. Commands and the final line are never wrapped, so that they can be copied."""
    manifest = assessment.manifest
    if is_answer_wanted(manifest) and not verbose:
        return _format_short_summary(assessment, document, width)
    records = manifest.scenarios
    experiments = group_experiments(records)

    blocks = _format_causes(assessment, width)
    blocks.append(format_fault_table(assessment, width, verbose=verbose))
    blocks += [format_rollout(record) for record in records if record.runbook and not record.upgrade]
    if manifest.has_campaign:
        blocks.append(features.load("format_campaign_block")(manifest, width))
    if verbose and records:
        blocks += _format_checks(assessment, width)
        blocks.append(_format_measurements(experiments, width))
        blocks.append(_format_chapters(records))

    notes = [*_list_notes(assessment, experiments, verbose), *_list_counts(manifest, verbose)]
    blocks.append(wrap_all(notes, width) + _format_commands(manifest))
    if manifest.has_upgrade:
        blocks += features.load("format_upgrade_blocks")(assessment, width, verbose=verbose)
    if manifest.servers:
        blocks.append(features.load("format_servers_block")(manifest.servers, width))
    blocks += [format_losses(listed, width) for listed in describe_run_losses(ENGLISH, manifest)]
    blocks.append(format_differences(manifest.differences, verbose=verbose))
    blocks.append(_format_known_failures(assessment, document, width))
    blocks.append(_format_ending(assessment, document, width, has_advice=True))
    return [clean(line) for line in join_blocks(blocks)]


def is_answer_wanted(manifest: Manifest) -> bool:
    """Return whether the run was asked only what is new, with an agreement that says what is known."""
    return bool(manifest.baseline and manifest.setting("fail_on_new") and manifest.setting("agreement"))


def _format_short_summary(assessment: Assessment, document: Path | None, width: int) -> list[str]:
    manifest = assessment.manifest
    answer = answer_run(ENGLISH, assessment)
    blocks = format_answer(answer, manifest.differences, width)
    if answer.causes:
        failed = [record for record in manifest.scenarios if record.outcome not in SUCCESSFUL]
        blocks += [format_rollout(record) for record in failed if record.runbook]
    if answer.causes or manifest.kept:
        blocks.append(_format_commands(manifest))
    blocks.append(wrap_all(_list_missing(manifest), width))
    blocks.append(_format_draft(assessment, document, width))
    blocks.append(wrap(f"{answer.result} {SEE_MORE}", width))
    blocks.append(_format_ending(assessment, document, width, has_advice=False))
    return [clean(line) for line in join_blocks(blocks)]


def join_blocks(blocks: Sequence[list[str]]) -> list[str]:
    """Join the blocks that are not empty, with a blank line between them."""
    lines: list[str] = []
    for block in blocks:
        if lines and block:
            lines.append("")
        lines += block
    return lines


def _format_commands(manifest: Manifest) -> list[str]:
    lines = []
    if manifest.kept:
        lines.append("the stack is still running (--rmq-keep):")
        lines += [f"  {line}" for line in manifest.kept]
    if manifest.again:
        lines.append(f"to repeat: {manifest.again}")
    return lines


def _format_known_failures(assessment: Assessment, document: Path | None, width: int) -> list[str]:
    manifest = assessment.manifest
    if manifest.baseline is None:
        return []
    lines = format_items(manifest.baseline, assessment.known_failures, width)
    lines += format_assumptions(describe_assumptions(ENGLISH, manifest.baseline.new_assumptions), width)
    lines += format_queue_changes(describe_queue_changes(ENGLISH, manifest.baseline.queue_changes), width)
    return lines + _format_draft(assessment, document, width) + wrap(answer_run(ENGLISH, assessment).result, width)


def _format_draft(assessment: Assessment, document: Path | None, width: int) -> list[str]:
    if not document or not draft_run(assessment):
        return []
    lines = []
    baseline = assessment.manifest.baseline
    if baseline and (replacements := format_replacements(baseline, assessment.known_failures)):
        lines += [*wrap(ENGLISH("known_replacement"), width), "", *replacements.splitlines(), ""]
    lines += [*wrap(ENGLISH("known_draft"), width), f"  {document.with_name(DRAFT)}"]
    return lines + wrap(ENGLISH("known_partial_draft"), width) if is_partial(assessment.manifest) else lines


def _format_ending(assessment: Assessment, document: Path | None, width: int, *, has_advice: bool) -> list[str]:
    if not format_final_lines(assessment):
        return []
    texts = list_context(assessment.manifest)
    if worst_cause := describe_worst_cause(assessment):
        texts.append(" ".join(worst_cause))
    if has_advice:
        texts.append(f"{ENGLISH('next')} {advise(ENGLISH, assessment)}")
    texts += list_remarks(assessment)

    last_line = format_last_line(assessment)
    if document:
        last_line += f" Report: {document}"
    return [*wrap_all(texts, width), sanitise(last_line)]


def _format_causes(assessment: Assessment, width: int) -> list[list[str]]:
    causes = [describe_cause_briefly(ENGLISH, assessment.manifest, cause) for cause in assessment.causes]
    defects = describe_other_defects(ENGLISH, assessment)
    blocks = format_causes([*causes, *defects], width)
    if causes:
        blocks[0].insert(0, "causes, worst first:")
    if defects:
        blocks[len(causes)].insert(0, ENGLISH("other_defects"))
    return blocks


def _format_checks(assessment: Assessment, width: int) -> Iterator[list[str]]:
    """Yield a block for each problem, with all the tests that have it. Each suspect line is explained once."""
    explained = ExplainedSuspects()
    for problem, tests in _group_by_problem(assessment.problems).items():
        lines = wrap_all(_list_headings(tests, problem.result, assessment.manifest), width, rest="    ")
        lines += wrap_all([problem.message, *problem.diagnosis.findings], width, first="  ")
        lines += _format_suspects(explained.add(list_ids(tests), problem.diagnosis.locations), width)
        lines += [f"  test: {_name_test(test.nodeid, assessment.manifest)}" for test in tests]
        yield lines


def _name_test(nodeid: str, manifest: Manifest) -> str:
    """Return the node id, with the type of the exception that ended the test."""
    for record in manifest.scenarios:
        if record.nodeid == nodeid and record.exception:
            return f"{nodeid} ({record.exception.type})"
    return nodeid


def _group_by_problem(problems: Sequence[RunProblem]) -> dict[_SharedProblem, list[RunProblem]]:
    """Group the same problem of several tests: failures before undecided tests, and both in catalogue order."""
    of_tests = [problem for problem in problems if problem.source not in ("refusal", "upgrade")]
    of_tests.sort(key=lambda problem: (problem.result != FAILED, min(place(name) for name in problem.ids)))

    groups: dict[_SharedProblem, list[RunProblem]] = {}
    for problem in of_tests:
        diagnosis = Diagnosis(problem.locations, problem.findings)
        group = groups.setdefault(_SharedProblem(problem.result, problem.message, diagnosis), [])
        if all(other.nodeid != problem.nodeid for other in group):
            group.append(problem)
    return groups


def _format_suspects(suspects: DividedSuspects, width: int) -> list[str]:
    indent = "      "
    lines = []
    for repetition in suspects.repetitions:
        lines += wrap(repetition.describe(ENGLISH), width, first="  ", rest=indent)
    for location in suspects.new:
        lines += wrap(location.quote, width, first=sanitise(f"  {location.position}: "), rest=indent)
        if location.why:
            lines += wrap(location.why, width, first="    Why: ", rest=indent)
        if location.fix:
            lines += wrap(location.fix, width, first="    Fix: ", rest=indent)
    return lines


def _list_headings(tests: Sequence[RunProblem], result: str, manifest: Manifest) -> Iterator[str]:
    """Yield a heading for each scenario or, if there are many, one for all."""
    ids = list_ids(tests)
    is_undecided_part = all(test.is_undecided_part for test in tests)
    if len(ids) > MAX_TITLES:
        predicate = "are undecided" if result == UNDECIDED else result
        if is_undecided_part:
            predicate = "have an undecided check"
        yield f"{len(ids)} scenarios {predicate}: {' '.join(ids)}"
        return

    predicate = "is undecided" if result == UNDECIDED else result
    if is_undecided_part:
        predicate = "has an undecided check"
    for name in ids:
        first_test = next(test for test in tests if name in test.ids)
        kind = " (demonstration)" if first_test.kind == DEMONSTRATION else ""
        title = name_scenario(ENGLISH, manifest, name, first_test.nodeid)
        yield f"{name}{kind} {predicate}: {title}"


def _format_measurements(experiments: Sequence[Experiment], width: int) -> list[str]:
    lines = []
    for experiment in experiments:
        if experiment.outage is None:
            continue
        duplicated = max(record.measured.duplicated for record in experiment.records)
        unconfirmed = max(record.measured.unknown for record in experiment.records)
        text = f"{experiment.title}: {duplicated} duplicated, {unconfirmed} unconfirmed"
        if experiment.needed_repair:
            text += f", {NO_RECOVERY}"
        elif experiment.dominating:
            text += f", {experiment.dominating}"
        lines += wrap(text, width)
    return lines


def _format_chapters(records: Sequence[ScenarioRecord]) -> list[str]:
    """Return the table that counts the scenarios of each chapter by the worst result of their tests."""
    counts_by_chapter: dict[int, Counter[str]] = defaultdict(Counter)
    for name in list_ids(records):
        outcome = worst(record.outcome for record in records if name in record.ids)
        chapter, _ = place(name)
        counts_by_chapter[chapter][name_outcome(outcome)] += 1

    results = (PASSED, FAILED, UNDECIDED, ACCEPTED)
    rows = [["scenario ids by chapter", *results]]
    for chapter, counts in counts_by_chapter.items():
        title = CHAPTERS.get(chapter, "User-defined scenarios")
        cells = [str(counts[result]) for result in results]
        rows.append([f"{chapter} {title}", *cells])
    return format_table(rows, right=range(1, len(results) + 1))


def _list_notes(assessment: Assessment, experiments: Sequence[Experiment], verbose: bool) -> list[str]:
    manifest = assessment.manifest
    rows = [*list_client_rows(ENGLISH, manifest), *list_load_rows(ENGLISH, manifest)]
    notes = [f"{head.lower()}: {text}" for head, text in rows]
    reasons = [experiment.why_undecided for experiment in experiments if experiment.undecided]
    notes += [f"unverified messages: {reason}" for reason in dict.fromkeys(reasons)]
    notes += _list_preflight(manifest.preflight, verbose)
    is_refused = bool(manifest.refused) and not manifest.scenarios
    if format_final_lines(assessment) and (verbose or not is_refused):  # otherwise there is no result to qualify
        notes += list_note_lines(assessment, is_short=not verbose)
    folder = manifest.deployment.folder if manifest.deployment else manifest.setting("config")
    if folder:
        notes = [shorten_paths(note, Path(folder)) for note in notes]
    if verbose:
        costs = [cost for record in manifest.scenarios for cost in record.costs]
        notes += [f"cost: {cost}" for cost in dict.fromkeys(costs)]
    notes += _list_accepted(manifest.scenarios)
    return notes + _list_missing(manifest)


def _list_missing(manifest: Manifest) -> list[str]:
    notes = []
    positions_by_text: dict[str, list[str]] = {}
    for location in list_locations(manifest.missing_parts):
        positions_by_text.setdefault(f"{location.why}. {location.fix}", []).append(location.position)
    for text, positions in positions_by_text.items():
        notes.append(f"missing: {', '.join(join_copies(positions))}: {text}")
    notes += [f"missing: {gap.text}" for gap in manifest.gaps]
    return notes


def _list_preflight(findings: Sequence[str], verbose: bool) -> list[str]:
    first_findings = findings if verbose else findings[:MAX_PREFLIGHT]
    notes = [f"preflight: {finding}" for finding in first_findings]
    hidden = len(findings) - len(first_findings)
    if hidden:
        notes.append(f"preflight: {format_count(hidden, 'more message')} (-v)")
    return notes


def _list_accepted(records: Sequence[ScenarioRecord]) -> list[str]:
    notes = []
    for record in records:
        ids = " ".join(record.ids)
        for check in record.checks:
            if check.accepted:
                notes.append(f"accepted {check.accepted_as}: {ids}: {check.summary}")
    return list(dict.fromkeys(notes))


def _list_counts(manifest: Manifest, verbose: bool) -> Iterator[str]:
    """Yield the counts of tests. If none was left to run, give every reason in full.

    The last line counts the scenarios that have failed, so only ``verbose`` counts their tests too.
    """
    nothing_to_run = not (manifest.scenarios or manifest.has_withheld or manifest.not_reached)
    if verbose or nothing_to_run:
        yield from format_deselected(manifest.left_out)
    else:
        yield from count_deselected(manifest.left_out)
    has_failure = any(record.outcome == FAILED for record in manifest.scenarios)
    if manifest.scenarios and (verbose or not has_failure):
        yield describe_counts(ENGLISH, manifest.scenarios)


def count_deselected(deselected: Sequence[Deselected]) -> list[str]:
    """Return one line that counts the tests by the kind of reason, or none without such tests."""
    if not deselected:
        return []
    total = format_count(len(deselected), "test")
    reasons = Counter(DESELECTED.get(test.code, "not applicable") for test in deselected)
    counts = ", ".join(f"{number} {reason}" for reason, number in reasons.most_common())
    return [f"{total} deselected (see -v): {counts}"]


def format_deselected(deselected: Sequence[Deselected]) -> list[str]:
    """Return a line for each reason, the most frequent first."""
    tests_by_reason: dict[str, list[Deselected]] = defaultdict(list)
    for test in deselected:
        tests_by_reason[test.reason].append(test)

    lines = []
    for tests in sorted(tests_by_reason.values(), key=len, reverse=True):
        ids = " ".join(list_ids(tests))
        count = f" ({len(tests)} tests)" if len(tests) > 1 else ""
        lines.append(f"deselected {ids}{count}: {tests[0].reason}")
    return lines
