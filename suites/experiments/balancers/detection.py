"""Makes the time for which a dead broker stays UP independent of the moment of its death.

With ``inter 5s fall 3``, HAProxy needs between 10 and 15 s, depending on when the next check happens to be due. A run
cannot choose that moment on several balancers at once, so it judges the worst one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from experiments.balancers.reaction import read_timers
from experiments.events import find_last_injection, list_down_events
from pytest_rmqha.config.haproxy.check_timers import CheckTimers
from pytest_rmqha.testing import Budget, Connect, Diagnoser, History, Stage, Symptom, Verdict, check_time, format_count

TOLERANCE = 0.1  # seconds by which the clocks of the run and of HAProxy may differ
DYING = 1.0  # seconds after a kill in which a connection may fail although the broker had accepted it


def find_slowest_detections(
    stage: Stage, servers: Mapping[str, frozenset[str]], measured: Mapping[str, float]
) -> dict[str, float]:
    """Return by balancer the seconds until its ``servers`` are DOWN, had the broker died just after a check."""
    slowest = dict(measured)
    for balancer in stage.balancers:
        name = str(balancer)
        for server, timers in read_timers(stage, balancer).items():
            if server in servers[name] and _has_taken_every_check(measured[name], timers):
                slowest[name] = max(slowest[name], timers.slowest_detection)
    return slowest


def _has_taken_every_check(measured: float, timers: CheckTimers) -> bool:
    """Return whether the run confirms the timers. An agent or ``observe`` can mark a server DOWN sooner."""
    return measured >= timers.slowest_detection - timers.interval - TOLERANCE


def split_off_misrouted(stage: Stage, history: History) -> tuple[History, tuple[Connect, ...]]:
    """Return the history without the connection attempts that went to the dead broker while it was UP, and those.

    An attempt counts only if the same client was then served, still before a server went DOWN. If connections have
    failed for longer than the timers of the health checks explain, they all stay in the history.
    """
    injected_at = find_last_injection(stage.events).at
    down_times: dict[str, float] = {}  # by balancer
    for event in list_down_events(stage.events):
        if event.at > injected_at:
            balancer, _, _server = event.subject.partition("/")
            down_times.setdefault(balancer, event.at)
    down_at = max(down_times.values(), default=injected_at)

    last_served: dict[str, float] = {}  # by client
    for attempt in sorted(history.connects, key=lambda attempt: attempt.at):
        if attempt.ok and attempt.at < down_at:
            last_served[attempt.role] = attempt.at

    misrouted = []
    others = []
    for attempt in history.connects:
        if not attempt.ok and injected_at + DYING <= attempt.at < last_served.get(attempt.role, injected_at):
            misrouted.append(attempt)
        else:
            others.append(attempt)
    if misrouted and down_at - min(attempt.at for attempt in misrouted) > _find_longest_detection(stage) + DYING:
        return history, ()
    return replace(history, connects=tuple(others)), tuple(misrouted)


def _find_longest_detection(stage: Stage) -> float:
    times: list[float] = []
    for balancer in stage.balancers:
        times += [timers.slowest_detection for timers in read_timers(stage, balancer).values()]
    return max(times, default=0.0)


def check_misrouted(
    attempts: Sequence[Connect], slowest_detection: Mapping[str, float], limit: Budget, diagnose: Diagnoser
) -> list[Verdict]:
    """Check how long new connections can fail: until the last that began before the broker was DOWN has done so."""
    if not attempts:
        return []
    stays_up = max(slowest_detection.values())
    longest_attempt = max(attempt.seconds for attempt in attempts)
    failures = format_count(len(attempts), "connection attempt")
    verdict = check_time(
        f"new_connections_are_served_within({limit})",
        stays_up + longest_attempt,
        limit,
        subject="the entry point",
        action="serve every new connection again",
        diagnosis=diagnose(Symptom.SESSIONS),
        detail=f"{failures} failed while the dead broker was UP, and the time is for a kill just after a health check",
    )
    return [verdict]
