"""Checks the files of ``--rmq-new-config`` like those of any deployment, and describes what they change."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import pytest

from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.backends.common.upgrade_files import derive_settings, load_files_for
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.short_paths import shorten_paths
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.findings import Finding, refuse
from pytest_rmqha.importers.common.cluster_state import has_stock_brokers, refuse_unknown_flags
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.plugin.planning import plan
from pytest_rmqha.plugin.stash import CONFIGURATION, NEW_FILES, SETTINGS, get_verbosity
from pytest_rmqha.report.terminal.findings import format_briefly
from pytest_rmqha.results.compare.files import deployed_changes
from pytest_rmqha.results.compare.services import compare_services
from pytest_rmqha.results.model import FileChange
from pytest_rmqha.settings.settings import Settings

WARNINGS: pytest.StashKey[Sequence[Finding]] = pytest.StashKey()
MAX_LINES = 20
"""The changed lines that are shown for each file, without ``-v``."""
MAX_LINE_LENGTH = 200


def load_new_files(config: pytest.Config, settings: Settings, current: Configuration) -> None:
    """Load the new files, if there are any. Raise UserInputError if a run of them alone would be refused."""
    if settings.new_config is None:
        return
    # The target is unknown until its image is on the engine.
    series = settings.upgrade_steps[-1].after if settings.upgrade_steps else settings.series
    files = load_files_for(settings, current, series)
    get_backend(settings).validate_files(files)
    if not settings.image and has_stock_brokers(files.deployment):
        refuse_unknown_flags(files.deployment)
    findings = plan.check_files(files, derive_settings(settings, series))
    refuse(findings)
    config.stash[NEW_FILES] = files
    config.stash[WARNINGS] = findings


def format_header(config: pytest.Config) -> list[str]:
    """Return the changed files and lines, with secrets masked, and the warnings about the new files."""
    if NEW_FILES not in config.stash:
        return []
    verbose = get_verbosity(config) > 0
    changes = _find_changes(config.stash[CONFIGURATION], config.stash[NEW_FILES])
    summary = "changes:" if changes else "changes nothing"
    folder = config.stash[SETTINGS].new_config
    lines = [shorten_paths(f"new configuration {folder} {summary}", folder)]
    for change in changes:
        lines += _format_change(change, verbose=verbose)
    lines += format_briefly(config.stash[WARNINGS], verbose=verbose, folder=folder)
    return [clean(line) for line in lines]


def _find_changes(current: Configuration, new: Configuration) -> Sequence[FileChange]:
    return [*deployed_changes(current, new, clean), *compare_services(current.deployment, new.deployment, clean)]


def _format_change(change: FileChange, *, verbose: bool) -> Iterator[str]:
    state = f"{change.what}; {change.note}" if change.note else change.what
    yield f"  {change.name} of {', '.join(change.members)} ({state})"
    excerpt = change.lines if verbose else change.lines[:MAX_LINES]
    for line in excerpt:
        yield f"    {truncate(clean(line), MAX_LINE_LENGTH)}"
    if hidden := len(change.lines) - len(excerpt):
        yield f"    and {format_count(hidden, 'more line')} (see -v)"
