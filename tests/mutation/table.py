"""The tables of tests/mutation/README.md, between their two marks; everything outside of them is written by hand."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from pytest_rmqha.location import Location
from tests.mutation import judging
from tests.mutation.blame import ELSEWHERE, ITS_FILE, NOTHING, THE_LINE, first_named
from tests.mutation.expiry import is_current
from tests.mutation.harmless import HARMLESS
from tests.mutation.judging import Result
from tests.mutation.mutant import Harmless, Mutant
from tests.mutation.mutants import MUTANTS, NOT_FILES
from tests.mutation.public_stacks import PUBLIC_STACKS

BEGIN, END = "<!-- bench: begin -->", "<!-- bench: end -->"
NOT_RUN, OLD = "not run yet", "†"
SHOWN = 160
LOOKED = {None: "–", True: "named it", False: "silent"}


def write(page: Path, results: Mapping[str, Result]) -> None:
    """Replaces what stands between the marks; ValueError if the page has lost them."""
    text = page.read_text(encoding="utf-8")
    before, begin, rest = text.partition(BEGIN)
    _, end, after = rest.partition(END)
    if not begin or not end:
        raise ValueError(f"{page} has no {BEGIN} … {END} to write the tables between")
    body = "\n".join(lines(results))
    page.write_text(f"{before}{BEGIN}\n{body}\n{END}{after}", encoding="utf-8")


def lines(results: Mapping[str, Result]) -> list[str]:
    tables = (_sum(results), _mutants(results), _harmless(results), _public(results), _elsewhere())
    return [line for table in tables for line in (*table, "")][:-1]


def _sum(results: Mapping[str, Result]) -> Iterator[str]:
    outcomes = Counter(results[m.id].outcome if m.id in results else NOT_RUN for m in MUTANTS)
    parts = [f"{count} {outcome}" for outcome, count in outcomes.most_common()]
    seen = sum(bool(results[m.id].preflight) for m in MUTANTS if m.id in results)
    yield f"{len(MUTANTS)} mutants: {', '.join(parts)}. The preflight named {seen} of them."
    unseen = [m.id for m in MUTANTS if m.id in results and results[m.id].preflight is False]
    caught = sum(results[name].outcome == judging.CAUGHT for name in unseen)
    yield ""
    yield f"Of {len(unseen)} that no look at the files sees, the gate caught {caught}."
    yield ""
    yield f"What the red ones name first: {_blamed(MUTANTS, results)}."
    old = sum(
        not is_current(change, results[change.id])
        for change in (*MUTANTS, *HARMLESS, *PUBLIC_STACKS)
        if change.id in results
    )
    if old:
        yield ""
        yield f"{old} results ({OLD}) are older than the reference, their change or a test: `--missing` runs them again."


def _mutants(results: Mapping[str, Result]) -> Iterator[str]:
    yield "| id | line | changed | bites | preflight | gate | seen by | measure, value, budget | names first | s |"
    yield "|---|---|---|---|---|---|---|---|---|---|"
    for mutant in MUTANTS:
        result = results.get(mutant.id)
        what = f"| {mutant.id} | {mutant.line} | {_cell(mutant.bad)} | {mutant.bites} "
        if result is None:
            note = f"; expected: missed, {mutant.missed}" if mutant.missed else ""
            yield f"{what}| | {NOT_RUN}{_cell(note)} | | | | |"
            continue
        yield (
            f"{what}| {LOOKED[result.preflight]} | {_outcome(mutant, result)} | {result.id} | {_cell(_why(mutant, result))} "
            f"| {_names_first(mutant, result)} | {result.seconds:.0f} |"
        )


def _outcome(change: Mutant | Harmless, result: Result) -> str:
    return result.outcome if is_current(change, result) else f"{result.outcome} {OLD}"


def _names_first(mutant: Mutant, result: Result) -> str:
    """Empty where nothing was red."""
    locations = [Location(*result.blamed)] if result.blamed else []
    return first_named(mutant, locations) if result.outcome in (judging.CAUGHT, judging.REFUSED) else ""


def _blamed(mutants: Iterable[Mutant], results: Mapping[str, Result]) -> str:
    found = Counter(_names_first(m, results[m.id]) for m in mutants if m.id in results)
    return ", ".join(f"{found[what]} {what}" for what in (THE_LINE, ITS_FILE, ELSEWHERE, NOTHING))


def _why(mutant: Mutant, result: Result) -> str:
    if result.outcome == judging.MISSED:
        return mutant.missed or "nobody knows yet: a hole"
    return result.line[:SHOWN] or result.preflight_said[:SHOWN]


def _harmless(results: Mapping[str, Result]) -> Iterator[str]:
    yield "| harmless change | gate | asked | note | s |"
    yield "|---|---|---|---|---|"
    for change in HARMLESS:
        result = results.get(change.id)
        if result is None:
            yield f"| {change.what} | {NOT_RUN} | | | |"
        else:
            asked = " ".join(result.ran)
            yield f"| {change.what} | {_outcome(change, result)} | {asked} | {_cell(result.line[:SHOWN])} | {result.seconds:.0f} |"


def _public(results: Mapping[str, Result]) -> Iterator[str]:
    wrong = [stack for stack in PUBLIC_STACKS if isinstance(stack, Mutant)]
    yield f"Public stacks: {len(PUBLIC_STACKS)}, of which {len(wrong)} have a mistake. What the red ones of these name first: {_blamed(wrong, results)}."
    yield ""
    yield "| public stack | line | what it has | right is | preflight | gate | what it said | names first | s |"
    yield "|---|---|---|---|---|---|---|---|---|"
    for stack in PUBLIC_STACKS:
        is_wrong = isinstance(stack, Mutant)
        what = f"| {stack.id} | {stack.line} | {_cell(stack.bad if is_wrong else stack.what)} | {'red' if is_wrong else 'green'} |"
        result = results.get(stack.id)
        if result is None:
            yield f"{what} | {NOT_RUN} | | | |"
            continue
        first = _names_first(stack, result) if is_wrong else ""
        said = _cell(result.line[:SHOWN] or result.preflight_said[:SHOWN])
        yield f"{what} {LOOKED[result.preflight]} | {_outcome(stack, result)} | {said} | {first} | {result.seconds:.0f} |"


def _elsewhere() -> Iterator[str]:
    yield "| not in the bench | why |"
    yield "|---|---|"
    yield from (f"| {ids} | {why} |" for ids, why in NOT_FILES.items())


def _cell(text: str) -> str:
    return text.replace("|", "\\|").replace("\n", " ")
