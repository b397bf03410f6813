"""Words what SAFE asks of clients: the outage of those without timers, and the delay of the oldest message."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.model.waits import WaitLength
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.experiments import Experiment, Impact, list_ids
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.worst_outages import Disruption, classify


def format_wait(words: Words, wait: WaitLength) -> str:
    return words(f"wait_{wait.precision}", time=words.outage(wait.seconds))


def list_client_rows(words: Words, manifest: Manifest) -> list[tuple[str, str]]:
    """Return a heading and a text for each figure that the run has."""
    experiments = Impact.of(manifest.scenarios).experiments
    single_failures = [
        experiment for experiment in experiments if classify(experiment, manifest) is Disruption.SINGLE_FAILURE
    ]
    rows = [
        (words("ordinary_clients"), _describe_outage(words, experiments)),
        (words("oldest_message"), _describe_delay(words, single_failures)),
    ]
    return [(heading, text) for heading, text in rows if text]


def find_worst_ordinary_outage(experiments: Sequence[Experiment]) -> tuple[WaitLength, Experiment] | None:
    """Return the worst of the ordinary clients' outages that are materially longer than the tuned clients'."""
    candidates = []
    for experiment in experiments:
        if wait := experiment.longer_ordinary_outage:
            candidates.append((wait, experiment))
    return max(candidates, key=lambda candidate: candidate[0].rank, default=None)


def _describe_outage(words: Words, experiments: Sequence[Experiment]) -> str:
    if worst := find_worst_ordinary_outage(experiments):
        wait, experiment = worst
        tuned = words.outage(experiment.outage)
        return words("ordinary_longer", wait=format_wait(words, wait), tuned=tuned, fault=_name(words, experiment))
    is_compared = any(experiment.ordinary_outage and experiment.outage is not None for experiment in experiments)
    return words("ordinary_alike") if is_compared else ""


def _describe_delay(words: Words, experiments: Sequence[Experiment]) -> str:
    candidates = []
    for experiment in experiments:
        if delay := experiment.longest_delay:
            candidates.append((delay, experiment))
    if not candidates:
        return ""
    delay, experiment = max(candidates, key=lambda candidate: candidate[0].rank)
    return words("oldest_message_delay", wait=format_wait(words, delay), fault=_name(words, experiment))


def _name(words: Words, experiment: Experiment) -> str:
    first_id = list_ids(experiment.records)[0]
    return f"{first_id}: {words.situations.get(first_id) or experiment.title}"
