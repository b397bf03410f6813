"""Reduces a run to one result for each scenario id: the worst of its tests."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from pytest_rmqha import catalogue
from pytest_rmqha.catalogue import PROMISE
from pytest_rmqha.results.model import ACCEPTED, FAILED, PASSED, Manifest, ScenarioRecord, worst
from pytest_rmqha.results.overall import OPEN_BY_REASON

KEPT, BROKEN, NOT_JUDGED, NOT_ASKED = "kept", "BROKEN", "not judged", "not asked"
STATES = {PASSED: KEPT, ACCEPTED: ACCEPTED, FAILED: BROKEN}
EARLY, PASSED_OVER = "the run ended before", "not part of what was run"

Ids = Mapping[str, tuple[str, ...]]
"""Node id of a test -> its scenario ids."""


@dataclass(frozen=True)
class Answer:
    """``state``: ``KEPT``, ``ACCEPTED``, ``BROKEN``, ``NOT_JUDGED`` or ``NOT_ASKED``; ``reason`` is empty for a pass."""

    state: str
    reason: str = ""

    @property
    def is_asked(self) -> bool:
        return self.state != NOT_ASKED


UNKNOWN = Answer(NOT_ASKED, PASSED_OVER)


def collect_ids(manifests: Iterable[Manifest], kind: str = PROMISE) -> Ids:
    """Return the ids of all known tests. A run records the tests that it did not reach without their ids."""
    found: dict[str, tuple[str, ...]] = {}
    for manifest in manifests:
        found |= {record.nodeid: record.ids for record in manifest.scenarios if record.kind == kind}
        found |= {one.nodeid: one.ids for one in manifest.left_out if one.kind == kind}
    return found


def collect_results(manifest: Manifest, known: Ids, kind: str = PROMISE) -> dict[str, Answer]:
    """Return id -> result, in catalogue order. ``known`` comes from ``collect_ids``, for all compared runs."""
    tests: dict[str, list[ScenarioRecord]] = {}
    for record in manifest.scenarios:
        if record.kind == kind:
            for name in record.ids:
                tests.setdefault(name, []).append(record)
    found = {name: _judged(records) for name, records in tests.items()}
    _add_left_out(found, manifest, kind)
    _add_never_reached(found, manifest, known, manifest.promises if kind == PROMISE else ())
    return {name: found[name] for name in sorted(found, key=catalogue.place)}


def _judged(records: list[ScenarioRecord]) -> Answer:
    outcome = worst(record.outcome for record in records)
    state = STATES.get(outcome, NOT_JUDGED)
    return Answer(state, "" if state == KEPT else next(_reason(r) for r in records if r.outcome == outcome))


def _reason(record: ScenarioRecord) -> str:
    """Return the first problem of a test, without its suspect lines."""
    if record.outcome == ACCEPTED and record.accepted:
        return record.accepted[0]
    return record.problems[0].summary if record.problems else ""


def _add_left_out(found: dict[str, Answer], manifest: Manifest, kind: str) -> None:
    """Add the deselected tests. One that applies to the stack but did not run leaves its promise undecided."""
    asked = {record.nodeid for record in manifest.scenarios}
    for one in manifest.left_out:
        if one.kind != kind or one.nodeid in asked:
            continue
        for name in one.ids:
            if one.has_failed:
                found[name] = Answer(BROKEN, one.reason)
            elif name not in found:
                found[name] = Answer(NOT_ASKED, one.reason)
            elif found[name].state == KEPT and one.code in OPEN_BY_REASON:
                found[name] = Answer(NOT_JUDGED, f"not all its tests: {one.reason}")


def _add_never_reached(found: dict[str, Answer], manifest: Manifest, known: Ids, promised: Iterable[str]) -> None:
    early = Answer(NOT_JUDGED, EARLY)
    not_reached = manifest.not_reached
    for name in (name for nodeid in not_reached for name in known.get(nodeid, ())):
        if name not in found or found[name].state in (KEPT, NOT_ASKED):
            found[name] = early
    for name in promised:
        found.setdefault(name, early if not_reached or manifest.unfinished else UNKNOWN)
