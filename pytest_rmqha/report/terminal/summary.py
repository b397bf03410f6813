"""Formats the summary of a run: the table of faults, the failures, the notes, what to change and the final line."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

from pytest_rmqha.catalogue import CATALOGUE, CHAPTERS, place
from pytest_rmqha.checkers.notes import format_count, format_list, summarise_notes
from pytest_rmqha.expectations.scenarios import describe_test
from pytest_rmqha.location import MAX_SHOWN, Diagnosis
from pytest_rmqha.masking.known import clean
from pytest_rmqha.masking.words import sanitise
from pytest_rmqha.report.campaign import sum_coverage
from pytest_rmqha.report.document import describe_counts
from pytest_rmqha.report.load import list_load_rows
from pytest_rmqha.report.locales.translator import LANGUAGES
from pytest_rmqha.report.terminal.final_line import format_final_lines
from pytest_rmqha.report.terminal.layout import format_table, wrap
from pytest_rmqha.results.causes import list_changes, list_problems
from pytest_rmqha.results.experiments import Experiment, group_experiments, is_demonstration, list_ids
from pytest_rmqha.results.model import (
    FAILED,
    SUCCESSFUL,
    WITHHELD,
    Check,
    Deselected,
    Error,
    Manifest,
    ScenarioRecord,
    name_outcome,
    worst,
)

WITHOUT_FAULT = frozenset(CATALOGUE[name].situation for name in ("G3", "G10", "G11"))
VERDICT_ERRORS = ("InvariantNotUpheld", "NoVerdict", "UnsupportedSetting", "")
DESELECTED = {
    "profile": "by profile",
    "not_selected": "on the command line",
    "withheld": "to protect the servers",
    "shard": "by shard",
    "campaign": "by --rmq-campaign or --rmq-replay",
    "passed_earlier": "passed earlier",
    "failed_earlier": "failed earlier",
}
MAX_TITLES, MAX_PREFLIGHT = 3, 5


def format_summary(manifest: Manifest, document: Path | None, width: int = 100, *, verbose: bool = False) -> list[str]:
    """Return the lines of the summary. Commands and the final line are never wrapped, so that they can be copied."""
    records = manifest.scenarios
    experiments = group_experiments(records)
    notes = [
        *_list_notes(manifest, experiments, verbose),
        *_list_counts(manifest, verbose or not (records or manifest.has_withheld or manifest.not_reached)),
    ]
    kept = ["the stack is still running (--rmq-keep):", *(f"  {line}" for line in manifest.kept or ())]
    repeat = [f"to repeat: {manifest.again}"] if manifest.again else []
    final = format_final_lines(manifest)
    if final:
        report = f" Report: {document}" if document else ""
        final = [*(line for text in final[:-1] for line in wrap(text, width)), sanitise(final[-1] + report)]
    blocks = [
        _format_faults(experiments, width),
        *(_format_runbook(record) for record in records if record.runbook),
        _format_campaign(manifest, width),
        *_format_failures(manifest, width, verbose),
        *(_format_details(records, experiments, width) if verbose and records else ()),
        [*(line for note in notes for line in wrap(note, width)), *(kept if manifest.kept else ()), *repeat],
        _format_changes(records, width),
        _format_servers(manifest, width, verbose),
        final,
    ]
    return [clean(line) for block in blocks if block for line in ("", *block)][1:]


def _format_faults(experiments: Sequence[Experiment], width: int) -> list[str]:
    """Return the table. The experiments without a fault share the first row."""
    idle = tuple(record for one in experiments if one.situation in WITHOUT_FAULT for record in one.records)
    shown = [Experiment(idle, "no fault")] if idle else []
    shown += [one for one in experiments if one.situation not in WITHOUT_FAULT]
    if not shown:
        return []
    cells = [(_format_lost(one), _format_outage(one.outage), _format_result(one)) for one in shown]
    heads = ("lost", "outage", "result")
    room = max(width - sum(2 + max(map(len, column)) for column in zip(heads, *cells, strict=True)), 20)
    rows = [("fault", *heads)]
    for one, values in zip(shown, cells, strict=True):
        with_ids = f"{one.title} ({' '.join(list_ids(one.records))})"
        first, *rest = wrap(with_ids if len(with_ids) <= room else one.title, room)
        rows += [(first, *values), *((line, "", "", "") for line in rest)]
    return format_table(rows, right=(1, 2))


def _format_runbook(record: ScenarioRecord) -> list[str]:
    rows = [
        (f"{number}. {step.action}", _format_outage(step.outage), str(step.dropped), "FAILED" if step.problem else "")
        for number, step in enumerate(record.runbook, 1)
    ]
    return format_table([(f"steps of {' '.join(record.ids)}", "outage", "dropped", ""), *rows], right=(1, 2))


def _format_campaign(manifest: Manifest, width: int) -> list[str]:
    if (coverage := sum_coverage(manifest)) is None:
        return []
    lines = [line for text in coverage.describe(LANGUAGES["en"]) for line in wrap(text, width)]
    return [*lines, *(sanitise(f"  - {step}") for step in (coverage.reduction.steps if coverage.reduction else ()))]


def _format_lost(experiment: Experiment) -> str:
    lost = str(experiment.lost)
    if experiment.lost and experiment.outcome in SUCCESSFUL:
        lost += " (intended)" if experiment.has_demonstration else " (allowed)"
    if experiment.undecided:
        return f"{lost + ', ' if experiment.lost else ''}{experiment.undecided} unverified"
    return "-" if experiment.lost is None else lost


def _format_outage(seconds: float | None) -> str:
    return "-" if seconds is None else f"{seconds:.1f} s" if seconds else "none"


def _format_result(experiment: Experiment) -> str:
    word = name_outcome(experiment.outcome)
    return word if experiment.outcome in SUCCESSFUL else word.upper()


def _format_failures(manifest: Manifest, width: int, verbose: bool) -> Iterator[list[str]]:
    """Yield a block for each problem, with all the tests that have it. Failures come before undecided tests."""
    tests: dict[tuple[str, str, Diagnosis], list[ScenarioRecord]] = {}
    unsuccessful = (record for record in manifest.scenarios if record.outcome not in SUCCESSFUL)
    for record in sorted(unsuccessful, key=lambda one: (one.outcome != FAILED, place(list_ids([one])[0]))):
        problems = ((describe_problem(one), Diagnosis(one.locations, one.findings)) for one in list_problems(record))
        for message, diagnosis in dict.fromkeys(problems):
            tests.setdefault((name_outcome(record.outcome), message, diagnosis), []).append(record)
    tests_per_id = Counter(name for record in manifest.scenarios for name in record.ids)
    for (result, message, diagnosis), records in tests.items():
        lines = [line for text in _list_headings(records, result, manifest) for line in wrap(text, width, rest="    ")]
        lines += [line for text in (message, *diagnosis.findings) for line in wrap(text, width, "  ")]
        locations = diagnosis.locations if verbose else diagnosis.locations[:MAX_SHOWN]
        for one in locations:
            lines += wrap(one.text, width, sanitise(f"  {one.position}: "), "      ")
            lines += wrap(one.why, width, "    Why: ", "      ") if one.why else []
            lines += wrap(one.fix, width, "    Fix: ", "      ") if one.fix and verbose else []
        if hidden := len(diagnosis.locations) - len(locations):
            lines.append(f"  and {format_count(hidden, 'more suspect line')} (-v)")
        # An id that several tests share does not say which of them failed.
        named = [record for record in records if verbose or any(tests_per_id[name] > 1 for name in record.ids)]
        lines += [f"  test: {r.nodeid}" + (f" ({r.exception.type})" if r.exception else "") for r in named]
        yield lines


def describe_problem(problem: Check | Error) -> str:
    """Return the message, after the type of an exception that is not a verdict."""
    if isinstance(problem, Error) and problem.type not in VERDICT_ERRORS:
        return f"{problem.type}: {problem.message}"
    return problem.message


def _format_changes(records: Sequence[ScenarioRecord], width: int) -> list[str]:
    lines = []
    for number, change in enumerate(list_changes(records), 1):
        lines += wrap(change.fix, width, f"{number:>3}. ", "     ")
        where = f"in {format_list(change.positions, MAX_SHOWN)}; " if change.positions else ""
        lines += wrap(f"{where}affects {' '.join(change.ids)}", width, "     ", "     ")
    return ["what to change, most serious first:", *lines] if lines else []


def _list_headings(records: Sequence[ScenarioRecord], result: str, manifest: Manifest) -> Iterator[str]:
    ids = list_ids(records)
    result = "is undecided" if result == "undecided" else result
    if len(ids) > MAX_TITLES:
        yield f"{len(ids)} scenarios {result.replace('is ', 'are ')}: {' '.join(ids)}"
        return
    for name in ids:
        record = next(record for record in records if name in record.ids)
        title = CATALOGUE[name].title if name in CATALOGUE else manifest.own_scenarios.get(name)
        kind = " (demonstration)" if is_demonstration(record) else ""
        yield f"{name}{kind} {result}: {title or describe_test(record.nodeid)}"


def _format_details(
    records: Sequence[ScenarioRecord], experiments: Sequence[Experiment], width: int
) -> list[list[str]]:
    """Return the measurements of each experiment, and the table of chapters."""
    measurements = []
    for one in experiments:
        if one.outage is not None:
            repeated = max(record.measured.duplicated for record in one.records)
            unconfirmed = max(record.measured.unknown for record in one.records)
            parts = (f"{repeated} duplicated", f"{unconfirmed} unconfirmed", one.dominating)
            measurements += wrap(f"{one.title}: {', '.join(filter(None, parts))}", width)
    counts: dict[int, Counter[str]] = {}
    for name in list_ids(records):
        outcome = worst(record.outcome for record in records if name in record.ids)
        chapter, _ = place(name)
        counts.setdefault(chapter, Counter())[name_outcome(outcome)] += 1
    heads = ("passed", "failed", "undecided", "accepted")
    rows = [
        (f"{number} {CHAPTERS.get(number, 'User-defined scenarios')}", *(str(count[head]) for head in heads))
        for number, count in counts.items()
    ]
    return [measurements, format_table([("scenario ids by chapter", *heads), *rows], right=range(1, 5))]


def _list_notes(manifest: Manifest, experiments: Sequence[Experiment], verbose: bool) -> Iterator[str]:
    records = manifest.scenarios
    yield from (f"{head.lower()}: {text}" for head, text in list_load_rows(LANGUAGES["en"], manifest))
    yield from dict.fromkeys(f"unverified messages: {one.why_undecided}" for one in experiments if one.undecided)
    shown = manifest.preflight if verbose else manifest.preflight[:MAX_PREFLIGHT]
    yield from (f"preflight: {text}" for text in shown)
    if hidden := len(manifest.preflight) - len(shown):
        yield f"preflight: {format_count(hidden, 'more finding')} (-v)"
    yield from summarise_notes(note for record in records for note in record.notes)
    if verbose:
        yield from dict.fromkeys(f"cost: {cost}" for record in records for cost in record.costs)
    accepted = ((record, check) for record in records for check in record.checks if check.accepted)
    yield from dict.fromkeys(f"accepted {c.accepted_as}: {' '.join(one.ids)}: {c.summary}" for one, c in accepted)
    yield from (f"missing: {gap.text}" for gap in manifest.gaps)


def _format_servers(manifest: Manifest, width: int, verbose: bool) -> list[str]:
    """Return why scenarios were left out on servers, and each difference that the final audit found."""
    withheld = [test for test in manifest.left_out if test.code == WITHHELD]
    texts = [] if verbose else format_deselected(withheld)  # the verbose summary lists every reason already
    differences = manifest.servers.differences if manifest.servers else None
    for difference in differences or ():
        if difference.is_expected:
            texts.append(f"expected change: {difference.text}")
        else:
            texts.append(f"UNEXPECTED CHANGE: {difference.text}. To restore: {difference.restore}")
    return [line for text in texts for line in wrap(text, width)]


def _list_counts(manifest: Manifest, verbose: bool) -> Iterator[str]:
    yield from format_deselected(manifest.left_out) if verbose else count_deselected(manifest.left_out)
    if manifest.scenarios:
        yield describe_counts(LANGUAGES["en"], manifest.scenarios)


def count_deselected(left_out: Sequence[Deselected]) -> list[str]:
    """Return one line that counts the tests by the kind of reason, or none without such tests."""
    reasons = Counter(DESELECTED.get(one.code, "not applicable") for one in left_out)
    parts = ", ".join(f"{number} {reason}" for reason, number in reasons.most_common())
    return [f"{format_count(reasons.total(), 'test')} deselected (see -v): {parts}"] if reasons else []


def format_deselected(left_out: Sequence[Deselected]) -> list[str]:
    """Return a line for each reason, the most frequent first."""
    groups: dict[str, list[Deselected]] = {}
    for one in left_out:
        groups.setdefault(one.reason, []).append(one)
    lines = []
    for reason, tests in sorted(groups.items(), key=lambda group: -len(group[1])):
        ids = sorted({name for test in tests for name in test.ids}, key=place)
        lines.append(f"deselected {' '.join(ids)}{f' ({len(tests)} tests)' if len(tests) > 1 else ''}: {reason}")
    return lines
