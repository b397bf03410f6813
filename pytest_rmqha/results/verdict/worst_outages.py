"""Finds the headline of a run: the longest outage from a single failure, and any longer one from another cause.

An experiment counts as a single failure unless its records show otherwise, so that the headline is never too good.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from itertools import pairwise

from pytest_rmqha.results.experiments import Experiment, Impact, list_ids
from pytest_rmqha.results.metrics.phases import PhaseKind
from pytest_rmqha.results.model import FaultOutage, Manifest, ScenarioRecord
from pytest_rmqha.scenarios.catalogue import CATALOGUE, WHOLE_CLUSTER, Trait

CLUSTER_STOPPED = frozenset({PhaseKind.BROKERS_DOWN, PhaseKind.BROKERS_START})


class Disruption(StrEnum):
    """What an experiment does to the stack. The locales have the wording under ``outage_VALUE``."""

    SINGLE_FAILURE = "single_failure"
    SEVERAL_FAILURES = "several_failures"
    PLANNED_CHANGE = "planned_change"
    NO_FAULT = "no_fault"


@dataclass(frozen=True)
class WorstOutage:
    """The longest outage of an experiment."""

    seconds: float
    disruption: Disruption
    experiment: Experiment

    @property
    def seconds_to_recover(self) -> float:
        """The time that the stack takes by itself, which is infinite if it needed the repair."""
        return math.inf if self.experiment.needed_repair else self.seconds


@dataclass(frozen=True)
class WorstOutages:
    """``single`` is None if no single failure was measured. ``longer`` is None unless another outage exceeds it."""

    single: WorstOutage | None
    longer: WorstOutage | None
    is_lower_limit: bool = False
    """Whether the run has cut any outage short, which might have become the longest."""


def find_worst_outages(manifest: Manifest) -> WorstOutages:
    """Return the worst outages of the promises. Those that demonstrations cause on purpose do not count."""
    outages = []
    for experiment in Impact.of(manifest.scenarios).experiments:
        if experiment.outage is not None:
            outages.append(WorstOutage(experiment.outage, classify(experiment, manifest), experiment))
    outages.sort(key=lambda outage: outage.seconds_to_recover, reverse=True)

    single = next((outage for outage in outages if outage.disruption is Disruption.SINGLE_FAILURE), None)
    seconds_to_exceed = single.seconds_to_recover if single else 0.0
    longer = next((outage for outage in outages if outage.seconds_to_recover > seconds_to_exceed), None)
    return WorstOutages(single, longer, any(outage.experiment.is_lower_limit for outage in outages))


def classify(experiment: Experiment, manifest: Manifest) -> Disruption:
    faults = manifest.outages.get(experiment.records[0].measured.experiment, ())
    if any(record.upgrade or record.runbook for record in experiment.records):
        return Disruption.PLANNED_CHANGE
    if experiment.is_faultless and not faults:
        return Disruption.NO_FAULT

    is_campaign = any(record.campaign for record in experiment.records)
    if is_campaign or any(fault.is_combined for fault in faults) or _overlap(faults):
        return Disruption.SEVERAL_FAILURES
    if _stops_cluster(experiment, faults) and not _has_one_broker(experiment, manifest):
        return Disruption.SEVERAL_FAILURES
    return Disruption.SINGLE_FAILURE


def _stops_cluster(experiment: Experiment, faults: Sequence[FaultOutage]) -> bool:
    """Return whether most brokers were stopped. Older runs have no phase for that, so the catalogue is asked too."""
    for fault in faults:
        if any(phase.label in CLUSTER_STOPPED for phase in fault.phases):
            return True
    return is_cluster_restart(experiment.records)


def is_cluster_restart(records: Sequence[ScenarioRecord]) -> bool:
    """Return whether the catalogue says that one of these tests stops the whole cluster."""
    scenarios = [CATALOGUE[name] for name in list_ids(records) if name in CATALOGUE]
    return any(scenario.chapter == WHOLE_CLUSTER or Trait.RESTARTS_CLUSTER in scenario.traits for scenario in scenarios)


def _has_one_broker(experiment: Experiment, manifest: Manifest) -> bool:
    if manifest.layout and manifest.layout.broker_count == 1:
        return True
    scenarios = [CATALOGUE[name] for name in list_ids(experiment.records) if name in CATALOGUE]
    return any(Trait.SINGLE_BROKER in scenario.traits for scenario in scenarios)


def _overlap(faults: Sequence[FaultOutage]) -> bool:
    """Return whether a fault is known to have struck before the previous one was healed."""
    for earlier, later in pairwise(faults):
        interval = _measure_interval(earlier.at, later.at)
        if interval is not None and earlier.lasted is not None and 0 <= interval < earlier.lasted:
            return True
    return False


def _measure_interval(start: str, end: str) -> float | None:
    """Return the seconds between two stored times, or None if one is unknown."""
    try:
        return (datetime.fromisoformat(end) - datetime.fromisoformat(start)).total_seconds()
    except (ValueError, TypeError):
        return None
