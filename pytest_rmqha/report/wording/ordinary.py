"""Words what SAFE asks of clients: the risks and the outage of those without timers, and the longest delay."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_rmqha.checkers.availability.ordinary import explain_hang
from pytest_rmqha.checkers.availability.ordinary_record import OrdinaryRecord
from pytest_rmqha.model.findings.known_risks import HELD_MESSAGES, UNNOTICED_CONNECTION_LOSS
from pytest_rmqha.model.findings.notes import CONDITION, KNOWN_RISK, Note
from pytest_rmqha.model.waits import Precision, WaitLength, is_materially_longer
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.experiments import Experiment, Impact, list_ids
from pytest_rmqha.results.metrics.ordinary import measure_outage
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.verdict.worst_outages import Disruption, classify


class FaultWait(NamedTuple):
    """A wait, and the experiment in which it occurred."""

    length: WaitLength
    experiment: Experiment


def format_wait(words: Words, wait: WaitLength) -> str:
    """Format a wait with its precision. A bound is no measurement, so it is rounded up to whole seconds."""
    if wait.precision == Precision.AT_MOST:
        return words("wait_at_most", time=words("seconds", n=math.ceil(wait.seconds)))
    return words(f"wait_{wait.precision}", time=words.outage(wait.seconds))


def list_client_notes(record: OrdinaryRecord, tuned_outage: float) -> Iterator[Note]:
    """Yield what clients must do to be served as well as the tuned ones, whose outage was ``tuned_outage`` seconds."""
    for hang in record.hangs:
        if known := explain_hang(hang, record):
            yield Note(KNOWN_RISK if known.ends_by_itself else CONDITION, known.risk)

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
    if _find_worst_excess(experiments) is None:
        return []
    return [(words("ordinary_clients"), _describe_outage(words, experiments))]


def find_longest_ordinary_outage(experiments: Sequence[Experiment], *, beyond: float) -> FaultWait | None:
    """Return the ordinary clients' longest outage, if one that is longer than the tuned clients' exceeds ``beyond``."""
    excess = _find_worst_excess(experiments)
    if excess is None or excess.length.seconds <= beyond:
        return None
    return _find_longer_outage(experiments, excess) or excess


def _find_worst_excess(experiments: Sequence[Experiment]) -> FaultWait | None:
    """Return the worst of the ordinary clients' outages that are materially longer than the tuned clients'."""
    waits = []
    for experiment in experiments:
        if length := experiment.longer_ordinary_outage:
            waits.append(FaultWait(length, experiment))
    return max(waits, key=lambda wait: wait.length.rank, default=None)


def _find_longer_outage(experiments: Sequence[Experiment], other: FaultWait) -> FaultWait | None:
    """Return the worst of all their outages, if it is worse than the other. The tuned clients may have shared it."""
    waits = []
    for experiment in experiments:
        if length := experiment.ordinary_outage:
            waits.append(FaultWait(length, experiment))
    worst = max(waits, key=lambda wait: wait.length.rank)
    return worst if worst.length.rank > other.length.rank else None


def _describe_outage(words: Words, experiments: Sequence[Experiment]) -> str:
    excess = _find_worst_excess(experiments)
    if excess is None:
        is_compared = any(experiment.ordinary_outage and experiment.outage is not None for experiment in experiments)
        return words("ordinary_alike") if is_compared else ""

    key = "ordinary_longer_bound" if excess.length.precision == Precision.AT_MOST else "ordinary_longer"
    tuned = words.outage(excess.experiment.outage, is_lower_limit=excess.experiment.is_lower_limit)
    text = _describe_wait(words, key, excess, tuned=tuned)
    if longer := _find_longer_outage(experiments, excess):
        text += _describe_wait(words, "ordinary_longest", longer)
    return text + words("ordinary_advice")


def _describe_delay(words: Words, experiments: Sequence[Experiment]) -> str:
    delays = []
    for experiment in experiments:
        if length := experiment.longest_delay:
            delays.append(FaultWait(length, experiment))
    if not delays:
        return ""
    longest = max(delays, key=lambda delay: delay.length.rank)
    key = "oldest_message_bound" if longest.length.precision == Precision.AT_MOST else "oldest_message_delay"
    return _describe_wait(words, key, longest)


def _describe_wait(words: Words, key: str, wait: FaultWait, **values: str) -> str:
    return words(key, wait=format_wait(words, wait.length), fault=_name(words, wait.experiment), **values)


def _name(words: Words, experiment: Experiment) -> str:
    first_id = list_ids(experiment.records)[0]
    return f"{first_id}: {words.situations.get(first_id) or experiment.title}"
