"""Derives the intervals in which a client was not served from its gaps in traffic and its connection attempts."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.workload.history import Connect, History, TrafficGap, TrafficKind

STABLE_SECONDS = 5.0
"""Seconds without a failed attempt after which a client counts as served again."""
NEXT_PROBE = 1.0
"""Seconds in which the prober's next attempt follows the end of one, with a margin."""
NO_TCP_CONNECTION = "AMQPConnectorSocketConnectError"
"""The class of pika's error for an attempt that no peer has accepted."""


@dataclass(frozen=True)
class Outage:
    """An interval in which ``role`` was not served. ``is_open`` means that it had not ended when the workload did."""

    role: str
    start: float
    end: float
    is_open: bool
    why: str = ""

    @property
    def seconds(self) -> float:
        return self.end - self.start

    def describe(self, since: float) -> str:
        text = f"{self.role}: {self.seconds:.1f} s from +{self.start - since:.1f} s"
        if self.is_open:
            text += ", not recovered when the workload ended"
        if self.why:
            text += f" ({self.why})"
        return text


def convert_gap(gap: TrafficGap, window_end: float) -> Outage:
    """Return a gap in traffic as an outage. A gap without an end lasts until the workload ends."""
    end = gap.end if math.isfinite(gap.end) else window_end
    return Outage(role=gap.role, start=gap.start, end=end, is_open=end >= window_end)


def is_ended_by_stop(history: History, gap: TrafficGap) -> bool:
    """Return whether a publisher's gap ended because it was stopped, and not because it got a confirm.

    This says nothing about a consumer, which may have had nothing to receive.
    """
    if gap.kind != TrafficKind.PUBLISH:
        return False
    spans = [span for span in history.activity if (span.name, span.kind) == (gap.role, gap.kind)]
    return any(span.end == gap.end for span in spans)  # the client records one time for both


def find_connection_outages(history: History) -> list[Outage]:
    """Return every wait for a connection, client by client."""
    by_role: dict[str, list[Connect]] = defaultdict(list)
    for connect in sorted(history.connects, key=lambda connect: connect.at):
        by_role[connect.role].append(connect)

    outages: list[Outage] = []
    for attempts in by_role.values():
        outages.extend(_find_outages_of_client(attempts, history.window[1]))
    return outages


@dataclass
class _FailureStreak:
    """The connection attempts of one client since the failure that began an outage."""

    failures: list[Connect]
    successes_in_between: int = 0
    successes_since: list[Connect] = field(default_factory=list)  # since the last failure

    def add_failure(self, attempt: Connect) -> None:
        self.failures.append(attempt)
        self.successes_in_between += len(self.successes_since)
        self.successes_since = []

    def find_recovery(self) -> Connect:
        """Return the first to succeed of the attempts that began after the last failure did."""
        return min(self.successes_since, key=get_end_time)

    def is_over(self, at: float) -> bool:
        """Return whether the client has recovered by this time, so that a further failure is a new outage.

        A failure that follows on the heels of a hung attempt continues the outage, even if others were served beside
        it: with ``leastconn``, it is the hung attempt that has kept them away from its broker.
        """
        if not self.successes_since:
            return False
        failed_until = max(get_end_time(failure) for failure in self.failures)
        served_since = min(failed_until, get_end_time(self.find_recovery()))
        return at - served_since >= STABLE_SECONDS and at - failed_until >= NEXT_PROBE

    def to_outage(self, window_end: float) -> Outage:
        why = format_count(len(self.failures), "failed attempt")
        if self.successes_in_between:
            why += f" with {self.successes_in_between} successful in between"
        last_error = self.failures[-1].error or "unknown"
        why += f", last error: {last_error}"

        if self.successes_since:
            recovery = self.find_recovery()
            end = get_end_time(recovery)
            if recovery.peer:
                why += f"; then served by {recovery.peer}"
        else:
            end = max(window_end, get_end_time(self.failures[-1]))

        first = self.failures[0]
        return Outage(role=first.role, start=first.at, end=end, is_open=not self.successes_since, why=why)


def _find_outages_of_client(attempts: Sequence[Connect], window_end: float) -> list[Outage]:
    """Return each time for which one client waited to connect. Its attempts may overlap.

    A streak of failures is one outage, which includes the success that ends it, but not the time for which its failed
    attempts went on after that. An attempt that reaches beyond the streaks is an outage of its own duration, because
    the stack kept it waiting. That is not known of one without a TCP connection, which waited for its next SYN.
    """
    streaks = [streak.to_outage(window_end) for streak in _find_streaks(attempts)]
    outages = list(streaks)
    for attempt in attempts:
        is_within_streak = any(streak.start <= attempt.at and get_end_time(attempt) <= streak.end for streak in streaks)
        if not is_within_streak and NO_TCP_CONNECTION not in attempt.error:
            outages.append(_convert_attempt(attempt))
    return outages


def _find_streaks(attempts: Sequence[Connect]) -> Iterator[_FailureStreak]:
    streak: _FailureStreak | None = None
    for attempt in attempts:
        if attempt.ok:
            if streak is not None:
                streak.successes_since.append(attempt)
        elif streak is None:
            streak = _FailureStreak([attempt])
        elif streak.is_over(attempt.at):
            yield streak
            streak = _FailureStreak([attempt])
        else:
            streak.add_failure(attempt)

    if streak is not None:
        yield streak


def _convert_attempt(attempt: Connect) -> Outage:
    if attempt.ok:
        why = f"then served by {attempt.peer}" if attempt.peer else ""
    else:
        why = f"one attempt, which then failed: {attempt.error or 'unknown'}"
    return Outage(role=attempt.role, start=attempt.at, end=get_end_time(attempt), is_open=False, why=why)


def get_end_time(connect: Connect) -> float:
    return connect.at + connect.seconds
