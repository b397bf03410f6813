"""Derives the overall result of a run, on which the sign-off document, the final line and the exit code are based.

Only promises count against the stack. A demonstration causes a loss on purpose; if it does not detect that loss, the run is
undecided, because a loss could have gone undetected elsewhere too. So is a run in which one fails a safety check: it ran with
an unsafe setting, so the damage cannot be blamed on the configuration.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from pytest_rmqha.catalogue import DEMONSTRATION, PROMISE, place
from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.results.model import ACCEPTED, FAILED, PASSED, SUCCESSFUL, Deselected, Manifest, ScenarioRecord

NORMAL_EXITS = (None, 0, 1, 2, 5)
CONDITIONS, INCOMPLETE = "conditions", "incomplete"
OPEN = (
    *("nothing", "undecided", "blind", "not_chosen", "shard", "elsewhere", "campaign", "not_reached", "not_collected"),
    *("uncollected", "narrowed", "lacking", "ended", "unsafe_demonstration", "withheld", "changed", "unexplained"),
)
"""The reasons why a promise can be without a verdict. Each has a sentence in the locales; "audit" has several."""
UNDECIDING = frozenset({"undecided", "blind", "unsafe_demonstration", "audit", "changed"})
OPEN_BY_REASON = {
    "not_selected": "not_chosen",
    "shard": "shard",
    "passed_earlier": "elsewhere",
    "campaign": "campaign",
    "withheld": "withheld",
}
"""The deselection reasons that leave a promise open. With any other, the test does not apply."""


@dataclass(frozen=True)
class OpenItem:
    """Promises without a verdict. ``why`` is one of ``OPEN``; ``detail`` names a run, a test or an exit status."""

    why: str
    ids: tuple[str, ...] = ()
    detail: str = ""


@dataclass(frozen=True)
class OverallResult:
    """``state`` is ``PASSED``, ``CONDITIONS``, ``FAILED`` or ``INCOMPLETE``.

    ``failed`` lists the promises that failed and are not accepted as a deviation.
    """

    state: str
    failed: tuple[str, ...] = ()
    open: tuple[OpenItem, ...] = ()

    @property
    def verdict(self) -> str:
        """The result that users see: safe, conditions, not_safe, undecided or incomplete."""
        if self.state == INCOMPLETE and any(item.why in UNDECIDING for item in self.open):
            return "undecided"
        return {PASSED: "safe", FAILED: "not_safe"}.get(self.state, self.state)


def overall_result(manifest: Manifest, accepted: Collection[str] = ()) -> OverallResult:
    """Return the result of a run. A failure of a test in ``accepted`` (node ids) is a condition, unless it is one of safety."""
    accepted = {*accepted} - {record.nodeid for record in manifest.scenarios if record.safety_failures}
    promises = [record for record in manifest.scenarios if record.kind == PROMISE]
    failed = [record for record in promises if record.outcome == FAILED]
    failed_ids = [name for record in failed if record.nodeid not in accepted for name in record.ids]
    failed_ids += [name for one in manifest.left_out if one.has_failed and one.kind == PROMISE for name in one.ids]
    still_open = tuple(_find_open(manifest, promises))
    conditions = any(r.outcome == ACCEPTED or (r in failed and r.nodeid in accepted) for r in promises)
    state = FAILED if failed_ids else INCOMPLETE if still_open else CONDITIONS if conditions else PASSED
    return OverallResult(state, _sort_ids(failed_ids), still_open)


def _find_open(manifest: Manifest, promises: list[ScenarioRecord]) -> Iterator[OpenItem]:
    if manifest.needs_cleaning:
        yield OpenItem("audit")
    if differences := manifest.unexpected_differences:
        yield OpenItem("changed", detail=format_list([difference.text for difference in differences], 3, "; "))
    if manifest.servers and manifest.servers.unexplained_addresses:
        yield OpenItem("unexplained", detail=", ".join(manifest.servers.unexplained_addresses))
    if not promises:
        yield OpenItem("nothing")
    if undecided := [record for record in promises if record.outcome not in (FAILED, *SUCCESSFUL)]:
        yield OpenItem("undecided", _sort_ids(name for record in undecided for name in record.ids))
    demonstrations = (record for record in manifest.scenarios if record.kind == DEMONSTRATION)
    if unsafe := _sort_ids(name for record in demonstrations if record.safety_failures for name in record.ids):
        yield OpenItem("unsafe_demonstration", unsafe)
    if undetected := _sort_ids(set(_failed_demonstrations(manifest)) - set(unsafe)):
        yield OpenItem("blind", undetected)
    tested = {record.nodeid for record in promises}
    deselected: dict[tuple[str, str], list[str]] = {}
    for one in manifest.left_out:
        if one.code in OPEN_BY_REASON and one.nodeid not in tested and one.kind == PROMISE:
            deselected.setdefault((OPEN_BY_REASON[one.code], one.run), []).extend(one.ids)
    yield from (OpenItem(why, _sort_ids(ids), run) for (why, run), ids in deselected.items())
    yield from _find_missing(manifest, [*promises, *manifest.left_out])
    if manifest.uncollected:
        yield OpenItem("uncollected", detail=" ".join(manifest.uncollected))
    yield from (OpenItem("narrowed", detail=clause) for clause in manifest.narrowed)
    yield from (OpenItem("lacking", detail=gap.text) for gap in manifest.gaps)
    if unexplained := describe_unexplained_exit(manifest):
        yield OpenItem("ended", detail=unexplained)


def _failed_demonstrations(manifest: Manifest) -> Iterator[str]:
    """Yield the ids of demonstrations that did not show their effect, in this run or in the one that it resumed."""
    for record in manifest.scenarios:
        if record.kind == DEMONSTRATION and record.outcome not in SUCCESSFUL:
            yield from record.ids
    for one in manifest.left_out:
        if one.kind == DEMONSTRATION and one.has_failed:
            yield from one.ids


def _find_missing(manifest: Manifest, known: Iterable[ScenarioRecord | Deselected]) -> Iterator[OpenItem]:
    """Yield the promises that were not reached or not collected. A run of one file does not cover its profile."""
    missing = _sort_ids(set(manifest.promises) - {name for one in known for name in one.ids})
    if manifest.not_reached or manifest.unfinished:
        yield OpenItem("not_reached", missing, str(len(manifest.not_reached)))
        if manifest.ended_by:
            yield OpenItem("ended", detail=manifest.ended_by)
    elif missing:
        yield OpenItem("not_collected", missing)


def _sort_ids(ids: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(dict.fromkeys(ids), key=place))


def describe_unexplained_exit(manifest: Manifest) -> str:
    """Describe an exit status that the results do not explain, so that a merge cannot hide it. Otherwise return ""."""
    status, name = manifest.exit_status, manifest.run
    if status not in NORMAL_EXITS:
        return f"{name} ended with exit status {status}"
    explained = (
        bool(manifest.gaps or manifest.has_audit_findings or (manifest.ended_by and manifest.not_reached))
        or any(record.outcome not in SUCCESSFUL for record in manifest.scenarios)
        or any(one.has_failed for one in manifest.left_out)
        or manifest.has_withheld
    )
    return f"{name} ended with exit status 1, and all its scenarios passed" if status == 1 and not explained else ""
