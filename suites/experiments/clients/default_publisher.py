"""Runs a publisher with typical library defaults, which sends one message at a time and has no confirm timeout.

It reconnects as soon as it is disconnected. Some release series never confirm its pending message after a failover
(docs/known-behaviour.md), so it stalls until its connection is closed.
"""

from __future__ import annotations

from dataclasses import dataclass

from experiments.partitions.cuts import find_injection_time
from experiments.waits import await_counter, count_confirmed
from pytest_rmqha.testing import History, Stage, Workload, matches_in_time, seconds

NAME = "ordinary"
CONFIRM_TIMEOUT = 600.0  # seconds; longer than any experiment


@dataclass(frozen=True)
class DefaultPublisherResult:
    """The effect of a fault on the default publisher."""

    outage: float  # longest time without a confirm since the fault, in seconds
    connected_again: int  # number of reconnections
    served_at_last: bool  # whether it received a confirm after the heal


def begin(workload: Workload, queue: str) -> None:
    """Start the publisher, and wait for its first confirm."""
    workload.publish(queue, stream=NAME, rate=20, window=1, patience=CONFIRM_TIMEOUT)
    await_counter(workload, NAME, "confirmed", what="the default publisher's first confirm", within=seconds(10))


def is_served(workload: Workload) -> bool:
    """Return whether the publisher receives another confirm within 3 s. It normally receives 20 per second."""
    before = count_confirmed(workload, NAME)
    return matches_in_time(
        lambda: count_confirmed(workload, NAME),
        lambda confirmed: confirmed > before,
        what="a confirm for the default publisher",
        within=seconds(3),
    )


def end(workload: Workload) -> None:
    """Stop the publisher without waiting for a confirm that may never arrive."""
    workload.stop(stream=NAME, within=1)


def summarise(stage: Stage, history: History, served_at_last: bool) -> DefaultPublisherResult:
    """Return what the scenario's first fault did to the publisher."""
    injected_at = find_injection_time(stage.events)
    gaps = [gap for gap in history.gaps if gap.role == NAME and gap.end > injected_at]
    outages = [gap.end - max(gap.start, injected_at) for gap in gaps]
    attempts = [attempt for attempt in history.connects if attempt.role == NAME and attempt.at > injected_at]
    reconnections = [attempt for attempt in attempts if attempt.ok]
    return DefaultPublisherResult(
        outage=max(outages, default=0.0), connected_again=len(reconnections), served_at_last=served_at_last
    )
