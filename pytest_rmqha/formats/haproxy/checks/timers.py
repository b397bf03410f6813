"""Reads the timers of the health checks of HAProxy's servers."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from pytest_rmqha.formats.haproxy.parser import (
    DEFAULT_FALL,
    DEFAULT_INTER,
    DEFAULT_RISE,
    Section,
    get_word,
    parse_duration,
)


@dataclass(frozen=True, kw_only=True)
class CheckTimers:
    """The timers of one server's health check, in seconds (HAProxy manual, 5.2)."""

    interval: float
    fast_interval: float  # applies after the first failure
    agent_interval: float  # 0 without an agent
    timeout: float
    fall: int
    rise: int
    connect_timeout: float = 0.0  # precedes ``timeout``; 0 if that covers the whole check
    spread: float = 0.0  # the share by which ``spread-checks`` can lengthen an interval

    @property
    def check_cycle(self) -> float:
        """The longest time until a health check that begins from now on has a result."""
        return self.interval * (1 + self.spread) + self.connect_timeout + self.timeout

    @property
    def cycle(self) -> float:
        """The same, also for an agent check."""
        return max(self.check_cycle, self.agent_interval * (1 + self.spread) + self.timeout)

    @property
    def slowest_detection(self) -> float:
        """The time until a server is DOWN that refuses connections from just after a check has passed."""
        return self.interval + (self.fall - 1) * self.fast_interval

    @property
    def slowest_detection_if_frozen(self) -> float:
        """The same for a server that stops answering, so that each check lasts until its timeout."""
        return self.slowest_detection + self.fall * self.timeout


def read_check_timers(sections: Iterable[Section]) -> dict[str, CheckTimers]:
    """Return the timers of each "backend/server" that has a health check, or that tracks another's."""
    timers = {}
    tracked_servers = {}
    sections = list(sections)
    spread = _read_spread(sections)
    for section in sections:
        timeout = _read_timeout(section, "check")
        for server in section.servers:
            if not server.is_checked:
                continue
            interval = parse_duration(server.value_of("inter")) or DEFAULT_INTER
            agent_interval = parse_duration(server.value_of("agent-inter")) or DEFAULT_INTER
            fall = server.value_of("fall")
            rise = server.value_of("rise")
            server_timers = CheckTimers(
                interval=interval,
                fast_interval=parse_duration(server.value_of("fastinter")) or interval,
                agent_interval=agent_interval if server.find_last("agent-check") else 0.0,
                timeout=timeout or interval,
                fall=int(fall) if fall.isdecimal() else DEFAULT_FALL,
                rise=int(rise) if rise.isdecimal() else DEFAULT_RISE,
                connect_timeout=min(_read_timeout(section, "connect") or interval, interval) if timeout else 0.0,
                spread=spread,
            )
            for name in section.qualify_names(server):
                timers[name] = server_timers
                if tracked := server.value_of("track"):
                    backend = name.partition("/")[0]
                    tracked_servers[name] = tracked if "/" in tracked else f"{backend}/{tracked}"
    return {name: timers.get(_follow_tracking(name, tracked_servers), own) for name, own in timers.items()}


def _read_timeout(section: Section, name: str) -> float | None:
    directive = section.find_last("timeout", name)
    return parse_duration(get_word(directive.words, 2)) if directive else None


def _read_spread(sections: Iterable[Section]) -> float:
    for section in sections:
        directive = section.find_last("spread-checks") if section.kind == "global" else None
        if directive and get_word(directive.words, 1).isdecimal():
            return int(directive.words[1]) / 100
    return 0.0


def _follow_tracking(server: str, tracked_servers: Mapping[str, str]) -> str:
    """Return the server whose check decides the state of this one. HAProxy refuses a loop, but a plan may read one."""
    visited = set()
    while server in tracked_servers and server not in visited:
        visited.add(server)
        server = tracked_servers[server]
    return server
