"""Reduces a run to one result for each scenario id: the worst of its tests."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from pytest_rmqha import catalogue
from pytest_rmqha.catalogue import PROMISE
from pytest_rmqha.results.model import FAILED, PASSED, UNDECIDED, Manifest, ScenarioRecord, name_outcome, worst
from pytest_rmqha.results.overall import OPEN_BY_REASON

NOT_RUN = "not_run"

Ids = Mapping[str, tuple[str, ...]]
"""Node id of a test -> its scenario ids."""


@dataclass(frozen=True)
class Result:
    """``state``: ``PASSED``, ``ACCEPTED``, ``FAILED``, ``UNDECIDED`` or ``NOT_RUN``; ``reason`` is empty for a pass."""

    state: str
    reason: str = ""

    @property
    def was_run(self) -> bool:
        return self.state != NOT_RUN


NOT_COLLECTED = Result(NOT_RUN, "not collected")


def collect_ids(manifests: Iterable[Manifest], kind: str = PROMISE) -> Ids:
    """Return the ids of all known tests. A run records the tests that it did not reach without their ids."""
    found: dict[str, tuple[str, ...]] = {}
    for manifest in manifests:
        found |= {record.nodeid: record.ids for record in manifest.scenarios if record.kind == kind}
        found |= {one.nodeid: one.ids for one in manifest.left_out if one.kind == kind}
    return found


def collect_results(manifest: Manifest, known: Ids, kind: str = PROMISE) -> dict[str, Result]:
    """Return id -> result, in catalogue order. ``known`` comes from ``collect_ids``, for all compared runs."""
    tests: dict[str, list[ScenarioRecord]] = {}
    for record in manifest.scenarios:
        if record.kind == kind:
            for name in record.ids:
                tests.setdefault(name, []).append(record)
    found = {name: _reduce(records) for name, records in tests.items()}
    _add_deselected(found, manifest, kind)
    _add_never_reached(found, manifest, known, manifest.promises if kind == PROMISE else ())
    return {name: found[name] for name in sorted(found, key=catalogue.place)}


def _reduce(records: list[ScenarioRecord]) -> Result:
    outcome = worst(record.outcome for record in records)
    state = name_outcome(outcome)
    problems = () if state == PASSED else next(record.problems for record in records if record.outcome == outcome)
    first = min(problems, key=lambda one: getattr(one, "accepted", False), default=None)  # accepted failures come last
    return Result(state, first.summary if first else "")


def _add_deselected(found: dict[str, Result], manifest: Manifest, kind: str) -> None:
    """Add the deselected tests. One that applies to the stack but did not run leaves its promise undecided."""
    tested = {record.nodeid for record in manifest.scenarios}
    for one in manifest.left_out:
        if one.kind != kind or one.nodeid in tested:
            continue
        for name in one.ids:
            if one.has_failed:
                found[name] = Result(FAILED, one.reason)
            elif name not in found:
                found[name] = Result(NOT_RUN, one.reason)
            elif found[name].state == PASSED and one.code in OPEN_BY_REASON:
                found[name] = Result(UNDECIDED, f"some of its tests did not run: {one.reason}")


def _add_never_reached(found: dict[str, Result], manifest: Manifest, known: Ids, promised: Iterable[str]) -> None:
    early = Result(UNDECIDED, "the run ended early")
    not_reached = manifest.not_reached
    for name in (name for nodeid in not_reached for name in known.get(nodeid, ())):
        if name not in found or found[name].state in (PASSED, NOT_RUN):
            found[name] = early
    for name in promised:
        found.setdefault(name, early if not_reached or manifest.unfinished else NOT_COLLECTED)
