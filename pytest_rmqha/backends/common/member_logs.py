"""Reads the members' logs for unexpected lines, lost peers and leader changes."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import datetime

from pytest_rmqha.checkers.logs import AllowedLog, find_known_bugs, find_unexpected_lines, format_log_lines
from pytest_rmqha.outside import ServiceControl
from pytest_rmqha.timeline import Timeline
from pytest_rmqha.topology import Topology

SECOND = len("2026-01-31T23:59:59")
LOGGED = re.compile(r"^(?P<at>\S+?)(?P<us>\.\d{1,6})?\d*Z ")
ELECTED = re.compile(
    r"queue '(?P<queue>[^']+)' in vhost '(?P<vhost>[^']+)': detected a new leader \{'?[^',]+'?,'?(?P<node>[^}']+)'?\} "
    r"in term (?P<term>\d+)"
)
PROMOTED = re.compile(
    r"queue '(?P<queue>[^']+)' in vhost '(?P<vhost>[^']+)': Promoting (?:mirror|slave) "
    r"<(?P<node>[^>]+?)(?:\.\d+){3}> to (?:leader|master)"
)
PEER_CHANGE = re.compile(
    r"^(?P<at>\S+?)(?P<us>\.\d{1,6})?\d*Z .*?\b(?:(?P<app>rabbit on )?node) '?(?P<peer>[\w.-]+@[\w.-]+)'? (?P<state>down|up)\b"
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
        """Return a message for each member that has logged unexpected lines."""
        roles = [(b, "broker") for b in self.topology.brokers] + [(b, "balancer") for b in self.topology.balancers]
        logs = self._read([member.service for member, _ in roles], since)
        self.audited.clear()
        self.audited[since] = {broker.service: logs[broker.service] for broker in self.topology.brokers}
        unexplained = {m.service: find_unexpected_lines(role, logs[m.service], allowed) for m, role in roles}
        return tuple(format_log_lines(service, lines) for service, lines in unexplained.items() if lines)

    def diagnosed(self, since: float, until: float | None = None) -> tuple[str, ...]:
        """Return a message for each broker whose log shows a known problem in that period."""
        logs = self._read([broker.service for broker in self.topology.brokers], since, until)
        known = {service: find_known_bugs(log) for service, log in logs.items()}
        return tuple(f"{service}: {'; '.join(found)}" for service, found in known.items() if found)

    def record_changes(self, since: float, vhost: str) -> None:
        """Add the peer changes, and the leader changes in ``vhost``, from the brokers' logs to the timeline."""
        leaders: list[LeaderChange] = []
        logs = self.audited.pop(since, None) or self._read([b.service for b in self.topology.brokers], since)
        for service, log in logs.items():
            for at, peer, state in peer_changes(log):
                self.timeline.add("peer", f"{service}/{peer}", state, self.engine.clock.from_utc(at), state=state)
            leaders += leader_changes(log)
        for change in deduplicate_changes(leaders, vhost):
            self.timeline.add("leader", change.queue, change.node, self.engine.clock.from_utc(change.at))

    def _read(self, services: Sequence[str], start: float, end: float | None = None) -> Mapping[str, str]:
        """Return the log of each service. They are read in parallel, since every experiment waits for them."""
        since, until = self.engine.clock.to_utc(start), None if end is None else self.engine.clock.to_utc(end)
        with ThreadPoolExecutor(max_workers=max(1, len(services))) as pool:
            logs = list(pool.map(lambda service: self.engine.logs(service, since=since, until=until), services))
        earlier = (between(self.earlier.get(service, ""), since, until) for service in services)
        return {service: old + new for service, old, new in zip(services, earlier, logs, strict=True)}


def between(log: str, since: datetime, until: datetime | None = None) -> str:
    """Return the lines of a timestamped log that fall in this period, to the second."""
    first, last = (moment.isoformat()[:SECOND] if moment else "9" for moment in (since, until))
    return "".join(line for line in log.splitlines(keepends=True) if first <= line[:SECOND] <= last)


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

    Source: ra_server_proc.erl and rabbit_mirror_queue_slave.erl, level info; 3.8 calls a mirror a slave.
    """
    for line in log.splitlines():
        found = (ELECTED.search(line) or PROMOTED.search(line)) if "queue '" in line else None
        moment = LOGGED.match(line)
        if found and moment:
            at = datetime.fromisoformat(f"{moment['at']}{moment['us'] or ''}+00:00")
            term = found.groupdict().get("term")
            yield LeaderChange(at, found["vhost"], found["queue"], found["node"], int(term) if term else None)


def deduplicate_changes(changes: Iterable[LeaderChange], vhost: str) -> list[LeaderChange]:
    """Return one vhost's changes in order, without duplicates from other brokers or late reports of old terms."""
    latest: dict[str, LeaderChange] = {}
    found = []
    for change in sorted(changes, key=lambda change: change.at):
        known = latest.get(change.queue)
        is_late = known is not None and (change.term or 0) < (known.term or 0)
        if change.vhost != vhost or is_late or (known and (known.node, known.term) == (change.node, change.term)):
            continue
        latest[change.queue] = change
        found.append(change)
    return found


def peer_changes(log: str) -> Iterator[tuple[datetime, str, str]]:
    """Yield (UTC time, peer, "down" or "up") for each peer change in a timestamped log.

    A peer is down when its connection or its application goes, and up when its application starts. Source:
    rabbit_node_monitor.erl, level info, unchanged since 3.8.
    """
    for line in log.splitlines():
        # Thousands of lines are about clients; trying the pattern on each would cost 0.2 s per experiment.
        found = PEER_CHANGE.match(line) if "node" in line and (" down" in line or " up" in line) else None
        if found and (found["state"] == "down" or found["app"]):
            at = datetime.fromisoformat(f"{found['at']}{found['us'] or ''}+00:00")
            yield at, found["peer"], found["state"]
