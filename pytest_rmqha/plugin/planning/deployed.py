"""Asks the deployed files of ``--rmq-config-base`` what a change does to the queues, and what in it is old."""

from __future__ import annotations

from collections import Counter
from pathlib import PurePosixPath
from typing import NamedTuple

import pytest

from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.findings import Finding, FindingKind
from pytest_rmqha.importers.common.listing import list_folder
from pytest_rmqha.importers.overrides import FILE_NAME
from pytest_rmqha.model.findings.difference import Difference, DifferenceKind, Effect
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.changes import CitedLine, QueueChange
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.plugin.planning.config_base import read_deployed
from pytest_rmqha.plugin.planning.inventions import list_inventions
from pytest_rmqha.plugin.stash import AGREEMENT, CONFIGURATION, DEFECTS, SETTINGS
from pytest_rmqha.rules.changes.assumptions import AssumedStack, apply_confirmations, select_new_assumptions
from pytest_rmqha.rules.changes.cut_routes import find_cut_routes
from pytest_rmqha.rules.changes.effective_queues import EffectiveQueues
from pytest_rmqha.rules.changes.lines import ChangedLines
from pytest_rmqha.rules.changes.other_files import select_changed, select_other_files
from pytest_rmqha.rules.changes.queues import compare_queues
from pytest_rmqha.rules.engine.stack_findings import list_bound_routes, list_findings

DEPLOYED: pytest.StashKey[Configuration | None] = pytest.StashKey()
MAX_NAMED_FILES = 6
_UNREADABLE = "The deployed files cannot be read, so they vouch for nothing"


class _FindingId(NamedTuple):
    """What stays the same if a finding's lines are moved."""

    rule: str
    subject: str
    kind: FindingKind | None
    text: str


def list_formerly_bound_routes(config: pytest.Config) -> frozenset[str]:
    """Return the dead-letter routes that lead to a queue in the deployed files, or did when the agreement was made."""
    routes = config.stash[AGREEMENT].bound_routes
    deployed = get_deployed(config)
    return routes.union(list_bound_routes(deployed)) if deployed else routes


def list_queue_changes(config: pytest.Config) -> tuple[QueueChange, ...]:
    stacks = _resolve_queues(config)
    return compare_queues(*stacks) if stacks else ()


def list_new_assumptions(config: pytest.Config) -> tuple[Difference, ...]:
    """Return what the copy assumes only for the changed files, with the agreement's confirmations.

    Without deployed files, these are the ones that keep every run from a verdict.
    """
    settings = config.stash[SETTINGS]
    if settings.config_base is None:
        return tuple(invention for invention in list_inventions(config) if invention.is_blocking)
    backend = get_backend(settings)
    files = config.stash[CONFIGURATION]
    tested = AssumedStack(files.topology, backend.list_assumptions(files, settings))

    if deployed := get_deployed(config):
        old_assumptions = backend.list_assumptions(deployed, settings)
        assumptions = select_new_assumptions(AssumedStack(deployed.topology, old_assumptions), tested)
        if text := _describe_other_changes(config):
            assumptions.insert(
                0,
                Difference(
                    kind=DifferenceKind.OTHER, subject="files outside the copy", text=text, effect=Effect.NAMED_IF_NEW
                ),
            )
    else:
        assumptions = [
            Difference(kind=DifferenceKind.OTHER, subject=_UNREADABLE, text=_UNREADABLE, effect=Effect.NAMED_IF_NEW)
        ]
        assumptions += [assumption for assumption in tested.assumptions if assumption.is_essential]
    return tuple(apply_confirmations(assumptions, config.stash[AGREEMENT].confirmations))


def _describe_other_changes(config: pytest.Config) -> str:
    """Return a sentence on the servers' changed files that the copy does not get, or "" if there are none."""
    deployed = get_deployed(config)
    files = config.stash[CONFIGURATION]
    if deployed is None or not (deployed.deployment.software.is_package and files.deployment.software.is_package):
        return ""
    old = list_folder(deployed.deployment.folder).files
    new = list_folder(files.deployment.folder).files
    removed = select_other_files(deployed, old) - new.keys()
    agreement = config.stash[SETTINGS].agreement
    our_names = (FILE_NAME, agreement.name if agreement else "")
    names = [name for name in select_other_files(files, new) | removed if PurePosixPath(name).name not in our_names]
    changed = select_changed(names, old, new)
    if not changed:
        return ""
    return (
        f"{format_list(changed, MAX_NAMED_FILES)}: changed, but not part of the copy. Apart from facts that the run "
        "reads, such as addresses and versions, this change is NOT TESTED"
    )


def list_cut_routes(config: pytest.Config) -> list[Finding]:
    stacks = _resolve_queues(config)
    return list(find_cut_routes(*stacks)) if stacks else []


def _resolve_queues(config: pytest.Config) -> tuple[EffectiveQueues, EffectiveQueues] | None:
    """Return the queues before and after the change, if the deployed files are at hand."""
    deployed = get_deployed(config)
    if deployed is None:
        return None
    before = EffectiveQueues(deployed, _find_deployed_series(config, deployed))
    after = EffectiveQueues(config.stash[CONFIGURATION], config.stash[SETTINGS].series)
    return before, after


def select_old_findings(config: pytest.Config) -> set[Finding]:
    """Return the findings of the plan that the deployed files have too, and at least as often."""
    deployed = get_deployed(config)
    if deployed is None:
        return set()
    series = _find_deployed_series(config, deployed)
    old_findings = list_findings(deployed, series, lossy=config.stash[AGREEMENT].lossy_queues)
    findings = config.stash.get(DEFECTS, [])
    added = Counter(map(_identify, findings)) - Counter(map(_identify, old_findings))
    return {finding for finding in findings if _identify(finding) not in added}


def find_causing_lines(config: pytest.Config) -> dict[Finding, CitedLine | None]:
    """Return for each finding of the plan the changed line in another file that can explain it, if any."""
    deployed = get_deployed(config)
    if deployed is None:
        return {}
    changed_lines = ChangedLines(deployed, config.stash[CONFIGURATION])
    return {finding: changed_lines.find_cause(finding) for finding in config.stash.get(DEFECTS, [])}


def get_deployed(config: pytest.Config) -> Configuration | None:
    """Return the deployed files, or None if there are none or they are unusable."""
    if DEPLOYED not in config.stash:
        config.stash[DEPLOYED] = _read_if_usable(config)
    return config.stash[DEPLOYED]


def _read_if_usable(config: pytest.Config) -> Configuration | None:
    settings = config.stash[SETTINGS]
    if settings.config_base is None:
        return None
    try:
        return read_deployed(settings, config.stash[CONFIGURATION])
    except UserInputError:  # the header says that the files cannot be compared
        return None


def _find_deployed_series(config: pytest.Config, deployed: Configuration) -> Series:
    """Return the series of the run, unless the change replaces the one that the files state."""
    version = deployed.deployment.version
    if version and version != config.stash[CONFIGURATION].deployment.version:
        return Series(version)
    return config.stash[SETTINGS].series


def _identify(finding: Finding) -> _FindingId:
    return _FindingId(rule=finding.rule, subject=finding.subject, kind=finding.kind, text=finding.text)
