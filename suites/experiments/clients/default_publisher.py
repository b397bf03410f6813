"""A publisher with typical library defaults, which sends one message at a time and has no confirm timeout.

It reconnects as soon as it is disconnected. Some release series never confirm its pending message after a failover
(docs/known-behaviour.md), so it stalls until its connection is closed.
"""

from __future__ import annotations

from dataclasses import dataclass

from experiments.waits import await_counter
from pytest_rmqha.testing import History, Stage, Workload, matches_in_time, seconds

NAME = "ordinary"
CONFIRM_TIMEOUT = 600.0


@dataclass(frozen=True)
class DefaultPublisherResult:
    """The effect of a fault on the default publisher."""

    outage: float  # longest time without a confirm since the fault, in seconds
    connected_again: int  # number of reconnections
    served_at_last: bool  # whether it received a confirm after the heal


def begin(workload: Workload, queue: str) -> None:
    workload.publish(queue, stream=NAME, rate=20, window=1, patience=CONFIRM_TIMEOUT)
    await_counter(workload, NAME, "confirmed", what="the default publisher's first confirm", within=seconds(10))


def is_served(workload: Workload) -> bool:
    """Return whether the publisher receives another confirm within 3 s. It normally receives 20 per second."""
    before = workload.progress()[NAME][0]
    return matches_in_time(
        lambda: workload.progress()[NAME][0],
        lambda n: n > before,
        what="a confirm for the default publisher",
        within=seconds(3),
    )


def end(workload: Workload) -> None:
    """Stop the publisher without waiting for a confirm that may never arrive."""
    workload.stop(stream=NAME, within=1)


def summarise(stage: Stage, history: History, served_at_last: bool) -> DefaultPublisherResult:
    injected_at = next(e.at for e in stage.events if e.kind == "fault.injected")
    gaps = [gap.end - max(gap.start, injected_at) for gap in history.gaps if gap.role == NAME and gap.end > injected_at]
    again = [c for c in history.connects if c.role == NAME and c.ok and c.at > injected_at]
    return DefaultPublisherResult(
        outage=max(gaps, default=0.0), connected_again=len(again), served_at_last=served_at_last
    )
