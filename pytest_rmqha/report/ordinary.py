"""Words what SAFE asks of clients: the risks and the outage of those without timers, and the longest delay."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from pytest_rmqha.checkers.ordinary import explain_hang
from pytest_rmqha.checkers.ordinary_record import OrdinaryRecord
from pytest_rmqha.model.known_risks import HELD_MESSAGES, UNNOTICED_CONNECTION_LOSS
from pytest_rmqha.model.notes import KNOWN_RISK, Note
from pytest_rmqha.model.waits import Precision, WaitLength, is_materially_longer
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.experiments import Experiment, Impact, list_ids
from pytest_rmqha.results.metrics.ordinary import measure_outage
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.worst_outages import Disruption, classify


def format_wait(words: Words, wait: WaitLength) -> str:
    return words(f"wait_{wait.precision}", time=words.outage(wait.seconds))


def format_rounded_wait(words: Words, wait: WaitLength) -> str:
    """Format a wait for a report. A bound is no measurement, so it is rounded up to whole seconds."""
    if wait.precision != Precision.AT_MOST:
        return format_wait(words, wait)
    return words("wait_rounded_up", time=words("seconds", n=math.ceil(wait.seconds)))


def list_known_risks(record: OrdinaryRecord, tuned_outage: float) -> Iterator[Note]:
    """Yield what clients must do to be served as well as the tuned ones, whose outage was ``tuned_outage`` seconds."""
    for hang in record.hangs:
        if known := explain_hang(hang, record):
            yield Note(KNOWN_RISK, known.risk)

    # After a fault of a broker, a wait for the connection to end is the balancer's, and has its own promise.
    has_entry_fault = any(strike.hits_entry_point for strike in record.strikes)
    silences = [lost.end - lost.start for lost in record.lost_connections]
    noticed_late = has_entry_fault and is_materially_longer(max(silences, default=0.0), tuned_outage)
    if noticed_late or any(record.was_cut_short(gap) for gap in record.history.gaps):
        yield Note(KNOWN_RISK, UNNOTICED_CONNECTION_LOSS)

    longest_wait = measure_outage(record).seconds
    arrived_late = has_entry_fault and is_materially_longer(record.history.longest_delay, longest_wait)
    if arrived_late or record.has_held_messages:
        yield Note(KNOWN_RISK, HELD_MESSAGES)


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


def list_longer_waits(words: Words, manifest: Manifest) -> list[tuple[str, str]]:
    """Return only the row about ordinary clients, and only if they waited longer than the outage says."""
    experiments = Impact.of(manifest.scenarios).experiments
    if find_worst_ordinary_outage(experiments) is None:
        return []
    return [(words("ordinary_clients"), _describe_outage(words, experiments))]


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
        length = format_rounded_wait(words, wait)
        return words("ordinary_longer", wait=length, tuned=tuned, fault=_name(words, experiment))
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
    return words("oldest_message_delay", wait=format_rounded_wait(words, delay), fault=_name(words, experiment))


def _name(words: Words, experiment: Experiment) -> str:
    first_id = list_ids(experiment.records)[0]
    return f"{first_id}: {words.situations.get(first_id) or experiment.title}"
