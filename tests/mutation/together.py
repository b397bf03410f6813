"""Runs several harmless changes on one stack. If that run does not pass, each change is run separately."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path

from tests.mutation.edits import Edit, EditFailed
from tests.mutation.harmless import HARMLESS
from tests.mutation.judging import PASSED_GATE, Result
from tests.mutation.mutant import Harmless, Mutant

Run = Callable[[Mutant | Harmless], Result]


def share_stack(cases: Sequence[Mutant | Harmless], run_alone: Run) -> Run:
    """Wrap ``run_alone`` so that the chosen harmless changes share one run, as far as their edits are compatible."""
    group: list[Harmless] = []
    for candidate in HARMLESS:
        if candidate in cases and candidate.edits and _is_compatible(candidate, group):
            group.append(candidate)

    @cache
    def run_group() -> Result:
        return run_alone(_combine(group))

    def run(change: Mutant | Harmless) -> Result:
        if change not in group or len(group) == 1 or run_group().outcome != PASSED_GATE:
            return run_alone(change)
        note = f"one of {len(group)} changes on one stack"
        return replace(run_group(), change=change.id, line=note)

    return run


def _combine(group: Sequence[Harmless]) -> Harmless:
    edits: list[Edit] = []
    scenarios: list[str] = []
    for change in group:
        edits += change.edits
        scenarios += change.scenarios
    return Harmless(
        id="together",
        description="",
        edits=tuple(edits),
        scenarios=tuple(dict.fromkeys(scenarios)),
        series=group[0].series,
    )


def _is_compatible(candidate: Harmless, group: Sequence[Harmless]) -> bool:
    with tempfile.TemporaryDirectory() as scratch:
        try:
            _combine([*group, candidate]).write(Path(scratch) / "config")
        except EditFailed:
            return False
    return all(other.series == candidate.series for other in group)
