"""The lines of a session's header about a change: the deployed files, the steps of an upgrade, and its new files."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.short_paths import shorten_paths
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.model.change_selection import ChangeSelection
from pytest_rmqha.model.findings.notes import format_count, summarise_notes
from pytest_rmqha.plan.deployed import EVERYTHING, compare_files
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.findings import format_briefly
from pytest_rmqha.report.wording.selection import describe_selection
from pytest_rmqha.results.model import FileChange
from pytest_rmqha.results.runs.estimates import minutes
from pytest_rmqha.results.runs.saved_config import name_file

MAX_LINES = 20
"""The changed lines that are shown for each file, without ``-v``."""
MAX_LINE_LENGTH = 200


def format_deployed_changes(inputs: Inputs, selection: ChangeSelection | None = None) -> list[str]:
    """List the files that differ from the deployed ones, and say what is left out or not tested."""
    base = inputs.settings.config_base
    if base is None:
        return []
    changes = inputs.deployed.changes
    untested = summarise_notes(inputs.deployed.list_rollout_notes())
    selected = [describe_selection(ENGLISH, selection)] if selection else []
    if not changes:
        return [*(untested or [f"the copy's files are the same as in {base}"]), *selected]
    files = "; ".join(dict.fromkeys(name_file(change.name, change.members) for change in changes))
    unreadable = [change.note for change in changes if change.name == EVERYTHING]
    order = "" if selection else ". The affected scenarios run first"
    return [f"changed from {base}: {files}{order}", *unreadable, *selected, *untested]


def format_upgrade_steps(inputs: Inputs) -> Iterator[str]:
    if inputs.settings.upgrade_to and not inputs.settings.upgrade_steps:
        yield "upgrade: the steps are known once its images are on the engine"
    for number, (step, seconds) in enumerate(inputs.upgrade_seconds.items(), 1):
        image = f" with {step.image}" if step.image else ""
        yield f"upgrade step {number}: {step.title}{image}; about {minutes(seconds)}"


def format_new_config(inputs: Inputs, *, verbose: bool) -> list[str]:
    """Return the files and lines that ``--rmq-new-config`` changes, with secrets masked, and the warnings about it."""
    if inputs.new_config is None:
        return []
    changes = compare_files(inputs.files, inputs.new_config.files)
    summary = "changes:" if changes else "changes nothing"
    folder = inputs.settings.new_config
    lines = [shorten_paths(f"new configuration {folder} {summary}", folder)]
    for change in changes:
        lines += _format_change(change, verbose=verbose)
    lines += format_briefly(inputs.new_config.warnings, verbose=verbose, folder=folder)
    return [clean(line) for line in lines]


def _format_change(change: FileChange, *, verbose: bool) -> Iterator[str]:
    state = f"{change.what}; {change.note}" if change.note else change.what
    yield f"  {name_file(change.name, change.members)} ({state})"
    excerpt = change.lines if verbose else change.lines[:MAX_LINES]
    for line in excerpt:
        yield f"    {truncate(clean(line), MAX_LINE_LENGTH)}"
    if hidden := len(change.lines) - len(excerpt):
        yield f"    and {format_count(hidden, 'more line')} (see -v)"
