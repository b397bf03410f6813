"""Reads the timers of the health checks of HAProxy's servers."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from pytest_rmqha.config.haproxy.parser import (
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

    @property
    def cycle(self) -> float:
        """The longest time until a check that begins from now on has a result."""
        return max(self.interval, self.agent_interval) + self.timeout

    @property
    def slowest_detection(self) -> float:
        """The time until a server is DOWN that refuses connections from just after a check has passed."""
        return self.interval + (self.fall - 1) * self.fast_interval


def read_check_timers(sections: Iterable[Section]) -> dict[str, CheckTimers]:
    """Return the timers of each "backend/server" that has a health check, or that tracks another's."""
    timers = {}
    tracked_servers = {}
    for section in sections:
        stated_timeout = section.find_last("timeout", "check")
        timeout = parse_duration(get_word(stated_timeout.words, 2)) if stated_timeout else None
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
            )
            for name in section.qualify_names(server):
                timers[name] = server_timers
                if tracked := server.value_of("track"):
                    backend = name.partition("/")[0]
                    tracked_servers[name] = tracked if "/" in tracked else f"{backend}/{tracked}"
    return {name: timers.get(_follow_tracking(name, tracked_servers), own) for name, own in timers.items()}


def _follow_tracking(server: str, tracked_servers: Mapping[str, str]) -> str:
    """Return the server whose check decides the state of this one. HAProxy refuses a loop, but a plan may read one."""
    visited = set()
    while server in tracked_servers and server not in visited:
        visited.add(server)
        server = tracked_servers[server]
    return server
