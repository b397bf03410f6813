"""Collects what a run has not tested. The manifest has this list, and every report shows it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from pytest_rmqha.model.findings.difference import format_parts
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note, merge_notes
from pytest_rmqha.results.experiments import list_ids
from pytest_rmqha.results.model import UNDECIDED, Deselected, Manifest, Untested, name_outcome
from pytest_rmqha.results.verdict.upgrade import count_untested_changes
from pytest_rmqha.scenarios.catalogue import PROMISE, Trait, find_ids

NOTE = "note"
"""The code of an item that a test or the deployment has worded."""
SINGLE_BROKER = "1node"
TEXTS = {
    # About this stack
    "single_broker": "high availability, because the stack has one broker",
    "orchestrator": "{name} itself (scheduling, volumes, the Service)",
    "missing_part": "the parts of your stack that the copy lacks: {parts}",
    "unexplained_address": "the failover of addresses that no file explains",
    "breaking_changes": "breaking changes to check by hand ({n})",
    # Tests that have not run
    "not_reached": "not reached before the run ended",
    "not_selected": "deselected on the command line",
    "unaffected": "left out, because the change cannot affect them",
    "not_upgraded": "not run, because the upgrade did not succeed",
    "shard": "in shard {shard}",
    "campaign": "a campaign or replay ran instead of the profile",
    "passed_earlier": "passed in run {run}",
    # General
    "servers": "real servers and their network",
    "disposable": "faults that need a disposable copy",
    "power_cuts": "power cuts",
    "protocols": "other protocols (messages were tracked only over AMQP 0-9-1)",
    "application": "your application",
    "rollout": "the rollout",
    "profile": "scenarios of the {profile} profile ({n})",
}
"""The wording of each code. ``report.locales`` has the translations."""


def collect_untested(manifest: Manifest) -> list[Untested]:
    """Return what is untested about this stack, then the tests that have not run, and then the general limits."""
    deselected = _list_relevant_tests(manifest)
    return [
        *_list_parts_of_stack(manifest),
        *_list_noted(manifest),
        *_list_unreached(manifest),
        *_group_by_reason(test for test in deselected if test.code != "profile"),
        *_list_areas(manifest),
        *_group_by_profile(test for test in deselected if test.code == "profile"),
    ]


def collect_notes(manifest: Manifest) -> Iterator[Note]:
    """Yield the notes of all tests."""
    for record in manifest.scenarios:
        yield from record.notes


def _describe(
    code: str, *, names: Iterable[str] = (), ids: Iterable[str] = (), is_general: bool = False, **details: str
) -> Untested:
    return Untested(
        code=code,
        text=TEXTS[code].format(**details),
        names=tuple(names),
        ids=tuple(ids),
        is_general=is_general,
        details=details,
    )


def _list_parts_of_stack(manifest: Manifest) -> Iterator[Untested]:
    if _tolerates_single_broker(manifest):
        yield _describe("single_broker")
    if manifest.deployment and manifest.deployment.orchestrator:
        yield _describe("orchestrator", name=manifest.deployment.orchestrator)
    if manifest.missing_parts:
        yield _describe("missing_part", parts=format_parts(manifest.missing_parts))
    if manifest.servers and manifest.servers.unexplained_addresses:
        yield _describe("unexplained_address", names=manifest.servers.unexplained_addresses)
    if change_count := count_untested_changes(manifest.scenarios):
        yield _describe("breaking_changes", n=str(change_count))


def _tolerates_single_broker(manifest: Manifest) -> bool:
    """Return whether the stack has one broker, and no promise fails it for that, as in older stored runs."""
    if manifest.subject == SINGLE_BROKER:
        return True
    has_one_broker = any(find_ids(Trait.SINGLE_BROKER).intersection(record.ids) for record in manifest.scenarios)
    return has_one_broker and find_ids(Trait.REDUNDANCY).isdisjoint(manifest.promises)


def _list_noted(manifest: Manifest) -> Iterator[Untested]:
    for note in merge_notes(collect_notes(manifest)):
        if note.kind == NOT_TESTED:
            yield Untested(code=NOTE, text=note.text, names=note.names)


def _list_unreached(manifest: Manifest) -> Iterator[Untested]:
    if manifest.not_reached:
        yield _describe("not_reached", names=manifest.not_reached)


def _list_relevant_tests(manifest: Manifest) -> list[Deselected]:
    """Return the deselected tests of promises that concern this stack. One that failed earlier is a problem instead.

    A further test of a scenario that has a result is not among them if it only belongs to a larger profile.
    Nor is one that lacked disks, for which the run has a note.
    """
    tested_ids = set(list_ids(record for record in manifest.scenarios if record.kind == PROMISE))
    tests = []
    for test in manifest.left_out:
        concerns_stack = test.kind == PROMISE and test.code not in ("not_applicable", "no_disks") and test.suits_stack
        is_further_test = test.code == "profile" and tested_ids.issuperset(test.ids)
        if concerns_stack and not is_further_test and not test.has_failed:
            tests.append(test)
    return tests


def _group_by_reason(tests: Iterable[Deselected]) -> Iterator[Untested]:
    tests_by_reason: dict[str, list[Deselected]] = {}
    for test in tests:
        tests_by_reason.setdefault(test.reason, []).append(test)

    for reason, group in tests_by_reason.items():
        first = group[0]
        if first.code in TEXTS:
            yield _describe(first.code, ids=list_ids(group), shard=first.shard, run=first.run)
        else:
            yield Untested(code=first.code, text=reason, ids=tuple(list_ids(group)))


def _group_by_profile(tests: Iterable[Deselected]) -> Iterator[Untested]:
    tests_by_profile: dict[str, list[Deselected]] = {}
    for test in tests:
        tests_by_profile.setdefault(test.profile, []).append(test)

    for profile, group in tests_by_profile.items():
        ids = list_ids(group)
        yield _describe("profile", ids=ids, is_general=True, profile=profile, n=str(len(ids)))


def _list_areas(manifest: Manifest) -> Iterator[Untested]:
    """Yield each whole area that the run says nothing about."""
    yield _describe("disposable" if manifest.cluster else "servers", is_general=True)
    if not _has_power_cuts(manifest):
        yield _describe("power_cuts", is_general=True)
    if not manifest.setting("app"):
        yield _describe("application", is_general=True)
    if manifest.setting("rollout") and not any(record.runbook for record in manifest.scenarios):
        yield _describe("rollout", is_general=True)
    yield _describe("protocols", is_general=True)


def _has_power_cuts(manifest: Manifest) -> bool:
    """Return whether a power cut has a result, in this run or in the one that it resumed."""
    decided_ids: set[str] = set()
    for record in manifest.scenarios:
        never_started = record.exception and record.exception.stack_not_up
        if record.kind == PROMISE and not never_started and name_outcome(record.outcome) != UNDECIDED:
            decided_ids.update(record.ids)
    for test in manifest.left_out:
        if test.is_settled:
            decided_ids.update(test.ids)
    return bool(decided_ids & find_ids(Trait.POWER_CUT))
