"""Parsers for a balancer's logs: the keepalived notify log and the HAProxy log.

The load client does not report its ports, so a session is matched to a log line by time: HAProxy must have accepted it
during the client's connection attempt. Each line matches one session. Limitation: the line of a failed attempt can hide
a session that is missing within the same half second.
"""

import contextlib
import heapq
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from pytest_rmqha.clock import RemoteClock
from pytest_rmqha.testing import Balancer, Event, History, clock, poll_until, seconds
from pytest_rmqha.workload.history import PROBER, Connect

NOTIFY_LOG = "/var/log/keepalived/notify.log"
NOTICE = re.compile(r"(?P<at>\S+Z) INSTANCE \S+ (?P<state>MASTER|BACKUP|FAULT|STOP) \d+")
TRANSITION = re.compile(r"Server (?P<server>\S+/\S+) is (?P<state>UP|DOWN)\b")
SESSION = re.compile(r"\S+:\d+ \[(?P<accepted>[^\]]+)\] \S+ amqp_brokers/\S+ \d+/\d+/(?P<lasted>\d+) ")
ACCEPT_DATE_FORMAT = "%d/%b/%Y:%H:%M:%S.%f"
SLACK = 0.5  # between the log's converted wall clock and the harness's clock
ORDER_TOLERANCE = 0.5  # HAProxy's threads may log out of order on a busy host
WRITTEN_WITHIN = seconds(10)


@dataclass(frozen=True)
class Notice:
    """A line of the notify log."""

    at: datetime  # UTC, on the run's clock
    state: str  # empty if the line is not in the notify script's format
    line: str


def read_notices(balancer: Balancer, since: float) -> tuple[Notice, ...]:
    """Return the lines of the notify log since ``since``, in file order. There are none if no script writes it."""
    if balancer.try_run("test", "-e", NOTIFY_LOG).code != 0:
        return ()
    from_utc, found = balancer.clock.from_utc, []
    for line in balancer.run("cat", NOTIFY_LOG).splitlines():
        match = NOTICE.fullmatch(line.strip())
        at = from_utc(datetime.fromisoformat(match["at"])) if match else clock.now()
        if at >= since:
            found.append(Notice(clock.utc(at), match["state"] if match else "", line))
    return tuple(found)


def logged_transitions(balancer: Balancer, since: float) -> dict[str, tuple[str, ...]]:
    """Return the UP and DOWN transitions that HAProxy logged for each server, ignoring its console copies."""
    return _group_by_server(
        (match["server"], match["state"]) for line in balancer.read_log(since) if (match := TRANSITION.match(line))
    )


def observed_transitions(balancer: Balancer, events: tuple[Event, ...]) -> dict[str, tuple[str, ...]]:
    """Return each server's transitions on the timeline, starting from UP. Unanswered polls are ignored."""
    prefix, last, pairs = f"{balancer}/", dict[str, str](), []
    for event in events:
        if event.kind != "backend" or not event.subject.startswith(prefix):
            continue
        server, state = event.subject.removeprefix(prefix), str(event.data.get("state"))
        if state in ("UP", "DOWN") and state != last.get(server, "UP"):
            last[server] = state
            pairs.append((server, state))
    return _group_by_server(pairs)


def _group_by_server(pairs: Iterable[tuple[str, str]]) -> dict[str, tuple[str, ...]]:
    found: dict[str, tuple[str, ...]] = {}
    for server, state in pairs:
        found[server] = (*found.get(server, ()), state)
    return found


@dataclass(frozen=True)
class LoggedSession:
    """A finished session that reached a broker. Times are monotonic seconds."""

    accepted: float
    ended: float


@dataclass(frozen=True)
class SessionLogCheck:
    """The result of comparing the clients' sessions with the HAProxy log."""

    made: int  # sessions that must be in the log
    missing: tuple[str, ...]  # descriptions of those that are not
    disordered: tuple[str, ...]  # descriptions of those that were logged out of order


def sessions_through(history: History, endpoint: str) -> tuple[Connect, ...]:
    """Return the successful connections to ``endpoint`` (``address:port``), oldest first."""
    return tuple(sorted((c for c in history.connects if c.ok and c.peer == endpoint), key=lambda c: c.at))


def sessions_ended_before(history: History, endpoint: str, until: float) -> tuple[Connect, ...]:
    """Return the sessions that had ended by ``until``: the prober's, and those whose client reconnected.

    A session that is still open when HAProxy is killed is never logged.
    """
    attempts = [c for c in history.connects if c.at < until - SLACK]
    last = {role: max(c.at for c in attempts if c.role == role) for role in {c.role for c in attempts}}
    return tuple(
        c
        for c in sessions_through(history, endpoint)
        if c.at + c.seconds < until - SLACK and (c.role == PROBER or c.at < last.get(c.role, 0.0))
    )


def check_session_log(balancer: Balancer, sessions: Sequence[Connect], since: float) -> SessionLogCheck:
    """Compare ``sessions`` with the balancer's log, waiting for lines that are written late."""

    def ask() -> SessionLogCheck:
        lines = parse_sessions(balancer.read_log(since), balancer.clock)
        missing = (f"{c.role} at +{c.at - since:.1f} s" for c in find_unmatched(sessions, lines))
        return SessionLogCheck(len(sessions), tuple(missing), find_out_of_order(lines, since))

    return poll_until(
        ask, lambda seen: not seen.missing, what=f"every session in {balancer}'s log", within=WRITTEN_WITHIN, every=0.5
    )


def parse_sessions(lines: Sequence[str], engine_clock: RemoteClock | None = None) -> tuple[LoggedSession, ...]:
    """Return the sessions that reached a broker, from a log in ``option tcplog`` format."""
    from_utc, found = (engine_clock or RemoteClock()).from_utc, []
    for match in filter(None, map(SESSION.match, lines)):
        with contextlib.suppress(ValueError):
            accepted = from_utc(datetime.strptime(match["accepted"], ACCEPT_DATE_FORMAT).replace(tzinfo=UTC))
            found.append(LoggedSession(accepted, accepted + int(match["lasted"]) / 1000))
    return tuple(found)


def find_unmatched(sessions: Sequence[Connect], lines: Sequence[LoggedSession]) -> tuple[Connect, ...]:
    """Return the sessions that have no log line under a maximum matching.

    Each line, in time order, is assigned to the candidate session that ends first. This greedy choice is optimal.
    """
    waiting = sorted(sessions, key=lambda c: c.at)
    candidates: list[tuple[float, int]] = []
    left, begun = set(range(len(waiting))), 0
    for accepted in sorted(line.accepted for line in lines):
        while begun < len(waiting) and waiting[begun].at - SLACK <= accepted:
            heapq.heappush(candidates, (waiting[begun].at + waiting[begun].seconds + SLACK, begun))
            begun += 1
        while candidates and candidates[0][0] < accepted:
            heapq.heappop(candidates)
        if candidates:
            left.remove(heapq.heappop(candidates)[1])
    return tuple(waiting[number] for number in sorted(left))


def find_out_of_order(lines: Sequence[LoggedSession], since: float) -> tuple[str, ...]:
    """Describe the sessions that were logged after one that ended later.

    Sessions accepted before ``since`` are skipped: HAProxy's session time excludes an earlier freeze, so their end time
    is unknown.
    """
    found, latest = [], float("-inf")
    for line in (line for line in lines if line.accepted >= since):
        if line.ended < latest - ORDER_TOLERANCE:
            found.append(
                f"a session that ended at +{line.ended - since:.1f} s is logged after one that ended at +{latest - since:.1f} s"
            )
        latest = max(latest, line.ended)
    return tuple(found)
