"""Merges the results and the files of the workers of a parallel run into those of their controller."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from itertools import combinations
from pathlib import Path
from typing import Any, NamedTuple

from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.results.model import (
    SUCCESSFUL,
    Manifest,
    ScenarioRecord,
)
from pytest_rmqha.results.runs import identity
from pytest_rmqha.results.runs.attempts import combine_attempts
from pytest_rmqha.results.runs.folder import MANIFEST
from pytest_rmqha.results.runs.merge import describe_differences, join_fields, merge_outages

CONTROLLER_FIELDS = frozenset(
    {
        "format",
        "run",
        "started",
        "finished",
        "exit_status",
        "unfinished",
        "seed",
        "again",
        "settings",
        "versions",
        "promises",
        "scenarios",
        "left_out",
        "not_reached",
        "shard",
        "code_sha256",
        "config_changes",
        "differences",
        "selection",
        "losses",
        "unused_confirmations",
        "agreement",
        "baseline",
        "replacements",
    }
)
"""The fields that the controller of a parallel run does not take from its workers."""


class MergedWorkers(NamedTuple):
    """The records and the further manifest fields of a parallel run, and the differences between its stacks."""

    records: list[ScenarioRecord]
    facts: dict[str, Any]
    differences: list[str]


def merge_workers(manifests: Sequence[Manifest]) -> MergedWorkers:
    """Merge the results of the workers of a parallel run."""
    all_records = []
    not_reached: set[str] = set()
    for manifest in manifests:
        all_records += manifest.scenarios
        not_reached.update(manifest.not_reached)

    # A test that runs on every stack has not passed until it has passed on all.
    without_pass = {record.nodeid for record in all_records if record.outcome not in SUCCESSFUL}
    partial_passes = not_reached - without_pass
    records, displaced = combine_attempts(record for record in all_records if record.nodeid not in partial_passes)

    differences = []
    for first, other in combinations(manifests, 2):
        differences += describe_differences(identity.compare_stacks(first, other), first.run, other.run)
    facts = join_fields(worker.model_dump(exclude_unset=True, exclude=set(CONTROLLER_FIELDS)) for worker in manifests)
    facts |= {"outages": merge_outages(manifests), "displaced": displaced}
    return MergedWorkers(records, facts, differences)


def compare_with_worker(own: Manifest, worker: Manifest) -> list[str]:
    """Describe how a worker's input differs from the controller's."""
    differences = []
    for what, here, there in identity.compare_runs(own, worker):
        # The topology can be a path, which differs between machines. The digest stands for it.
        if here != there and what != "topology":
            differences.append(f"{what} is {there} there and {here} here")
    if edited := identity.find_changed_code(own, worker):
        differences.append(f"the code differs: {format_list(edited, identity.MAX_NAMED_FILES)}")
    return differences


def move_evidence(workers: Sequence[Path], into: Path) -> None:
    """Move the workers' files to where a serial run has them. A file stays if its name is taken there."""
    for folder in workers:
        for path in _list_evidence(folder):
            target = into / path.relative_to(folder)
            if not target.exists():
                target.parent.mkdir(exist_ok=True)
                path.rename(target)
        _remove_empty_subfolders(folder)


def _list_evidence(folder: Path) -> list[Path]:
    """Return a worker's files and the entries of its subfolders, without its own manifest and timeline."""
    top_files = [path for path in folder.glob("*") if path.is_file()]
    evidence = [path for path in top_files if not path.name.startswith((MANIFEST, "timeline."))]
    evidence.extend(folder.glob("*/*"))
    return evidence


def _remove_empty_subfolders(folder: Path) -> None:
    for subfolder in list(folder.glob("*/")):
        with contextlib.suppress(OSError):  # it is not empty
            subfolder.rmdir()
