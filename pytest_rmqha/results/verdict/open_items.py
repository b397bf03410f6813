"""Lists what a run leaves open: everything but a failure that keeps it from being SAFE."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import StrEnum

from pytest_rmqha.model.findings.difference import format_parts
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.results.model import (
    FAILED,
    SUCCESSFUL,
    Deselected,
    Manifest,
    ReasonCode,
    ScenarioRecord,
)
from pytest_rmqha.results.verdict.requests import list_requested_ids, list_unmet_requests
from pytest_rmqha.results.verdict.upgrade import find_unfinished_step
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION, PROMISE, place

TESTS_FAILED = 1
USAGE_ERROR = 4
NORMAL_EXITS = (None, 0, TESTS_FAILED, 2, 5)
"""pytest's exit status of a run that is unfinished, has passed, has failed, was interrupted or had no tests."""
MAX_DIFFERENCES = 3
MAX_ALTERED_FILES = 20


class OpenReason(StrEnum):
    """Why a run cannot be SAFE even without a failure. The locales explain each under ``open_VALUE``."""

    NO_PROMISES = "nothing"
    UNDECIDED = "undecided"
    BLIND_DEMONSTRATION = "blind"
    UNSAFE_DEMONSTRATION = "unsafe_demonstration"

    UNCONFIRMED = "unconfirmed"
    MISSING_PART = "missing_part"
    NO_DISKS = "no_disks"

    UNMET_REQUEST = "unmet_request"
    NOT_CHOSEN = "not_chosen"
    UNAFFECTED = "unaffected"
    OTHER_SHARD = "shard"
    PASSED_EARLIER = "elsewhere"
    CAMPAIGN = "campaign"
    WITHHELD = "withheld"
    NOT_UPGRADED = "not_upgraded"
    UNFINISHED_UPGRADE = "unfinished_upgrade"

    NOT_REACHED = "not_reached"
    NOT_COLLECTED = "not_collected"
    COLLECTION_ERROR = "uncollected"
    NARROWED = "narrowed"
    MERGE_GAP = "lacking"
    ENDED_ABNORMALLY = "ended"
    ALTERED_EVIDENCE = "altered"

    SERVERS_CHANGED = "changed"
    UNEXPLAINED_ADDRESS = "unexplained"
    AUDIT = "audit"  # has several sentences, under audit_*


OPEN_BY_REASON: dict[ReasonCode, OpenReason] = {
    "not_selected": OpenReason.NOT_CHOSEN,
    "unaffected": OpenReason.UNAFFECTED,
    "shard": OpenReason.OTHER_SHARD,
    "passed_earlier": OpenReason.PASSED_EARLIER,
    "campaign": OpenReason.CAMPAIGN,
    "withheld": OpenReason.WITHHELD,
    "not_upgraded": OpenReason.NOT_UPGRADED,
    "no_disks": OpenReason.NO_DISKS,
}
"""The deselection reasons that leave a promise open. With any other, the test does not apply."""


@dataclass(frozen=True)
class OpenItem:
    """Something that the run leaves open, and its scenarios. ``detail`` names a run, a test or an exit status."""

    why: OpenReason
    ids: tuple[str, ...] = ()
    detail: str = ""


def list_open_items(manifest: Manifest) -> tuple[OpenItem, ...]:
    """Return what the run leaves open, in the order in which the reports list it."""
    promises = [record for record in manifest.scenarios if record.kind == PROMISE]
    return (
        *_find_open_on_servers(manifest),
        *_find_missing_parts(manifest),
        *_find_undecided(promises),
        *_find_failed_demonstrations(manifest),
        *_find_unfinished_upgrade(manifest),
        *_find_unmet_requests(manifest),
        *_find_deselected(manifest, promises),
        *_find_missing(manifest, promises),
        *_find_session_problems(manifest),
    )


def _find_open_on_servers(manifest: Manifest) -> Iterator[OpenItem]:
    if manifest.needs_cleaning:
        yield OpenItem(OpenReason.AUDIT)
    differences = [difference.text for difference in manifest.unexpected_differences]
    if differences:
        yield OpenItem(OpenReason.SERVERS_CHANGED, detail=format_list(differences, MAX_DIFFERENCES, "; "))
    if manifest.servers and manifest.servers.unexplained_addresses:
        yield OpenItem(OpenReason.UNEXPLAINED_ADDRESS, detail=", ".join(manifest.servers.unexplained_addresses))


def _find_missing_parts(manifest: Manifest) -> Iterator[OpenItem]:
    if manifest.missing_parts:
        yield OpenItem(OpenReason.MISSING_PART, detail=format_parts(manifest.missing_parts))
    if manifest.unconfirmed:
        names = dict.fromkeys(assumption.name for assumption in manifest.unconfirmed)
        yield OpenItem(OpenReason.UNCONFIRMED, detail=", ".join(names))


def _find_undecided(promises: list[ScenarioRecord]) -> Iterator[OpenItem]:
    if not promises:
        yield OpenItem(OpenReason.NO_PROMISES)
    undecided = [record for record in promises if record.outcome not in (FAILED, *SUCCESSFUL)]
    if undecided:
        yield OpenItem(OpenReason.UNDECIDED, collect_ids(undecided))


def _find_failed_demonstrations(manifest: Manifest) -> Iterator[OpenItem]:
    """Yield the demonstrations that failed a safety check, and those that did not show their effect."""
    demonstrations = [record for record in manifest.scenarios if record.kind == DEMONSTRATION]
    unsafe_ids = collect_ids(record for record in demonstrations if record.safety_failures)
    if unsafe_ids:
        yield OpenItem(OpenReason.UNSAFE_DEMONSTRATION, unsafe_ids)

    failed_here = [record for record in demonstrations if record.outcome not in SUCCESSFUL]
    failed_earlier = [test for test in manifest.left_out if test.kind == DEMONSTRATION and test.has_failed]
    failed_ids = collect_ids([*failed_here, *failed_earlier])
    blind_ids = tuple(name for name in failed_ids if name not in unsafe_ids)
    if blind_ids:
        yield OpenItem(OpenReason.BLIND_DEMONSTRATION, blind_ids)


def _find_unfinished_upgrade(manifest: Manifest) -> Iterator[OpenItem]:
    """Yield the number of the first missing step. All steps share one scenario id, so no promise would be missing."""
    number = find_unfinished_step(manifest.scenarios)
    if manifest.setting("upgrade_first") and number is not None:
        yield OpenItem(OpenReason.UNFINISHED_UPGRADE, detail=str(number))


def _find_unmet_requests(manifest: Manifest) -> Iterator[OpenItem]:
    """Yield the scenarios that were asked for but do not apply. Those that are left open are reported as such."""
    if manifest.not_reached or manifest.unfinished:  # another test of the scenario may be among those
        return
    requested_ids = list_requested_ids(scenario=manifest.setting("scenario"), upgrade_to=manifest.setting("upgrade_to"))
    left_open = [test for test in manifest.left_out if test.code in OPEN_BY_REASON]
    reported_ids = collect_ids([*manifest.scenarios, *left_open])
    for request in list_unmet_requests(requested_ids, reported_ids, manifest.left_out):
        yield OpenItem(OpenReason.UNMET_REQUEST, (request.id,), request.reason)


def _find_deselected(manifest: Manifest, promises: list[ScenarioRecord]) -> Iterator[OpenItem]:
    """Yield the promises that apply but were deselected, by reason and earlier run."""
    tested = {record.nodeid for record in promises}
    groups: dict[tuple[OpenReason, str], list[Deselected]] = {}
    for test in manifest.left_out:
        if test.kind == PROMISE and test.code in OPEN_BY_REASON and test.nodeid not in tested:
            groups.setdefault((OPEN_BY_REASON[test.code], test.run), []).append(test)
    for (reason, run), tests in groups.items():
        yield OpenItem(reason, collect_ids(tests), run)


def _find_missing(manifest: Manifest, promises: list[ScenarioRecord]) -> Iterator[OpenItem]:
    """Yield the promises that were not reached or not collected. A run of one file does not cover its profile."""
    known_ids = collect_ids([*promises, *manifest.left_out])
    missing_ids = _sort_ids(name for name in manifest.promises if name not in known_ids)
    if manifest.not_reached or manifest.unfinished:
        yield OpenItem(OpenReason.NOT_REACHED, missing_ids, str(len(manifest.not_reached)))
        if manifest.ended_by:
            yield OpenItem(OpenReason.ENDED_ABNORMALLY, detail=manifest.ended_by)
    elif missing_ids:
        yield OpenItem(OpenReason.NOT_COLLECTED, missing_ids)


def _find_session_problems(manifest: Manifest) -> Iterator[OpenItem]:
    if manifest.altered:
        yield OpenItem(OpenReason.ALTERED_EVIDENCE, detail=", ".join(manifest.altered[:MAX_ALTERED_FILES]))
    if manifest.uncollected:
        yield OpenItem(OpenReason.COLLECTION_ERROR, detail=" ".join(manifest.uncollected))
    for clause in manifest.narrowed:
        yield OpenItem(OpenReason.NARROWED, detail=clause)
    for gap in manifest.gaps:
        yield OpenItem(OpenReason.MERGE_GAP, detail=gap.text)
    if unexplained_exit := describe_unexplained_exit(manifest):
        yield OpenItem(OpenReason.ENDED_ABNORMALLY, detail=unexplained_exit)


def describe_unexplained_exit(manifest: Manifest) -> str:
    """Describe an exit status that the results do not explain, so that a merge cannot hide it. Otherwise return ""."""
    if manifest.exit_status == USAGE_ERROR and manifest.setting("resume") and not manifest.scenarios:
        return ""  # it was refused before its first test, and lists all of them as not reached
    if manifest.exit_status not in NORMAL_EXITS:
        return f"{manifest.run} ended with exit status {manifest.exit_status}"
    if manifest.exit_status == TESTS_FAILED and not _has_reason_to_fail(manifest):
        return f"{manifest.run} ended with exit status 1, and all its scenarios passed"
    return ""


def _has_reason_to_fail(manifest: Manifest) -> bool:
    if manifest.gaps or manifest.missing_parts or manifest.has_audit_findings or manifest.has_withheld:
        return True
    if manifest.unconfirmed or (manifest.ended_by and manifest.not_reached):
        return True
    if any(record.outcome not in SUCCESSFUL for record in manifest.scenarios):
        return True
    return any(test.has_failed for test in manifest.left_out)


def collect_ids(tests: Iterable[ScenarioRecord | Deselected]) -> tuple[str, ...]:
    """Return the scenario ids of these tests, each once, in the order of the catalogue."""
    return _sort_ids(name for test in tests for name in test.ids)


def _sort_ids(ids: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(dict.fromkeys(ids), key=place))
