"""Parses a balancer's logs: the keepalived notify log and the HAProxy log.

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

from pytest_rmqha.base import clock
from pytest_rmqha.base.clock import RemoteClock
from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.base.waiting import poll_until, seconds
from pytest_rmqha.probes.events import find_last_injection
from pytest_rmqha.probes.vip.vip_moves import takeover_time
from pytest_rmqha.scenarios.lookups import list_events
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.workload.history import PROBER, Connect, History

Transitions = dict[str, dict[str, tuple[str, ...]]]  # balancer -> server -> its successive states

NOTIFY_LOG = "/var/log/keepalived/notify.log"
# 2024-05-01T12:00:00.123Z INSTANCE VI_1 MASTER 100
NOTICE = re.compile(r"(?P<at>\S+Z) INSTANCE \S+ (?P<state>MASTER|BACKUP|FAULT|STOP) \d+")
# Server amqp_brokers/rmq2 is DOWN, reason: Layer4 timeout
TRANSITION = re.compile(r"Server (?P<server>\S+/\S+) is (?P<state>UP|DOWN)\b")
# 192.0.2.9:41234 [01/May/2024:12:00:00.123] amqp amqp_brokers/rmq1 1/0/5012 640 --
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

    notices = []
    for line in balancer.run("cat", NOTIFY_LOG).splitlines():
        if match := NOTICE.fullmatch(line.strip()):
            logged_at = balancer.clock.from_utc(datetime.fromisoformat(match["at"]))
            state = match["state"]
        else:
            logged_at = clock.now()  # a malformed line has no time, and must not be dropped as too old
            state = ""
        if logged_at >= since:
            notices.append(Notice(clock.utc(logged_at), state, line))
    return tuple(notices)


def logged_transitions(balancer: Balancer, since: float) -> dict[str, tuple[str, ...]]:
    """Return the UP and DOWN transitions that HAProxy logged for the brokers, ignoring its console copies."""
    transitions = []
    for line in balancer.read_log(since):
        match = TRANSITION.match(line)
        if match and match["server"] not in balancer.elsewhere:
            transitions.append((match["server"], match["state"]))
    return _group_by_server(transitions)


def observed_transitions(balancer: Balancer, events: tuple[Event, ...]) -> dict[str, tuple[str, ...]]:
    """Return each server's transitions on the timeline, starting from UP. Unanswered polls are ignored."""
    prefix = f"{balancer}/"
    last_states: dict[str, str] = {}
    transitions = []
    for event in list_events(events, EventKind.BACKEND):
        if not event.subject.startswith(prefix):
            continue
        server = event.subject.removeprefix(prefix)
        state = str(event.data.get("state"))
        if server in balancer.elsewhere:
            continue
        if state in ("UP", "DOWN") and state != last_states.get(server, "UP"):
            last_states[server] = state
            transitions.append((server, state))
    return _group_by_server(transitions)


def _group_by_server(transitions: Iterable[tuple[str, str]]) -> dict[str, tuple[str, ...]]:
    states: dict[str, tuple[str, ...]] = {}
    for server, state in transitions:
        states[server] = (*states.get(server, ()), state)
    return states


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
    sessions = [attempt for attempt in history.connects if attempt.ok and attempt.peer == endpoint]
    return tuple(sorted(sessions, key=lambda session: session.at))


def sessions_ended_before(history: History, endpoint: str, until: float) -> tuple[Connect, ...]:
    """Return the sessions that had ended by ``until``: the prober's, and those whose client reconnected.

    A session that is still open when HAProxy is killed is never logged.
    """
    deadline = until - SLACK
    last_attempts: dict[str, float] = {}
    for attempt in sorted(history.connects, key=lambda attempt: attempt.at):
        if attempt.at < deadline:
            last_attempts[attempt.role] = attempt.at

    ended = []
    for session in sessions_through(history, endpoint):
        was_established = session.at + session.seconds < deadline
        has_reconnected = session.at < last_attempts.get(session.role, 0.0)
        if was_established and (session.role == PROBER or has_reconnected):
            ended.append(session)
    return tuple(ended)


def check_session_log(balancer: Balancer, sessions: Sequence[Connect], since: float) -> SessionLogCheck:
    """Compare ``sessions`` with the balancer's log, waiting for lines that are written late."""

    def compare() -> SessionLogCheck:
        lines = parse_sessions(balancer.read_log(since), balancer.clock)
        missing = (f"{session.role} at +{session.at - since:.1f} s" for session in find_unmatched(sessions, lines))
        return SessionLogCheck(len(sessions), tuple(missing), find_out_of_order(lines, since))

    return poll_until(
        compare,
        lambda result: not result.missing,
        what=f"every session in {balancer}'s log",
        within=WRITTEN_WITHIN,
        every=0.5,
    )


def parse_sessions(lines: Sequence[str], engine_clock: RemoteClock | None = None) -> tuple[LoggedSession, ...]:
    """Return the sessions that reached a broker, from a log in ``option tcplog`` format."""
    log_clock = engine_clock or RemoteClock()
    sessions = []
    for line in lines:
        match = SESSION.match(line)
        if match is None:
            continue
        with contextlib.suppress(ValueError):  # a date in another format
            date = datetime.strptime(match["accepted"], ACCEPT_DATE_FORMAT).replace(tzinfo=UTC)
            accepted = log_clock.from_utc(date)
            duration = int(match["lasted"]) / 1000
            sessions.append(LoggedSession(accepted, accepted + duration))
    return tuple(sessions)


def find_unmatched(sessions: Sequence[Connect], lines: Sequence[LoggedSession]) -> tuple[Connect, ...]:
    """Return the sessions that have no log line, after pairing as many sessions with lines as possible.

    Connection attempts overlap, so a line may fit several. It goes to the attempt that ends first, because the others
    may still fit a later line: given attempts at 0-9 s and 1-2 s, a line at 1.5 s goes to the second.
    """
    ordered = sorted(sessions, key=lambda session: session.at)
    unmatched = dict(enumerate(ordered))
    candidates: list[tuple[float, int]] = []  # a heap of (the latest time that matches, the session's index)
    next_index = 0
    for accepted in sorted(line.accepted for line in lines):
        # A session becomes a candidate when its connection attempt begins.
        while next_index < len(ordered) and ordered[next_index].at - SLACK <= accepted:
            session = ordered[next_index]
            heapq.heappush(candidates, (session.at + session.seconds + SLACK, next_index))
            next_index += 1

        # A candidate that is too old for this line is too old for all later ones.
        while candidates:
            latest_match, index = heapq.heappop(candidates)
            if accepted <= latest_match:
                del unmatched[index]
                break
    return tuple(unmatched.values())


def find_out_of_order(lines: Sequence[LoggedSession], since: float) -> tuple[str, ...]:
    """Describe the sessions that were logged after one that ended later.

    Sessions accepted before ``since`` are skipped: HAProxy's session time excludes an earlier freeze, so their end time
    is unknown.
    """
    problems = []
    latest_end = float("-inf")
    for line in lines:
        if line.accepted < since:
            continue
        if line.ended < latest_end - ORDER_TOLERANCE:
            problems.append(
                f"a session that ended at +{line.ended - since:.1f} s "
                f"is logged after one that ended at +{latest_end - since:.1f} s"
            )
        latest_end = max(latest_end, line.ended)
    return tuple(problems)


@dataclass(frozen=True)
class BalancerLogs:
    """What the balancers logged, and what happened according to the timeline. Dictionaries are keyed by balancer."""

    old_holder_notices: tuple[Notice, ...]
    new_holder_notices: tuple[Notice, ...]
    taken_at: float  # when the new holder was first seen with the VIP, in monotonic seconds
    transitions_seen: Transitions
    transitions_logged: Transitions
    sessions: dict[str, SessionLogCheck]


def read_logs(
    stage: Stage, history: History, holder: Balancer, successor: Balancer, undisturbed_until: float
) -> BalancerLogs:
    """Read the balancers' logs. HAProxy was killed on ``holder`` after the time ``undisturbed_until``."""
    address = f"{stage.vip.address}:{stage.services.front.port}"
    injection = find_last_injection(stage.events)
    killed_at = injection.ended
    events_before = tuple(event for event in stage.events if event.at < undisturbed_until)

    # The holder cannot log sessions that were open when it was killed. The successor serves those that began later.
    holder_sessions = sessions_ended_before(history, address, undisturbed_until)
    successor_sessions = [session for session in sessions_through(history, address) if session.at > killed_at]
    return BalancerLogs(
        old_holder_notices=read_notices(holder, stage.started),
        new_holder_notices=read_notices(successor, stage.started),
        taken_at=takeover_time(stage, successor, injection.at),
        transitions_seen={str(balancer): observed_transitions(balancer, events_before) for balancer in stage.balancers},
        transitions_logged={str(balancer): logged_transitions(balancer, stage.started) for balancer in stage.balancers},
        sessions={
            str(holder): check_session_log(holder, holder_sessions, stage.started),
            str(successor): check_session_log(successor, successor_sessions, stage.started),
        },
    )
