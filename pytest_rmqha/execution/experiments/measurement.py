"""Reduces an observation to the figures and the outages that the manifest stores."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from fnmatch import fnmatchcase

from pytest_rmqha.base import clock
from pytest_rmqha.execution.experiments.observation import Observed
from pytest_rmqha.model.waits import WaitLength, find_longest
from pytest_rmqha.results.metrics.figures import Figures, figures, measure_rate
from pytest_rmqha.results.metrics.milestones import outages
from pytest_rmqha.results.metrics.ordinary import measure_delay, measure_outage
from pytest_rmqha.results.metrics.phases import MilestoneKind, OutageMilestones, describe_longest_phase
from pytest_rmqha.results.model import FaultOutage, Phase
from pytest_rmqha.results.runs.records import Measured
from pytest_rmqha.workload.history import History


def measure(observed: Observed) -> Measured:
    """Return the longest outage of the experiment's workloads, and the sums of their message counts."""
    loads = [figures(history, observed.events) for history in observed.histories]
    longest = max(loads, key=lambda load: _find_longest_gap(load) or 0.0)
    doubts = [load.why_undecided for load in loads if load.undecided]
    held = _sum_held_time(observed)
    longest_gap = _find_longest_gap(longest)
    return Measured(
        outage=None if longest_gap is None else max(longest_gap - held, 0.0),
        lost=sum(load.lost for load in loads),
        duplicated=sum(load.duplicated for load in loads),
        unknown=sum(load.unknown for load in loads),
        dominating=describe_longest_phase(longest.outages),
        play=observed.name,
        undecided=sum(load.undecided for load in loads),
        why_undecided=doubts[0] if doubts else "",
        rate=max(measure_rate(history) for history in observed.histories),
        ordinary_outage=_measure_ordinary_outage(observed, held),
        longest_delay=_find_longest_delay(observed),
        at_risk=_sum_at_risk(observed),
        held=held,
        why_intended=_explain_intended_loss(observed),
    )


def _sum_held_time(observed: Observed) -> float:
    """Return the seconds for which the experiment has kept the clients waiting on purpose."""
    durations = [event.data.get("held_for") for event in observed.events if event.at >= observed.began]
    return sum((duration for duration in durations if isinstance(duration, int | float)), 0.0)


def _measure_ordinary_outage(observed: Observed, held: float) -> WaitLength | None:
    if observed.ordinary is None:
        return None
    wait = measure_outage(observed.ordinary)
    return replace(wait, seconds=max(wait.seconds - held, 0.0))


def _explain_intended_loss(observed: Observed) -> str:
    """Return the declared reasons for the lost messages, or "" if a loss has none."""
    losing_streams: list[str] = []
    for history in observed.histories:
        losing_streams += [stream.name for stream in history.streams if stream.lost.count()]

    reasons = []
    for name in losing_streams:
        declared = [reason for pattern, reason in observed.expected_losses.items() if fnmatchcase(name, pattern)]
        if not declared:
            return ""
        reasons += declared
    return "; ".join(dict.fromkeys(reasons))


def _sum_at_risk(observed: Observed) -> int | None:
    histories = list(observed.histories)
    if observed.load and observed.load.history:
        histories.append(observed.load.history)
    counts = [history.at_risk for history in histories if history.at_risk is not None]
    return sum(counts) if counts else None


def _find_longest_delay(observed: Observed) -> WaitLength | None:
    """Return the longest delay of a message of any client, or None if none was timed."""
    delays = [WaitLength(history.longest_delay) for history in observed.histories if history.longest_delay]
    if observed.ordinary:
        delays.append(measure_delay(observed.ordinary))
    return find_longest(delays) if delays else None


def _find_longest_gap(load: Figures) -> float | None:
    """Return the longest gap in publishing or delivery, or None if no client ran."""
    gaps = [gap for gap in (load.longest_outage, load.longest_delivery_gap) if gap is not None]
    return max(gaps, default=None)


def find_outages(observed: Observed) -> list[OutageMilestones]:
    """Return each fault with the longest outage that any of the loads measured for it."""
    last_history = observed.history or History(())  # faults are listed even without a workload
    per_workload = [outages(history, observed.events) for history in (*observed.earlier, last_history)]
    per_fault = zip(*per_workload, strict=False)
    return [max(candidates, key=lambda outage: outage.seconds) for candidates in per_fault]


def to_fault_outages(outages: Sequence[OutageMilestones]) -> list[FaultOutage]:
    """Convert the outages of an experiment into the form that the manifest stores."""
    return [
        FaultOutage(
            fault=outage.fault,
            seconds=round(outage.seconds, 3),
            phases=tuple(Phase(phase.kind.value, round(phase.seconds, 3)) for phase in outage.phases),
            at=clock.utc(outage.struck).isoformat(timespec="milliseconds"),
            lasted=_find_fault_duration(outage),
            is_combined=outage.is_combined,
        )
        for outage in outages
    ]


def _find_fault_duration(outage: OutageMilestones) -> float | None:
    for milestone in outage.milestones:
        if milestone.kind is MilestoneKind.FAULT_HEALED:
            return round(milestone.after, 3)
    return None
