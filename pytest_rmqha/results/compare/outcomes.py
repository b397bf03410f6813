"""What a run answers to each question of the catalogue: one answer an id, the worst of its tests. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from pytest_rmqha import catalogue
from pytest_rmqha.catalogue import PROMISE
from pytest_rmqha.results.legacy import check_of, split_places
from pytest_rmqha.results.overall import promised_in, why_open
from pytest_rmqha.runs.manifest import Manifest, left_out_of, records_of
from pytest_rmqha.runs.missing import has_failed
from pytest_rmqha.runs.records import ACCEPTED, FAILED, PASSED, ScenarioRecord, worst

KEPT, BROKEN, NOT_JUDGED, NOT_ASKED = "kept", "BROKEN", "not judged", "not asked"
STATES = {PASSED: KEPT, ACCEPTED: ACCEPTED, FAILED: BROKEN}
"""Any other outcome is no judgement."""
EARLY, PASSED_OVER = "the run ended before", "not part of what was run"

Ids = Mapping[str, tuple[str, ...]]
"""Node id of a test -> the questions that it answers."""


@dataclass(frozen=True)
class Answer:
    """``state``: ``KEPT``, ``ACCEPTED``, ``BROKEN``, ``NOT_JUDGED`` or ``NOT_ASKED``; ``reason`` is empty of what was kept."""

    state: str
    reason: str = ""

    @property
    def is_asked(self) -> bool:
        return self.state != NOT_ASKED


UNKNOWN = Answer(NOT_ASKED, PASSED_OVER)


def ids_of(manifests: Iterable[Manifest], kind: str = PROMISE) -> Ids:
    """What a run did not reach stands in its manifest without ids: another run may know them."""
    found: dict[str, tuple[str, ...]] = {}
    for manifest in manifests:
        found |= {record.nodeid: record.ids for record in records_of(manifest) if record.kind == kind}
        found |= {one.nodeid: one.ids for one in left_out_of(manifest) if one.kind == kind}
    return found


def answers_of(manifest: Manifest, known: Ids, kind: str = PROMISE) -> dict[str, Answer]:
    """id -> its answer, in the catalogue's order. ``known``: as ``ids_of`` says of all runs that are compared, of the same kind."""
    tests: dict[str, list[ScenarioRecord]] = {}
    for record in records_of(manifest):
        if record.kind == kind:
            for name in record.ids:
                tests.setdefault(name, []).append(record)
    found = {name: _judged(records) for name, records in tests.items()}
    _add_left_out(found, manifest, kind)
    _add_never_reached(found, manifest, known, promised_in(manifest) if kind == PROMISE else ())
    return {name: found[name] for name in sorted(found, key=catalogue.place)}


def _judged(records: list[ScenarioRecord]) -> Answer:
    outcome = worst(record.outcome for record in records)
    state = STATES.get(outcome, NOT_JUDGED)
    return Answer(state, "" if state == KEPT else next(_reason(r) for r in records if r.outcome == outcome))


def _reason(record: ScenarioRecord) -> str:
    """The first red line of its checkers, without the suspect lines of the files; else what ended it."""
    if record.outcome == ACCEPTED and record.accepted:
        return record.accepted[0]
    red = [check.reason for check in map(check_of, record.verdicts) if check.is_red]
    return red[0] if red else split_places(record.error)[0]


def _add_left_out(found: dict[str, Answer], manifest: Manifest, kind: str) -> None:
    """A promise is kept when all its tests say so: one that somebody left out takes that away, one that does not apply to
    the stack does not.
    """
    asked = {record.nodeid for record in records_of(manifest)}
    for one in left_out_of(manifest):
        if one.kind != kind or one.nodeid in asked:
            continue
        for name in one.ids:
            if has_failed(one.reason):
                found[name] = Answer(BROKEN, one.reason)
            elif name not in found:
                found[name] = Answer(NOT_ASKED, one.reason)
            elif found[name].state == KEPT and why_open(one)[0]:
                found[name] = Answer(NOT_JUDGED, f"not all its tests: {one.reason}")


def _add_never_reached(found: dict[str, Answer], manifest: Manifest, known: Ids, promised: Iterable[str]) -> None:
    early = Answer(NOT_JUDGED, EARLY)
    not_reached = manifest.get("not_reached") or ()
    for name in (name for nodeid in not_reached for name in known.get(nodeid, ())):
        if name not in found or found[name].state in (KEPT, NOT_ASKED):
            found[name] = early
    for name in promised:
        found.setdefault(name, early if not_reached or manifest.get("unfinished") else UNKNOWN)
