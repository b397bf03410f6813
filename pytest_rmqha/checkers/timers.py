"""Separates the stack's part of an outage from the time in which the load client only waited for its own timers.

A client that waits for a silent peer to time out, or pauses between attempts, cannot see the stack recover. If it is served
as soon as it connects again, the stack may have been ready throughout that last wait. Time on a connection whose broker
answers, but does not confirm or deliver, always counts against the stack.
"""

from __future__ import annotations

from dataclasses import replace

from pytest_rmqha.checkers.verdict import Outcome, Verdict, is_accepted
from pytest_rmqha.workload.history import History, TrafficGap

PROMPTLY = 1.0
"""Seconds from the start of a connection attempt to service, beyond which the stack was evidently not ready."""


def measure_timer_wait(history: History, gap: TrafficGap) -> float:
    """Return the seconds at the end of a gap that were spent on timers. A consumer also waits for those of publishers."""
    roles = {gap.role, *(stream.name for stream in history.streams if gap.kind == "deliver")}
    timers = (one for one in history.activity if one.kind == "timer" and one.name in roles)
    return max([0.0, *(one.end - max(one.start, gap.start) for one in timers if 0 <= gap.end - one.end <= PROMPTLY)])


def excuse_timers(verdict: Verdict, proven: float) -> Verdict:
    """Make a missed limit undecided if the ``proven`` seconds, which exclude the timers, keep it. A deviation stands."""
    if verdict.outcome is not Outcome.BROKEN or proven > (verdict.budget or 0.0) or is_accepted(verdict):
        return verdict
    reason = (
        f"{verdict.reason}; not judged: only {max(proven, 0.0):.1f} s are known to be the stack's, because the load client "
        "spent the rest on its own timeout or back-off and was then served at once; repeat the scenario, or agree on a "
        "limit that allows for a client's timeouts"
    )
    return replace(verdict, outcome=Outcome.UNDECIDED, reason=reason, locations=(), findings=())


def excuse_slow_return(verdict: Verdict, history: History) -> Verdict:
    """Apply ``excuse_timers`` to the time that clients took to be served again, using every gap that exceeds its limit."""
    long = (gap for gap in history.gaps if gap.seconds >= (verdict.budget or 0.0))
    wait = min((measure_timer_wait(history, gap) for gap in long), default=0.0)
    return excuse_timers(verdict, (verdict.measured or 0.0) - wait) if wait else verdict
