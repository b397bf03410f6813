"""Reads the members' logs for unexpected lines, lost peers, leader changes and the results of checks."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import datetime
from typing import NamedTuple

from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.checkers.audit.crashes import find_crash_reason
from pytest_rmqha.checkers.audit.logs import BrokerBugs, find_known_bugs, find_unexpected_lines, format_log_lines
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.protocols import ServiceControl
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.stack.readiness import SCRIPT_RESULT

WHOLE_SECONDS_LENGTH = len("2026-01-31T23:59:59")
AFTER_EVERY_TIME_STAMP = "9"  # time stamps are compared as text
# "2026-01-31T23:59:59.123456789Z "
TIME_STAMP = re.compile(
    r"^(?P<at>\S+?)"  # the date and time, in whole seconds
    r"(?P<us>\.\d{1,6})?\d*Z "  # the microseconds; further digits are dropped
)
# "queue 'orders' in vhost '/': detected a new leader {'%2F_orders',rabbit@rmq2} in term 3"
ELECTED = re.compile(
    r"queue '(?P<queue>[^']+)' in vhost '(?P<vhost>[^']+)': detected a new leader "
    r"\{'?[^',]+'?,"  # the queue's Raft name; Erlang quotes an atom only if it must
    r"'?(?P<node>[^}']+)'?\} "
    r"in term (?P<term>\d+)"
)
# "queue 'orders' in vhost '/': Promoting mirror <rabbit@rmq2.1.812.0> to leader"
PROMOTED = re.compile(
    r"queue '(?P<queue>[^']+)' in vhost '(?P<vhost>[^']+)': Promoting (?:mirror|slave) "
    r"<(?P<node>[^>]+?)(?:\.\d+){3}> to (?:leader|master)"
)
# "2026-01-31T23:59:59.123Z [info] rabbit on node rabbit@rmq2 down"
PEER_CHANGE = re.compile(
    rf"{TIME_STAMP.pattern}.*?"
    r"\b(?:(?P<app>rabbit on )?node) "  # "rabbit on node" is the application, and "node" alone the connection
    r"'?(?P<peer>[\w.-]+@[\w.-]+)'? "
    r"(?P<state>down|up)\b"
)


@dataclass(frozen=True)
class MemberLogs:
    """The logs of all members, read from the engine on demand. ``since`` and ``until`` are monotonic times."""

    topology: Topology
    engine: ServiceControl
    timeline: Timeline
    earlier: dict[str, str] = field(default_factory=dict, compare=False, repr=False)
    """The logs of replaced containers, by service."""
    audited: dict[float, Mapping[str, str]] = field(default_factory=dict, compare=False, repr=False)
    """The last audit's logs by ``since``, cached because the engine scans the entire log for each request."""

    def keep(self, service: str) -> None:
        """Save a service's log before its container is replaced, which discards it."""
        log = self.engine.logs(service, since=self.engine.clock.to_utc(0))
        self.earlier[service] = self.earlier.get(service, "") + log

    def unexplained(self, since: float, allowed: Sequence[AllowedLog]) -> tuple[str, ...]:
        """Return a message for each member that has logged unexpected lines, after the error of a broker that crashed.

        The logs are kept in ``audited``, for a following ``record_changes`` with the same ``since``.
        """
        brokers = [broker.service for broker in self.topology.brokers]
        balancers = [balancer.service for balancer in self.topology.balancers]
        logs = self._read(brokers + balancers, since)
        self.audited.clear()
        self.audited[since] = logs

        messages = []
        for service, log in logs.items():
            role = "balancer" if service in balancers else "broker"
            if lines := find_unexpected_lines(role, log, allowed):
                if reason := find_crash_reason(log):
                    messages.append(f"{service} crashed with “{reason}”")
                messages.append(format_log_lines(service, lines))
        return tuple(messages)

    def diagnosed(self, since: float, until: float | None = None) -> tuple[BrokerBugs, ...]:
        """Return the known bugs of each broker whose log shows any in that period."""
        logs = self._read([broker.service for broker in self.topology.brokers], since, until)
        known_bugs = {service: find_known_bugs(log) for service, log in logs.items()}
        return tuple(BrokerBugs(service, bugs) for service, bugs in known_bugs.items() if bugs)

    def record_changes(self, since: float, vhost: str) -> None:
        """Add the peer changes, the leader changes in ``vhost`` and the results of checks to the timeline."""
        balancers = [balancer.service for balancer in self.topology.balancers] if self.topology.vip else []
        brokers = [broker.service for broker in self.topology.brokers]
        leaders: list[LeaderChange] = []
        logs = self.audited.pop(since, None) or self._read(brokers + balancers, since)
        for service in balancers:
            self._record_checks(service, logs[service])
        for service in brokers:
            log = logs[service]
            for at, peer, state in peer_changes(log):
                self.timeline.add(
                    EventKind.PEER, f"{service}/{peer}", state, self.engine.clock.from_utc(at), state=state
                )
            leaders += leader_changes(log)
        for change in deduplicate_changes(leaders, vhost):
            self.timeline.add(EventKind.LEADER, change.queue, change.node, self.engine.clock.from_utc(change.at))

    def _record_checks(self, balancer: str, log: str) -> None:
        for line in log.splitlines():
            result = SCRIPT_RESULT.search(line)
            stamp = TIME_STAMP.match(line)
            if result and stamp:
                at = self.engine.clock.from_utc(_parse_time(stamp))
                text = line[result.start() :].strip()
                self.timeline.add(EventKind.CHECK, balancer, text, at, name=result[1], passed=result[2] == "succeeded")

    def _read(self, services: Sequence[str], start: float, end: float | None = None) -> Mapping[str, str]:
        """Return the log of each service. They are read in parallel, since every experiment waits for them."""
        since = self.engine.clock.to_utc(start)
        until = None if end is None else self.engine.clock.to_utc(end)
        with ThreadPoolExecutor(max_workers=max(1, len(services))) as pool:
            logs = list(pool.map(lambda service: self.engine.logs(service, since=since, until=until), services))

        whole_logs = {}
        for service, log in zip(services, logs, strict=True):
            whole_logs[service] = between(self.earlier.get(service, ""), since, until) + log
        return whole_logs


def between(log: str, since: datetime, until: datetime | None = None) -> str:
    """Return the lines of a timestamped log that fall in this period, to the second."""
    first = since.isoformat()[:WHOLE_SECONDS_LENGTH]
    lines = [line for line in log.splitlines(keepends=True) if line[:WHOLE_SECONDS_LENGTH] >= first]
    last = until.isoformat()[:WHOLE_SECONDS_LENGTH] if until else AFTER_EVERY_TIME_STAMP
    return "".join(line for line in lines if line[:WHOLE_SECONDS_LENGTH] <= last)


@dataclass(frozen=True)
class LeaderChange:
    """A new queue leader. ``at`` is in UTC; ``term`` is the Raft term, or None for a mirrored queue."""

    at: datetime
    vhost: str
    queue: str
    node: str
    term: int | None = None


def leader_changes(log: str) -> Iterator[LeaderChange]:
    """Yield the leader changes in a timestamped log. Each follower logs its leader, and again when it returns.

    During an election, it also logs the former leader as new. A broker that it cannot reach is therefore ignored.
    Source: ra_server_proc.erl and rabbit_mirror_queue_slave.erl, level info; 3.8 calls a mirror a slave.
    """
    unreachable: set[str] = set()
    for line in log.splitlines():
        _track_connections(line, unreachable)
        if "queue '" not in line:  # much faster than the patterns
            continue
        change = ELECTED.search(line) or PROMOTED.search(line)
        stamp = TIME_STAMP.match(line)
        if change and stamp and change["node"] not in unreachable:
            term = change.groupdict().get("term")
            yield LeaderChange(
                at=_parse_time(stamp),
                vhost=change["vhost"],
                queue=change["queue"],
                node=change["node"],
                term=int(term) if term else None,
            )


def _track_connections(line: str, unreachable: set[str]) -> None:
    """Update the peers to which the broker has no connection."""
    if "Starting RabbitMQ" in line:  # it does not log the connections that it makes early in its boot
        unreachable.clear()
    elif change := _match_peer_change(line):
        if change["state"] == "up":
            unreachable.discard(change["peer"])
        elif not change["app"]:
            unreachable.add(change["peer"])


def deduplicate_changes(changes: Iterable[LeaderChange], vhost: str) -> list[LeaderChange]:
    """Return one vhost's changes in order, without duplicates from other brokers or late reports of old terms."""
    latest: dict[str, LeaderChange] = {}
    distinct = []
    for change in sorted(changes, key=lambda change: change.at):
        if change.vhost == vhost and _is_new(change, latest.get(change.queue)):
            latest[change.queue] = change
            distinct.append(change)
    return distinct


def _is_new(change: LeaderChange, previous: LeaderChange | None) -> bool:
    if previous is None:
        return True
    is_late = (change.term or 0) < (previous.term or 0)
    is_repeated = change.node == previous.node and change.term == previous.term
    return not is_late and not is_repeated


class PeerChange(NamedTuple):
    """A broker's report that another is "down" or "up". ``at`` is in UTC."""

    at: datetime
    peer: str
    state: str


def peer_changes(log: str) -> Iterator[PeerChange]:
    """Yield the peer changes in a timestamped log.

    A peer is down when its connection or its application goes, and up when its application starts. Source:
    rabbit_node_monitor.erl, level info, unchanged since 3.8.
    """
    for line in log.splitlines():
        change = _match_peer_change(line)
        if change and (change["state"] == "down" or change["app"]):
            yield PeerChange(_parse_time(change), change["peer"], change["state"])


def _match_peer_change(line: str) -> re.Match[str] | None:
    # Thousands of lines are about clients; trying the pattern on each would cost 0.2 s per experiment.
    if "node" not in line or not (" down" in line or " up" in line):
        return None
    return PEER_CHANGE.match(line)


def _parse_time(stamp: re.Match[str]) -> datetime:
    fraction = stamp["us"] or ""
    return datetime.fromisoformat(f"{stamp['at']}{fraction}+00:00")
