"""What the members' own logs say of a scenario: lines that nothing explains, lost peers, new leaders."""

from __future__ import annotations

import re
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import UTC, datetime

from pytest_rmqha import clock
from pytest_rmqha.adapters.engine import Engine
from pytest_rmqha.checkers.logs import AllowedLog, diagnoses, told, unexpected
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
LINE = re.compile(
    r"^(?P<at>\S+?)(?P<us>\.\d{1,6})?\d*Z .*?\b(?:(?P<app>rabbit on )?node) '?(?P<peer>[\w.-]+@[\w.-]+)'? (?P<state>down|up)\b"
)


@dataclass(frozen=True)
class MemberLogs:
    """Read from the engine when asked; ``since`` is in monotonic seconds."""

    topology: Topology
    engine: Engine
    timeline: Timeline
    earlier: dict[str, str] = field(default_factory=dict, compare=False, repr=False)
    """service -> what containers said whose place another one has taken."""
    audited: dict[float, Mapping[str, str]] = field(default_factory=dict, compare=False, repr=False)
    """since -> what the last audit read, for ``put_changes``: the engine goes through a whole log for each question."""

    def keep(self, service: str) -> None:
        """Before its container is replaced: the engine forgets the log with it."""
        self.earlier[service] = self.earlier.get(service, "") + self.engine.logs(service, since=clock.utc(0))

    def unexplained(self, since: float, allowed: Sequence[AllowedLog]) -> tuple[str, ...]:
        """A sentence for each member whose log since then has lines that nothing explains.

        The moment is told by the wall clock as it is now: it may have been set since the run began.
        """
        began = datetime.fromtimestamp(time.time() - (clock.now() - since), tz=UTC)
        roles = [(b, "broker") for b in self.topology.brokers] + [(b, "balancer") for b in self.topology.balancers]
        logs = self._read([member.service for member, _ in roles], began)
        self.audited.clear()
        self.audited[since] = {broker.service: logs[broker.service] for broker in self.topology.brokers}
        unexplained = {m.service: unexpected(role, logs[m.service], allowed) for m, role in roles}
        return tuple(told(service, lines) for service, lines in unexplained.items() if lines)

    def diagnosed(self, since: float, until: float | None = None) -> tuple[str, ...]:
        """A sentence for each broker whose log of that time tells of a trouble that the field knows."""
        end = clock.utc(until) if until is not None else None
        logs = self._read([broker.service for broker in self.topology.brokers], clock.utc(since), end)
        known = {service: diagnoses(log) for service, log in logs.items()}
        return tuple(f"{service}: {'; '.join(found)}" for service, found in known.items() if found)

    def put_changes(self, since: float, vhost: str) -> None:
        """On the timeline: what the brokers' logs say since then of their peers and of leaders in a vhost."""
        leaders: list[LeaderChange] = []
        logs = self.audited.pop(since, None) or self._read([b.service for b in self.topology.brokers], clock.utc(since))
        for service, log in logs.items():
            for at, peer, state in peer_changes(log):
                self.timeline.add("peer", f"{service}/{peer}", state, _monotonic(at), state=state)
            leaders += leader_changes(log)
        for change in in_order(leaders, vhost):
            self.timeline.add("leader", change.queue, change.node, _monotonic(change.at))

    def _read(self, services: Sequence[str], since: datetime, until: datetime | None = None) -> Mapping[str, str]:
        """Service -> its log, all at once: a play's end waits for them."""
        with ThreadPoolExecutor(max_workers=max(1, len(services))) as pool:
            now = dict(
                zip(services, pool.map(lambda s: self.engine.logs(s, since=since, until=until), services), strict=True)
            )
        return {service: between(self.earlier.get(service, ""), since, until) + log for service, log in now.items()}


def between(log: str, since: datetime, until: datetime | None = None) -> str:
    """The lines of that time, to the second; ``log`` with the engine's time in front of each line."""
    first, last = (moment.isoformat()[:SECOND] if moment else "9" for moment in (since, until))
    return "".join(line for line in log.splitlines(keepends=True) if first <= line[:SECOND] <= last)


def _monotonic(at: datetime) -> float:
    return (at - clock.utc(0)).total_seconds()


@dataclass(frozen=True)
class LeaderChange:
    """``at``: UTC. ``term``: Raft's, None for a mirror."""

    at: datetime
    vhost: str
    queue: str
    node: str
    term: int | None = None


def leader_changes(log: str) -> Iterator[LeaderChange]:
    """Of each line; ``log`` with the engine's time in front of each line.

    Every follower says who its leader is, and says it again when it returns. Source: ra_server_proc.erl and
    rabbit_mirror_queue_slave.erl, level info; 3.8 calls a mirror a slave.
    """
    for line in log.splitlines():
        found = (ELECTED.search(line) or PROMOTED.search(line)) if "queue '" in line else None
        moment = LOGGED.match(line)
        if found and moment:
            at = datetime.fromisoformat(f"{moment['at']}{moment['us'] or ''}+00:00")
            term = found.groupdict().get("term")
            yield LeaderChange(at, found["vhost"], found["queue"], found["node"], int(term) if term else None)


def in_order(changes: Iterable[LeaderChange], vhost: str) -> list[LeaderChange]:
    """Those of one vhost, each once: several brokers tell the same, and an old term is told late."""
    told: dict[str, LeaderChange] = {}
    found = []
    for change in sorted(changes, key=lambda change: change.at):
        known = told.get(change.queue)
        is_late = known is not None and (change.term or 0) < (known.term or 0)
        if change.vhost != vhost or is_late or (known and (known.node, known.term) == (change.node, change.term)):
            continue
        told[change.queue] = change
        found.append(change)
    return found


def peer_changes(log: str) -> Iterator[tuple[datetime, str, str]]:
    """(UTC time, peer, ``down`` or ``up``) of each line; ``log`` with the engine's time in front of each line.

    Down is whatever comes first, the lost link or the stopped application; up is the application. Source:
    rabbit_node_monitor.erl, level info, the same text from 3.8 on.
    """
    for line in log.splitlines():
        # Thousands of lines are about clients; to let the pattern try each costs a play 0.2 s.
        found = LINE.match(line) if "node" in line and (" down" in line or " up" in line) else None
        if found and (found["state"] == "down" or found["app"]):
            at = datetime.fromisoformat(f"{found['at']}{found['us'] or ''}+00:00")
            yield at, found["peer"], found["state"]
