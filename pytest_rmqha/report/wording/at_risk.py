"""Words how many messages each fault put at risk, which is what "none lost" is worth."""

from __future__ import annotations

from pytest_rmqha.report.locales.translator import ENGLISH, Words
from pytest_rmqha.results.experiments import Experiment, Impact, list_ids
from pytest_rmqha.results.model import Manifest


def explain_at_risk(words: Words, manifest: Manifest) -> str:
    """Return what the figure counts, and how often the faults ran."""
    return words("at_risk_in_campaign" if manifest.has_campaign else "at_risk_once")


def list_risk_rows(words: Words, manifest: Manifest) -> list[tuple[str, str, str]]:
    """Return the fault, the messages at risk and the loss of each experiment in which the former were counted."""
    rows = []
    for experiment in Impact.of(manifest.scenarios).experiments:
        if experiment.at_risk is None:
            continue
        fault = words("with_ids", text=_name_fault(words, experiment), ids=" ".join(list_ids(experiment.records)))
        lost = words("not_measured") if experiment.lost is None else f"{experiment.lost:,}"
        rows.append((fault, f"{experiment.at_risk:,}", lost))
    return rows


def _name_fault(words: Words, experiment: Experiment) -> str:
    """Return the title of an experiment, translated if it is the situation of one of its scenarios."""
    for name in list_ids(experiment.records):
        if ENGLISH.situations.get(name) == experiment.title:
            return words.situations.get(name, experiment.title)
    return experiment.title
