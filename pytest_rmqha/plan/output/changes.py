"""The lines of a session's header about the change from the deployed files."""

from __future__ import annotations

from pytest_rmqha.model.change_selection import ChangeSelection
from pytest_rmqha.model.findings.notes import summarise_notes
from pytest_rmqha.plan.deployed import EVERYTHING
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.selection import describe_selection
from pytest_rmqha.results.runs.saved_config import name_file

OTHER_CHANGES = "hosts, services, permissions to execute, or files outside the copy"


def format_deployed_changes(inputs: Inputs, selection: ChangeSelection | None = None) -> list[str]:
    """List the files that differ from the deployed ones, and say what is left out or not tested."""
    base = inputs.settings.config_base
    if base is None:
        return []
    changes = inputs.deployed.changes
    untested = summarise_notes(inputs.rollout.notes)
    selected = [describe_selection(ENGLISH, selection)] if selection else []
    if not changes and not inputs.deployed.differences:
        return [*(untested or [f"the copy's files are the same as in {base}"]), *selected]
    files = "; ".join(dict.fromkeys(name_file(change.name, change.members) for change in changes)) or OTHER_CHANGES
    unreadable = [change.note for change in changes if change.name == EVERYTHING]
    order = "" if selection else ". The affected scenarios run first"
    return [f"changed from {base}: {files}{order}", *unreadable, *selected, *untested]
