"""Formats the runbook that a test has recorded."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text.text_layout import format_outage, format_table
from pytest_rmqha.results.model import ScenarioRecord
from pytest_rmqha.results.runbook import RunbookStep


def format_rollout(record: ScenarioRecord) -> list[str]:
    ids = " ".join(record.ids)
    return format_runbook_table(f"steps of {ids}", record.runbook)


def format_runbook_table(heading: str, entries: Sequence[RunbookStep]) -> list[str]:
    """Return the heading, and one line for each entry with what it cost the clients."""
    rows = [[heading, "outage", "dropped", ""]]
    for number, entry in enumerate(entries, 1):
        action = f"{entry.host}: {entry.action}" if entry.host else entry.action
        remark = "FAILED" if entry.problem else ""
        rows.append([sanitise(f"{number}. {action}"), format_outage(entry.outage), str(entry.dropped), remark])
    return format_table(rows, right=(1, 2))
