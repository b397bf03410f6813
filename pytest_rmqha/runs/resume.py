"""Implements ``--rmq-resume=RUN``: tests that have a verdict in an identical earlier run are deselected.

A failure is final: a verdict is never retried, so the session fails whatever else it finds. Tests that were undecided, hit a
harness error, were not reached or were accepted as a deviation run again.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.results.experiments import list_ids
from pytest_rmqha.results.model import FAILED, PASSED, SUCCESSFUL, Deselected, Manifest, Reason, StackIdentity
from pytest_rmqha.runs import identity
from pytest_rmqha.runs.folder import find_run_folder
from pytest_rmqha.runs.identity import our_version
from pytest_rmqha.runs.manifest import read_unaltered
from pytest_rmqha.runs.settings import DEFAULT, Settings

OPTION = "--rmq-resume"


@dataclass(frozen=True)
class Resumed:
    """What an earlier run leaves to this one, by node id.

    ``settled`` tests are not run again. ``failed`` maps those that failed to their scenario ids. ``pending`` tests were selected
    but have no verdict; the session must run all of them. ``failures`` are the entries of the failed tests for the manifest.
    ``losing`` are the ids of the pending tests that lost messages.
    """

    run: str
    settled: Mapping[str, Reason] = field(default_factory=dict)
    failed: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    pending: frozenset[str] = frozenset()
    failures: tuple[Deselected, ...] = ()
    losing: tuple[str, ...] = ()

    def lines(self) -> list[str]:
        names = dict.fromkeys(name for ids in self.failed.values() for name in ids)
        found = {
            f"failed already in {self.run} (a verdict is never retried)": names,
            f"lost messages without a verdict in {self.run} (a pass without that loss stays undecided)": self.losing,
        }
        return [f"{text}: {' '.join(ids)}" for text, ids in found.items() if ids]


def read_earlier(settings: Settings) -> Manifest | None:
    if settings.resume is None:
        return None
    return read_unaltered(find_run_folder(settings.resume, settings.reports), asked_by=OPTION)


def inherit_seed(settings: Settings, manifest: Manifest | None) -> Settings:
    """Return the settings with the seed of the resumed run, unless the user has set one."""
    if manifest is None or settings.sources["seed"] != DEFAULT:
        return settings
    return replace(settings, seed=manifest.seed, sources={**settings.sources, "seed": f"resumed from {manifest.run}"})


def resume(
    manifest: Manifest, settings: Settings, digest: str, code: Mapping[str, str], images: Mapping[str, str]
) -> Resumed:
    """Return what the run, and those that it resumed, have settled. Raise UserInputError if this session differs from it."""
    name = manifest.run
    if found := find_differences(manifest, settings, digest, code, images):
        raise UserInputError(
            OPTION,
            name,
            "a run of the same stack, images, configuration, profile, seed, tests and version of this package",
            f"use the setup of {name}, or run without {OPTION}: {'; '.join(found)}",
        )
    settled: dict[str, Reason] = {}
    failed: dict[str, tuple[str, ...]] = {}
    for record in manifest.scenarios:
        # In a merge, one shard can have passed a test that another did not reach.
        if record.outcome == PASSED and record.nodeid not in manifest.not_reached:
            settled[record.nodeid] = Reason(f"passed already in {name}", "passed_earlier", run=name)
        elif record.outcome == FAILED:
            text = f"failed already in {name}: a verdict is never retried"
            settled[record.nodeid] = Reason(text, "failed_earlier", run=name)
            failed[record.nodeid] = record.ids
    for one in manifest.left_out:
        if one.has_failed:
            failed[one.nodeid] = one.ids
        if one.has_failed or (one.is_settled and one.nodeid not in settled):
            settled[one.nodeid] = Reason(one.reason, one.code, run=one.run)
    pending = {*manifest.not_reached, *(record.nodeid for record in manifest.scenarios)} - settled.keys()
    kinds = {one.nodeid: one.kind for one in manifest.left_out} | {one.nodeid: one.kind for one in manifest.scenarios}
    failures = tuple(Deselected.because(settled[nodeid], nodeid, ids, kinds[nodeid]) for nodeid, ids in failed.items())
    losing = (one for one in manifest.scenarios if one.measured.lost and one.nodeid in pending)
    ids = list_ids(record for record in losing if record.outcome not in SUCCESSFUL)
    return Resumed(name, settled, failed, frozenset(pending), failures, tuple(ids))


def find_differences(
    manifest: Manifest, settings: Settings, digest: str, code: Mapping[str, str], images: Mapping[str, str]
) -> list[str]:
    """Describe how this session differs from the run. ``images`` maps each role to the tag that this session uses."""
    current = settings.as_dict()
    found = _describe((name, manifest.setting(name), current[name]["value"]) for name in identity.SAME_SETTINGS)
    if not manifest.config_digest:
        found.append("it recorded no digest of its files")
    elif manifest.config_digest != digest:
        application = "the application, " if settings.app or manifest.setting("app") else ""
        found.append(f"{application}the configuration files or the agreement differ")
    found += _describe([("pytest-rmqha", manifest.versions.get("pytest-rmqha"), our_version())])
    if manifest.code_sha256 is None:
        found.append("it recorded no digest of its code")
    elif edited := identity.changed_files(manifest.code_sha256, code):
        found.append(f"the code differs: {format_list(edited, 5)}")
    if not manifest.images_asked:
        found.append("it recorded no images")
    tags = manifest.images_asked
    return found + _describe((f"the {role} image", tags[role], images[role]) for role in tags if role in images)


def check_same_stack(manifest: Manifest, current: StackIdentity) -> None:
    """Raise UserInputError if the running stack differs from that of the run. A tag can point to another image by now."""
    stacks = (manifest, manifest.settled_on) if manifest.settled_on else (manifest,)
    if found := _describe(row for stack in stacks for row in identity.compare_stacks(stack, current)):
        raise UserInputError(
            OPTION,
            manifest.run,
            "a run whose stack had the same images and programs",
            f"restore the images of that run, or run without {OPTION}: {'; '.join(dict.fromkeys(found))}",
        )


def _describe(rows: Iterable[identity.Row]) -> list[str]:
    return [f"{what} was {before}, here {now}" for what, before, now in rows if before != now]
