"""Generates the results section of tests/mutation/README.md, between its two markers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from pytest_rmqha.base.text.location import Location
from tests.mutation import blame, judging
from tests.mutation.harmless import HARMLESS
from tests.mutation.judging import Result
from tests.mutation.mutant import Harmless, Mutant
from tests.mutation.mutants import MUTANTS, NOT_FILES
from tests.mutation.predicting import list_confirmed, predict_case
from tests.mutation.provenance import Case, digest_files
from tests.mutation.public_stacks import PUBLIC_STACKS
from tests.mutation.shapes import SHAPES

Change = Mutant | Harmless
BEGIN = "<!-- bench: begin -->"
END = "<!-- bench: end -->"
NOT_RUN = "not run"
GROUPS: Mapping[str, Sequence[Change]] = {
    "Mutants": MUTANTS,
    "Harmless changes": HARMLESS,
    "Public stacks with a mistake": [stack for stack in PUBLIC_STACKS if isinstance(stack, Mutant)],
    "Sound public stacks": [stack for stack in PUBLIC_STACKS if isinstance(stack, Harmless)],
}
OUTCOMES = {
    judging.CAUGHT: "caught",
    judging.REFUSED: "rejected",
    judging.OTHER_FAILURE: "failed for another reason",
    judging.NO_VERDICT: "undecided",
    judging.MISSED: "missed",
    judging.PASSED_GATE: "passed",
    judging.FALSE_ALARM: "false alarm",
}
SUSPECTS = {
    blame.THE_LINE: "right line",
    blame.ITS_FILE: "right file",
    blame.ELSEWHERE: "other file",
    blame.NOTHING: "none",
}


def write(page: Path, stored: Mapping[str, Result]) -> None:
    """Replace the text between the markers. Raise ValueError if a marker is missing."""
    before, begin, rest = page.read_text(encoding="utf-8").partition(BEGIN)
    _, end, after = rest.partition(END)
    if not begin or not end:
        raise ValueError(f"{page} needs the markers {BEGIN} and {END} around its results")
    results = _select_current(stored)
    parts = [
        _format_summary(results),
        _format_table(results),
        _format_shapes(results),
        _format_sound_edits(results),
        _format_gaps(),
    ]
    paragraphs = ["\n".join(lines) for lines in parts]
    body = "\n\n".join(paragraph for paragraph in paragraphs if paragraph)
    page.write_text(f"{before}{BEGIN}\n{body}\n{END}{after}", encoding="utf-8")


def _select_current(stored: Mapping[str, Result]) -> dict[str, Result]:
    """Return the results that were measured on the present files of their case. The others count as not run."""
    cases: list[Case] = [*MUTANTS, *HARMLESS, *PUBLIC_STACKS, *SHAPES]
    current = {}
    for case in cases:
        if case.id in stored and stored[case.id].files_digest == digest_files(case):
            current[case.id] = stored[case.id]
    return current


def _format_summary(results: Mapping[str, Result]) -> Iterator[str]:
    for title, changes in GROUPS.items():
        yield _summarise_group(title, changes, results)

    mutant_results = [results[mutant.id] for mutant in MUTANTS if mutant.id in results]
    reported = [result for result in mutant_results if result.preflight]
    unreported = [result.outcome for result in mutant_results if result.preflight is False]
    yield (
        f"- The preflight reported {len(reported)} of the mutants. "
        f"Of the {len(unreported)} that it did not report, the gate caught {unreported.count(judging.CAUGHT)}."
    )
    measured = [mutant for mutant in MUTANTS if mutant.id in results]
    predicted = []
    for mutant in measured:
        if any(not prediction.is_race for prediction in list_confirmed(mutant, results[mutant.id])):
            predicted.append(mutant)
    yield f"- The plan names the right line and the promise that fails for {len(predicted)} of the mutants."


def _summarise_group(title: str, changes: Sequence[Change], results: Mapping[str, Result]) -> str:
    outcomes: Counter[str] = Counter()
    suspects: Counter[str] = Counter()
    fixes: Counter[str] = Counter()
    for change in changes:
        result = results.get(change.id)
        outcome = _name_outcome(result) if result else NOT_RUN
        outcomes[outcome] += 1
        if suspect := _classify_suspect(change, result):
            suspects[suspect] += 1
        if result and result.outcome in judging.EXPECTED_OUTCOMES:
            fixes[result.fix or NOT_RUN] += 1

    summary = f"- {title} ({len(changes)}): {_format_counts(outcomes)}."
    if suspects:
        summary += f" First suspect: {_format_counts(suspects)}."
    if fixes:
        summary += f" Fix: {_format_fixes(fixes)}."
    return summary


def _name_outcome(result: Result) -> str:
    return "passed in part" if result.is_partial_pass else OUTCOMES[result.outcome]


def _format_counts(counts: Counter[str]) -> str:
    return ", ".join(f"{count} {name}" for name, count in counts.most_common())


def _format_fixes(counts: Counter[str]) -> str:
    return ", ".join(f"{name} ({count})" for name, count in counts.most_common())


def _format_table(results: Mapping[str, Result]) -> Iterator[str]:
    yield "| id | RabbitMQ | change | preflight | plan | outcome | scenario | first suspect | fix |"
    yield "|---|---|---|---|---|---|---|---|---|"
    for title, changes in GROUPS.items():
        yield f"| **{title}** | | | | | | | | |"
        for change in changes:
            cells = [change.id, change.series, change.description.replace("|", "\\|")]
            cells += _format_result_cells(change, results.get(change.id))
            yield f"| {' | '.join(cells)} |"


def _format_result_cells(change: Change, result: Result | None) -> list[str]:
    if result is None:
        return ["", "", NOT_RUN, "", "", ""]
    preflight = _format_preflight(result)
    outcome = _name_outcome(result)
    return [preflight, _format_predictions(change), outcome, result.id, _classify_suspect(change, result), result.fix]


def _format_preflight(result: Result) -> str:
    if not result.preflight:
        return ""
    return "reported for its shared stack" if result.shared_stack else "reported"


def _format_predictions(change: Change) -> str:
    """Return the promises that the plan expects to fail."""
    promises = [prediction.promise for prediction in predict_case(change) if not prediction.is_race]
    return ", ".join(dict.fromkeys(promises))


def _classify_suspect(change: Change, result: Result | None) -> str:
    """Return how close the first suspect line is to the mistake, or "" if no mistake was detected."""
    if not isinstance(change, Mutant) or result is None or result.outcome not in (judging.CAUGHT, judging.REFUSED):
        return ""
    locations = [Location(*result.blamed)] if result.blamed else []
    return SUSPECTS[blame.classify_first_suspect(change, locations)]


def _format_shapes(results: Mapping[str, Result]) -> Iterator[str]:
    outcomes = [results[shape.id].outcome for shape in SHAPES if shape.id in results]
    yield f"{outcomes.count(judging.PASSED_GATE)} of the {len(SHAPES)} shapes passed the whole gate:\n"
    yield "| shape | RabbitMQ | stack | verdict | time | failed | undecided |"
    yield "|---|---|---|---|---|---|---|"
    for shape in SHAPES:
        cells = [shape.id, shape.series, shape.description]
        if result := results.get(shape.id):
            cells += _format_gate_cells(result)
        else:
            cells += [NOT_RUN, "", "", ""]
        yield f"| {' | '.join(cells)} |"


def _format_sound_edits(results: Mapping[str, Result]) -> Iterator[str]:
    """Yield the whole gates of the sound cases that differ from the reference, with a row for each run."""
    cases = [case for case in (*HARMLESS, *PUBLIC_STACKS) if isinstance(case, Harmless) and not case.is_control]
    stored = [results[case.id] for case in cases if case.id in results]
    whole_gates = [result for result in stored if result.verdict]
    if not whole_gates:
        return

    passed = [result for result in whole_gates if result.outcome == judging.PASSED_GATE]
    yield f"{len(passed)} of the {len(cases)} sound edits of the reference have passed the whole gate."
    if len(whole_gates) < len(cases):
        yield f"{len(cases) - len(whole_gates)} have no verdict of a whole gate."

    ids_by_run: dict[tuple[str, ...], list[str]] = {}
    for result in whole_gates:
        run = (result.shared_stack or result.change, *_format_gate_cells(result))
        ids_by_run.setdefault(run, []).append(result.change)
    yield "\n| cases on one stack | verdict | time | failed | undecided |"
    yield "|---|---|---|---|---|"
    for (_stack, *cells), case_ids in ids_by_run.items():
        yield f"| {', '.join(case_ids)} | {' | '.join(cells)} |"


def _format_gate_cells(result: Result) -> list[str]:
    verdict = result.verdict or result.outcome
    if verdict == "SAFE" and result.outcome != judging.PASSED_GATE:
        verdict = f"SAFE, but {result.line}"
    return [verdict, f"{result.seconds:.0f} s", ", ".join(result.failed), ", ".join(result.undecided)]


def _format_gaps() -> Iterator[str]:
    yield "The gate can miss these mutants:\n"
    yield from (f"- {mutant.id}: {mutant.miss_reason}." for mutant in MUTANTS if mutant.miss_reason)
    yield "\nThese mistakes have no mutant:\n"
    yield from (f"- {reason}." for reason in NOT_FILES.values())
