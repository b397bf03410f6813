"""Beside the careful load: a publisher as most are written, with its library's defaults and one message at a time.

It waits for a confirm for as long as its connection lives, and connects again as soon as it is cut off. On a line that forgets
such a publisher (docs/known-behaviour.md) it stays without confirms until somebody closes its connection.
"""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.errors import BudgetSpent
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

NAME = "ordinary"
FOR_GOOD = 600.0


@dataclass(frozen=True)
class Ordinary:
    """``outage``: the longest time without a confirm since the fault, in seconds. ``connected_again``: how often it had to.

    ``served_at_last``: it had a confirm after the fault was gone.
    """

    outage: float
    connected_again: int
    served_at_last: bool


def begin(workload: Workload, queue: str) -> None:
    workload.publish(queue, stream=NAME, rate=20, window=1, patience=FOR_GOOD)
    await_match(
        lambda: workload.progress().get(NAME, (0, 0))[0], lambda n: n > 0, what="its first confirm", within=seconds(10)
    )


def is_served(workload: Workload) -> bool:
    """Its confirms go on now. A second is long for it: it gets some twenty."""
    before = workload.progress()[NAME][0]
    try:
        await_match(
            lambda: workload.progress()[NAME][0],
            lambda n: n > before,
            what="a confirm for the ordinary publisher",
            within=seconds(3),
        )
    except BudgetSpent:
        return False
    return True


def end(workload: Workload) -> None:
    """One that waits for ever is not waited for."""
    workload.stop(stream=NAME, within=1)


def seen(stage: Stage, history: History, served_at_last: bool) -> Ordinary:
    struck = next(e.at for e in stage.events if e.kind == "fault.injected")
    gaps = [gap.end - max(gap.start, struck) for gap in history.gaps if gap.role == NAME and gap.end > struck]
    again = [c for c in history.connects if c.role == NAME and c.ok and c.at > struck]
    return Ordinary(max(gaps, default=0.0), len(again), served_at_last)
