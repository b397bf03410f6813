"""Implements ``--rmq-resume=RUN``: tests that have a verdict in an identical earlier run are deselected.

A failure is final: a verdict is never retried, so the session fails whatever else it finds. Tests that were undecided,
hit a harness error, were not reached or were accepted as a deviation run again. The new run takes over what a merge of
the two would keep of them, so it cannot pass where that merge would not.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.results.experiments import list_ids
from pytest_rmqha.results.model import (
    FAILED,
    PASSED,
    SKIPPED,
    SUCCESSFUL,
    Deselected,
    Gap,
    Manifest,
    Reason,
    ScenarioRecord,
    StackIdentity,
)
from pytest_rmqha.results.runs import identity
from pytest_rmqha.results.runs.attempts import VERDICTS, combine_attempts, lacks_messages, omit_replaced
from pytest_rmqha.results.runs.folder import find_run_folder
from pytest_rmqha.results.runs.identity import Aspect, our_version
from pytest_rmqha.results.runs.manifest import read_unaltered
from pytest_rmqha.results.runs.merge import list_altered, merge_outages
from pytest_rmqha.results.verdict.exit_code import WRONG_USE
from pytest_rmqha.results.verdict.open_items import describe_unexplained_exit
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION
from pytest_rmqha.settings.settings import DEFAULT, Settings

OPTION = "--rmq-resume"


@dataclass(frozen=True)
class Resumed:
    """What an earlier run leaves to this one. Tests are named by their node ids."""

    run: str
    settled: Mapping[str, Reason] = field(default_factory=dict)
    """The tests that have a verdict and do not run again, each with the reason to deselect it."""
    failed: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The scenario ids of each test that failed."""
    pending: frozenset[str] = frozenset()
    """The tests that were selected but have no verdict. The session must run all of them."""
    failures: tuple[Deselected, ...] = ()
    """The manifest's entries for the failed tests."""
    losing: tuple[str, ...] = ()
    """The scenario ids of the pending tests whose messages are lost or unverified."""

    def lines(self) -> list[str]:
        """Return a line for each kind of earlier result that this run cannot make up for."""
        lines = []
        failed_ids = dict.fromkeys(name for ids in self.failed.values() for name in ids)
        if failed_ids:
            lines.append(f"failed already in {self.run} (a verdict is never retried): {' '.join(failed_ids)}")
        if self.losing:
            warning = f"messages are missing without a verdict in {self.run} (a pass does not account for them)"
            lines.append(f"{warning}: {' '.join(self.losing)}")
        return lines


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
    manifest: Manifest,
    settings: Settings,
    digest: str,
    code: Mapping[str, str],
    images: Mapping[str, str],
    keyed: identity.KeyedDigests | None = None,
) -> Resumed:
    """Return what the run, and those that it resumed, have settled.

    Raise UserInputError if this session differs from it.
    """
    if differences := find_differences(manifest, settings, digest, code, images, keyed):
        raise UserInputError(
            OPTION,
            manifest.run,
            "a run of the same stack, images, configuration, profile, seed, tests and version of this package",
            f"use the setup of {manifest.run}, or run without {OPTION}: {'; '.join(differences)}",
        )

    settled = _find_settled(manifest)
    recorded = {record.nodeid for record in manifest.scenarios}
    pending = recorded.union(manifest.not_reached) - settled.keys()

    unsuccessful = [record for record in manifest.scenarios if record.outcome not in SUCCESSFUL]
    losing = [record for record in unsuccessful if lacks_messages(record) and record.nodeid in pending]
    failures = _list_failures(manifest, settled)
    return Resumed(
        run=manifest.run,
        settled=settled,
        failed={test.nodeid: test.ids for test in failures},
        pending=frozenset(pending),
        failures=failures,
        losing=tuple(list_ids(losing)),
    )


def take_over(manifest: Manifest, earlier: Manifest) -> Manifest:
    """Return the resuming run with all of the earlier run that no further attempt can make up for."""
    carried = [attempt for attempt in earlier.attempts if _still_counts(attempt, earlier)]
    attempts = omit_replaced([carried, manifest.scenarios])
    repeated = dict.fromkeys(record.nodeid for record in manifest.scenarios)
    records, displaced = combine_attempts(attempt for attempt in attempts if attempt.nodeid in repeated)
    records_by_test = {record.nodeid: record for record in records}
    displaced += [attempt for attempt in attempts if attempt.nodeid not in repeated]

    experiments = {attempt.measured.experiment for attempt in carried}
    outages = {name: faults for name, faults in earlier.outages.items() if name in experiments}
    gaps = [gap for gap in earlier.gaps if gap.code == "other"]
    if unexplained_exit := describe_unexplained_exit(earlier):
        gaps.append(Gap(unexplained_exit))
    fields = {
        "scenarios": [records_by_test[nodeid] for nodeid in repeated],
        "displaced": displaced,
        "outages": merge_outages([earlier.model_copy(update={"outages": outages}), manifest]),
        "gaps": gaps,
        "lacking": [gap.text for gap in gaps],
        "altered": list_altered([earlier]),
    }
    return manifest.model_copy(update=fields)


def _still_counts(attempt: ScenarioRecord, earlier: Manifest) -> bool:
    if attempt.outcome == FAILED:  # without a baseline, the test may have ended at its first failed check
        return earlier.baseline is not None
    return attempt.outcome != PASSED and (attempt.outcome in VERDICTS or lacks_messages(attempt))


def _find_settled(manifest: Manifest) -> dict[str, Reason]:
    """Return the tests that have a verdict, each with the reason to deselect it."""
    run = manifest.run
    settled = {}
    for record in manifest.scenarios:
        # In a merge, one shard can have passed a test that another did not reach.
        # A test that has shown a loss runs again, or the resumed run would lack that loss.
        if record.outcome == PASSED and record.nodeid not in manifest.not_reached and not record.losses:
            settled[record.nodeid] = Reason(f"passed already in {run}", "passed_earlier", run=run)
        elif record.outcome == FAILED:
            text = f"failed already in {run}: a verdict is never retried"
            settled[record.nodeid] = Reason(text, "failed_earlier", run=run)

    # The run may have resumed another. A failure in that one overrides any later result.
    for test in manifest.left_out:
        if test.has_failed or (test.is_settled and test.nodeid not in settled):
            settled[test.nodeid] = Reason(test.reason, test.code, run=test.run)
    return settled


def _list_failures(manifest: Manifest, settled: Mapping[str, Reason]) -> tuple[Deselected, ...]:
    """Return an entry for each test that failed in the run, or in one that it resumed."""
    failed = {record.nodeid: record.ids for record in manifest.scenarios if record.outcome == FAILED}
    failed |= {test.nodeid: test.ids for test in manifest.left_out if test.has_failed}

    kinds = {test.nodeid: test.kind for test in manifest.left_out}
    kinds |= {record.nodeid: record.kind for record in manifest.scenarios}
    return tuple(Deselected.because(settled[nodeid], nodeid, ids, kinds[nodeid]) for nodeid, ids in failed.items())


def find_differences(
    manifest: Manifest,
    settings: Settings,
    digest: str,
    code: Mapping[str, str],
    images: Mapping[str, str],
    keyed: identity.KeyedDigests | None = None,
) -> list[str]:
    """Describe how this session differs from the run.

    ``digest`` is that of the session's configuration, ``code`` has the checksums of its source files, and ``images``
    the tag for each role. ``keyed`` covers the masked text too.
    """
    return [
        *_compare_settings(manifest, settings),
        *_compare_configuration(manifest, settings, digest, keyed),
        *_compare_code(manifest, code, keyed),
        *_compare_images(manifest, images),
    ]


def _compare_settings(manifest: Manifest, settings: Settings) -> list[str]:
    current = settings.as_dict()
    aspects = [Aspect(name, manifest.setting(name), current[name]["value"]) for name in identity.SAME_SETTINGS]
    return _describe_differences(aspects)


def _compare_configuration(
    manifest: Manifest, settings: Settings, digest: str, keyed: identity.KeyedDigests | None
) -> list[str]:
    if not manifest.config_digest:
        return ["it recorded no digest of its files"]
    changed = identity.find_changed_inputs(manifest.keyed_digests, keyed)
    if manifest.config_digest == digest and all(name.startswith(identity.CODE) for name in changed):
        return []
    application = "the application, " if settings.app or manifest.setting("app") else ""
    return [f"{application}the configuration files or the agreement differ"]


def _compare_code(manifest: Manifest, code: Mapping[str, str], keyed: identity.KeyedDigests | None) -> list[str]:
    version = Aspect(identity.DISTRIBUTION, manifest.versions.get(identity.DISTRIBUTION), our_version())
    differences = _describe_differences([version])
    if manifest.code_sha256 is None:
        return [*differences, "it recorded no digest of its code"]
    edited = identity.list_changed_files(manifest.code_sha256, code)
    edited = edited or identity.list_changed_code(manifest.keyed_digests, keyed)
    if edited:
        differences.append(f"the code differs: {format_list(edited, identity.MAX_NAMED_FILES)}")
    return differences


def _compare_images(manifest: Manifest, images: Mapping[str, str]) -> list[str]:
    earlier = manifest.images_asked
    if not earlier:
        return ["it recorded no images"]
    aspects = [Aspect(f"the {role} image", earlier[role], images[role]) for role in earlier if role in images]
    return _describe_differences(aspects)


def check_same_stack(manifest: Manifest, current: StackIdentity) -> None:
    """Raise UserInputError if the running stack differs from that of the run.

    A tag can point to another image by now.
    """
    aspects = identity.compare_stacks(manifest, current)
    if manifest.settled_on:
        aspects += identity.compare_stacks(manifest.settled_on, current)

    differences = dict.fromkeys(_describe_differences(aspects))
    if differences:
        raise UserInputError(
            OPTION,
            manifest.run,
            "a run whose stack had the same images and programs",
            f"restore the images of that run, or run without {OPTION}: {'; '.join(differences)}",
        )


def _describe_differences(aspects: Iterable[Aspect]) -> list[str]:
    return [f"{aspect.what} was {aspect.first}, here {aspect.other}" for aspect in aspects if aspect.differs]


def can_resume_help(manifest: Manifest) -> bool:
    """Return whether the same input can still become SAFE. A run cannot be resumed with corrected files or tests."""
    needs_edit = manifest.untestable or manifest.uncollected or manifest.refused or manifest.exit_status == WRONG_USE
    if needs_edit:
        return False
    if manifest.missing_parts or manifest.unconfirmed:
        return False
    if any(record.outcome == SKIPPED for record in manifest.scenarios):
        return False
    if manifest.merged or manifest.cluster or manifest.setting("upgrade_first"):
        return False
    if any(test.has_failed or test.code == "campaign" for test in manifest.left_out):
        return False
    if manifest.gaps or manifest.altered or describe_unexplained_exit(manifest):
        return False
    if any(record.outcome not in VERDICTS and lacks_messages(record) for record in manifest.scenarios):
        return False
    return not any(record.kind == DEMONSTRATION and record.outcome == FAILED for record in manifest.scenarios)
