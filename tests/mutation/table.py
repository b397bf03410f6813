"""Generates the results section of tests/mutation/README.md, between its two markers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from pytest_rmqha.location import Location
from tests.mutation import blame, judging
from tests.mutation.expiry import is_current
from tests.mutation.harmless import HARMLESS
from tests.mutation.judging import Result
from tests.mutation.mutant import Harmless, Mutant
from tests.mutation.mutants import MUTANTS, NOT_FILES
from tests.mutation.public_stacks import PUBLIC_STACKS

Change = Mutant | Harmless
BEGIN, END = "<!-- bench: begin -->", "<!-- bench: end -->"
NOT_RUN, EXPIRED = "not run", "†"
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


def write(page: Path, results: Mapping[str, Result]) -> None:
    """Replace the text between the markers. Raise ValueError if a marker is missing."""
    before, begin, rest = page.read_text(encoding="utf-8").partition(BEGIN)
    _, end, after = rest.partition(END)
    if not begin or not end:
        raise ValueError(f"{page} needs the markers {BEGIN} and {END} around its results")
    body = "\n".join([*_format_summary(results), "", *_format_table(results), "", *_format_gaps()])
    page.write_text(f"{before}{BEGIN}\n{body}\n{END}{after}", encoding="utf-8")


def _format_summary(results: Mapping[str, Result]) -> Iterator[str]:
    stored = [change for changes in GROUPS.values() for change in changes if change.id in results]
    if expired := sum(not is_current(change, results[change.id]) for change in stored):
        yield (
            f"**Expired results ({EXPIRED}): {expired} of {len(stored)}.** They were measured before the latest change to the "
            "scenarios or the configurations, and have not been confirmed since.\n"
        )
    for title, changes in GROUPS.items():
        outcomes = Counter(OUTCOMES[results[one.id].outcome] if one.id in results else NOT_RUN for one in changes)
        suspects = Counter(filter(None, (_classify_suspect(one, results.get(one.id)) for one in changes)))
        located = f" First suspect: {_format_counts(suspects)}." if suspects else ""
        yield f"- {title} ({len(changes)}): {_format_counts(outcomes)}.{located}"
    mutants = [results[mutant.id] for mutant in MUTANTS if mutant.id in results]
    unreported = [result.outcome for result in mutants if result.preflight is False]
    yield (
        f"- The preflight reported {sum(bool(result.preflight) for result in mutants)} of the mutants. "
        f"Of the {len(unreported)} that it did not report, the gate caught {unreported.count(judging.CAUGHT)}."
    )


def _format_counts(counts: Counter[str]) -> str:
    return ", ".join(f"{count} {name}" for name, count in counts.most_common())


def _format_table(results: Mapping[str, Result]) -> Iterator[str]:
    yield "| id | RabbitMQ | change | preflight | outcome | scenario | first suspect |"
    yield "|---|---|---|---|---|---|---|"
    for title, changes in GROUPS.items():
        yield f"| **{title}** | | | | | | |"
        for change in changes:
            description = (change.bad if isinstance(change, Mutant) else change.what).replace("|", "\\|")
            cells = ["", NOT_RUN, "", ""]
            if result := results.get(change.id):
                outcome = OUTCOMES[result.outcome] + ("" if is_current(change, result) else f" {EXPIRED}")
                cells = ["reported" if result.preflight else "", outcome, result.id, _classify_suspect(change, result)]
            yield f"| {' | '.join([change.id, change.line, description, *cells])} |"


def _classify_suspect(change: Change, result: Result | None) -> str:
    """Return how close the first suspect line is to the mistake, or "" if no mistake was detected."""
    if not isinstance(change, Mutant) or result is None or result.outcome not in (judging.CAUGHT, judging.REFUSED):
        return ""
    return SUSPECTS[blame.classify_first_suspect(change, [Location(*result.blamed)] if result.blamed else [])]


def _format_gaps() -> Iterator[str]:
    yield "The gate can miss these mutants:\n"
    yield from (f"- {mutant.id}: {mutant.missed}." for mutant in MUTANTS if mutant.missed)
    yield "\nThese mistakes have no mutant:\n"
    yield from (f"- {reason}." for reason in NOT_FILES.values())
