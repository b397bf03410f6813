"""Summarises the accepted deviations of a run, and the costs of its settings, in one line."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.results.model import ScenarioRecord


def conditions_line(records: Sequence[ScenarioRecord]) -> str:
    """Return the line, or "" if there is nothing to report."""
    accepted = dict.fromkeys(f"{' '.join(record.ids)} {line}" for record in records for line in record.accepted)
    costs = dict.fromkeys(cost for record in records for cost in record.costs)
    text = "; ".join((*accepted, *costs))
    return f"{'conditions' if accepted else 'good to know'}: {text}" if text else ""
