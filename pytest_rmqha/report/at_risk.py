"""Words how many messages each fault put at risk, which is what "none lost" is worth."""

from __future__ import annotations

from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.experiments import Impact, list_ids
from pytest_rmqha.results.model import Manifest


def explain_at_risk(words: Words, manifest: Manifest) -> str:
    """Return what the figure counts, and how often the faults ran."""
    has_campaign = any(record.campaign for record in manifest.scenarios)
    return words("at_risk_in_campaign" if has_campaign else "at_risk_once")


def list_risk_rows(words: Words, manifest: Manifest) -> list[tuple[str, str]]:
    """Return a heading and a text with the figure of each experiment, or nothing if none was counted."""
    counts = []
    for experiment in Impact.of(manifest.scenarios).experiments:
        if experiment.at_risk is not None:
            counts.append(f"{list_ids(experiment.records)[0]}: {experiment.at_risk:,}")
    if not counts:
        return []
    text = words("at_risk_counts", explanation=explain_at_risk(words, manifest), counts="; ".join(counts))
    return [(words("at_risk"), text)]
