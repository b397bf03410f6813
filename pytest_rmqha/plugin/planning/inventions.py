"""Tells the plan and the run what the copy makes up for the user's files, and what of that is confirmed."""

from __future__ import annotations

import pytest

from pytest_rmqha.agreement.terms import KNOWN_FAILURES
from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.base.text.text_layout import wrap
from pytest_rmqha.model.findings.difference import Difference, group_differences
from pytest_rmqha.model.findings.notes import ASSUMPTION, Note
from pytest_rmqha.plugin.runtest.notes import add_run_notes
from pytest_rmqha.plugin.stash import AGREEMENT, CONFIGURATION, RUN, SETTINGS
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.answer import format_assumptions
from pytest_rmqha.report.wording.assumptions import AssumptionList, describe_assumption
from pytest_rmqha.report.wording.known_draft import draft_confirmations
from pytest_rmqha.rules.changes.assumptions import apply_confirmations

CONFIRM = (
    "A run is undecided until your files show these, or an agreement (--rmq-agreement) confirms them. "
    "If each command succeeds, add this to the agreement, with your name as the owner:"
)


def list_inventions(config: pytest.Config) -> list[Difference]:
    files = config.stash.get(CONFIGURATION, None)
    if files is None or files.own is None:
        return []
    settings = config.stash[SETTINGS]
    assumptions = get_backend(settings).list_assumptions(files, settings)
    inventions = [assumption for assumption in assumptions if assumption.is_always_named]
    return list(apply_confirmations(inventions, config.stash[AGREEMENT].confirmations))


def format_inventions(config: pytest.Config, width: int) -> list[str]:
    """Return the plan's list of them, with the draft that confirms them."""
    inventions = list_inventions(config)
    if not inventions:
        return []
    items = [describe_assumption(ENGLISH, group) for group in group_differences(inventions)]
    lines = format_assumptions([AssumptionList("What the copy makes up", items)], width)
    entries = draft_confirmations([invention for invention in inventions if invention.is_blocking])
    if entries:
        lines += [*wrap(CONFIRM, width), "", f"{KNOWN_FAILURES}:", *"".join(entries).splitlines()]
    return [*lines, ""]


def record_inventions(config: pytest.Config) -> None:
    """Name each in the reports, and store those that keep the run from a verdict."""
    inventions = list_inventions(config)
    for group in group_differences(inventions):
        description = describe_assumption(ENGLISH, group)
        add_run_notes(config, Note(ASSUMPTION, f"{description.statement} {description.command}".rstrip(". ")))
    if unconfirmed := [invention for invention in inventions if invention.is_blocking]:
        config.stash[RUN].facts["unconfirmed"] = unconfirmed
