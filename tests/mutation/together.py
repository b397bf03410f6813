"""Harmless changes on one stack: if it is green each of them is, and if not each gets a stack of its own."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path

from tests.mutation.edits import EditFailed
from tests.mutation.expiry import fingerprint
from tests.mutation.harmless import HARMLESS
from tests.mutation.judging import PASSED_GATE, Result
from tests.mutation.mutant import Harmless, Mutant

Run = Callable[[Mutant | Harmless], Result]


def share_stack(chosen: Sequence[Mutant | Harmless], alone: Run) -> Run:
    """``alone``, but with one run for all harmless changes among the chosen whose edits find their places beside each other."""
    group: list[Harmless] = []
    for one in HARMLESS:
        if one in chosen and one.edits and _fits(one, group):
            group.append(one)
    of_all = cache(lambda: alone(_joined(group)))

    def run(change: Mutant | Harmless) -> Result:
        if change not in group or len(group) == 1 or of_all().outcome != PASSED_GATE:
            return alone(change)
        note = f"one of {len(group)} changes on one stack"
        return replace(of_all(), change=change.id, line=note, asked_of=fingerprint(change))

    return run


def _joined(group: Sequence[Harmless]) -> Harmless:
    edits = tuple(edit for one in group for edit in one.edits)
    scenarios = tuple(dict.fromkeys(name for one in group for name in one.scenarios))
    return Harmless("together", "", edits, scenarios, line=group[0].line)


def _fits(one: Harmless, group: Sequence[Harmless]) -> bool:
    with tempfile.TemporaryDirectory() as place:
        try:
            _joined([*group, one]).write(Path(place) / "config")
        except EditFailed:
            return False
    return all(other.line == one.line for other in group)
