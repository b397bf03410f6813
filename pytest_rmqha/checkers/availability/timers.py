"""Separates the stack's part of an outage from the time in which the load client only waited for its own timers.

A client that waits for a silent peer to time out, or pauses between attempts, cannot see the stack recover. If it is
served as soon as it connects again, the stack may have been ready throughout that last wait. Time on a connection whose
broker answers, but does not confirm or deliver, always counts against the stack.
"""

from __future__ import annotations

from dataclasses import replace

from pytest_rmqha.checkers.verdict import is_accepted
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.workload.history import History, TrafficGap, TrafficKind

PROMPTLY = 1.0
"""Seconds from the start of a connection attempt to service, beyond which the stack was evidently not ready."""


def measure_timer_wait(history: History, gap: TrafficGap) -> float:
    """Return the seconds at the end of a gap that the client spent on timers."""
    roles = {gap.role}
    if gap.kind == TrafficKind.DELIVER:  # a consumer also waits for the timers of publishers
        roles.update(stream.name for stream in history.streams)

    timers = [span for span in history.activity if span.kind == "timer" and span.name in roles]
    longest = 0.0
    for timer in timers:
        if 0 <= gap.end - timer.end <= PROMPTLY:
            seconds_in_gap = timer.end - max(timer.start, gap.start)
            longest = max(longest, seconds_in_gap)
    return longest


def excuse_timers(verdict: Verdict, proven: float) -> Verdict:
    """Make a missed limit undecided if the ``proven`` seconds, which exclude the timers, are within it.

    A miss that the agreement accepts as a deviation is left as it is.
    """
    if verdict.outcome is not Outcome.BROKEN or proven > (verdict.budget or 0.0) or is_accepted(verdict):
        return verdict
    reason = (
        f"{verdict.reason}; not judged: only {max(proven, 0.0):.1f} s are known to be the stack's, "
        "because the load client spent the rest on its own timeout or back-off and was then served at once; "
        "repeat the scenario, or agree on a limit that allows for a client's timeouts"
    )
    return replace(verdict, outcome=Outcome.UNDECIDED, reason=reason, locations=(), findings=())


def excuse_slow_return(verdict: Verdict, history: History) -> Verdict:
    """Apply ``excuse_timers`` to the time that clients took to be served again, using every gap over its limit."""
    limit = verdict.budget or 0.0
    long_gaps = [gap for gap in history.gaps if gap.seconds >= limit]
    timer_wait = min((measure_timer_wait(history, gap) for gap in long_gaps), default=0.0)
    if not timer_wait:
        return verdict

    measured = verdict.measured or 0.0
    return excuse_timers(verdict, measured - timer_wait)
