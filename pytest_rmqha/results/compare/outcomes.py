"""Reduces a run to one result for each scenario id: the worst of its tests."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from pytest_rmqha.results.model import (
    FAILED,
    NO_RECOVERY,
    PASSED,
    UNDECIDED,
    WORST_FIRST,
    Check,
    Error,
    Manifest,
    ScenarioRecord,
    name_outcome,
)
from pytest_rmqha.results.verdict.open_items import OPEN_BY_REASON
from pytest_rmqha.scenarios import catalogue
from pytest_rmqha.scenarios.catalogue import PROMISE

NOT_RUN = "not_run"

Ids = Mapping[str, tuple[str, ...]]
"""Node id of a test -> its scenario ids."""


@dataclass(frozen=True)
class Result:
    """The result of one scenario in one run.

    ``state`` is ``PASSED``, ``ACCEPTED``, ``FAILED``, ``UNDECIDED`` or ``NOT_RUN``. ``reason`` is empty for a pass.
    """

    state: str
    reason: str = ""

    @property
    def was_run(self) -> bool:
        return self.state != NOT_RUN


NOT_COLLECTED = Result(NOT_RUN, "not collected")
ENDED_EARLY = Result(UNDECIDED, "the run ended early")


def collect_ids(manifests: Iterable[Manifest], kind: str = PROMISE) -> Ids:
    """Return the ids of all known tests. A run records the tests that it did not reach without their ids."""
    ids: dict[str, tuple[str, ...]] = {}
    for manifest in manifests:
        ids |= {record.nodeid: record.ids for record in manifest.scenarios if record.kind == kind}
        ids |= {test.nodeid: test.ids for test in manifest.left_out if test.kind == kind}
    return ids


def collect_results(manifest: Manifest, known: Ids, kind: str = PROMISE) -> dict[str, Result]:
    """Return id -> result, in catalogue order. ``known`` comes from ``collect_ids``, for all compared runs."""
    tests: dict[str, list[ScenarioRecord]] = {}
    for record in manifest.scenarios:
        if record.kind == kind:
            for name in record.ids:
                tests.setdefault(name, []).append(record)

    results = {name: _reduce(records) for name, records in tests.items()}
    _add_deselected(results, manifest, kind)
    _add_never_reached(results, manifest, known)
    if kind == PROMISE:
        _add_missing_promises(results, manifest)
    return {name: results[name] for name in sorted(results, key=catalogue.place)}


def _reduce(records: list[ScenarioRecord]) -> Result:
    worst_record = min(records, key=lambda record: WORST_FIRST.index(record.outcome))
    state = name_outcome(worst_record.outcome)
    if state == PASSED:
        return Result(state)
    return Result(state, _describe_main_problem(worst_record))


def _describe_main_problem(record: ScenarioRecord) -> str:
    """Describe the first problem that was not accepted, or else the first that was."""
    for problem in record.problems:
        is_accepted = isinstance(problem, Check) and problem.accepted
        if not is_accepted:
            return _describe_with_outage(problem, record)
    return _describe_with_outage(record.problems[0], record) if record.problems else ""


def _describe_with_outage(problem: Check | Error, record: ScenarioRecord) -> str:
    is_in_message = isinstance(problem, Check) and problem.needed_repair
    if record.measured.needed_repair and not is_in_message:
        return f"{problem.summary}; {NO_RECOVERY}"
    return problem.summary


def _add_deselected(results: dict[str, Result], manifest: Manifest, kind: str) -> None:
    """Add the deselected tests. One that applies to the stack but did not run leaves its promise undecided."""
    tested = {record.nodeid for record in manifest.scenarios}
    for test in manifest.left_out:
        if test.kind != kind or test.nodeid in tested:
            continue
        for name in test.ids:
            if test.has_failed:
                results[name] = Result(FAILED, test.reason)
            elif name not in results:
                results[name] = Result(NOT_RUN, test.reason)
            elif results[name].state == PASSED and test.code in OPEN_BY_REASON:
                results[name] = Result(UNDECIDED, f"some of its tests did not run: {test.reason}")


def _add_never_reached(results: dict[str, Result], manifest: Manifest, known: Ids) -> None:
    """Add the tests that were not reached. A scenario has not passed while one of its tests is missing."""
    for nodeid in manifest.not_reached:
        for name in known.get(nodeid, ()):
            if name not in results or results[name].state in (PASSED, NOT_RUN):
                results[name] = ENDED_EARLY


def _add_missing_promises(results: dict[str, Result], manifest: Manifest) -> None:
    """Add the promises of the profile of which no test is known."""
    result = ENDED_EARLY if manifest.not_reached or manifest.unfinished else NOT_COLLECTED
    for name in manifest.promises:
        results.setdefault(name, result)
