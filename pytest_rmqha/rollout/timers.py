"""Works out how long the proxies of a stack take to react, which is how long a mixed state must be held."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import ConfigFile, get_member
from pytest_rmqha.formats.haproxy.checks.timers import CheckTimers, read_check_timers
from pytest_rmqha.formats.haproxy.parser import read_balancer_sections
from pytest_rmqha.formats.keepalived.election import compute_takeover_time, read_preemption_delay
from pytest_rmqha.formats.keepalived.parser import read
from pytest_rmqha.formats.keepalived.rise_time import NUMBER
from pytest_rmqha.formats.keepalived.vrrp import read_vrrp
from pytest_rmqha.rollout.reach import find_reach
from pytest_rmqha.rollout.steps import RolloutStep

# The seconds for which the mixed state after a step is held, so that its timers can fire.
MIN_HOLD = 3.0
MAX_HOLD = 120.0


@dataclass(frozen=True, kw_only=True)
class StepTimers:
    """The seconds of the timers that govern what one step changes. Each is 0 if it governs none of that."""

    next_check: float
    """After this, each health check has a new result."""
    server_state: float
    """After this, a health check that keeps failing has taken its server out of service."""
    keepalived: float
    """After this, keepalived has reacted."""


def time_step(step: RolloutStep, old: Configuration, new: Configuration) -> StepTimers:
    """Return the timers of a step between the two releases. Those of both can be in effect."""
    reach = find_reach(step, old, new)
    checks = [timers for backend, timers in _list_checks((old, new)) if backend in reach.backends]
    return StepTimers(
        next_check=max((timers.check_cycle for timers in checks), default=0.0),
        server_state=max(map(_time_state_change, checks), default=0.0),
        keepalived=time_vrrp(old, new, with_preemption=reach.has_election) if reach.has_tracked_checks else 0.0,
    )


def time_health_checks(*configurations: Configuration) -> float:
    """Return the seconds after which every HAProxy has changed the state of a server."""
    return max((_time_state_change(timers) for _backend, timers in _list_checks(configurations)), default=0.0)


def time_vrrp(*configurations: Configuration, with_preemption: bool = True) -> float:
    """Return the seconds after which keepalived has reacted to a failed check or to a silent peer."""
    times = [_time_keepalived(files, with_preemption=with_preemption) for files in _list_balancers(configurations)]
    return max(times, default=0.0)


def _list_checks(configurations: Sequence[Configuration]) -> Iterator[tuple[str, CheckTimers]]:
    """Yield the backend and the timers of each health check."""
    for files in _list_balancers(configurations):
        sections = read_balancer_sections(files, get_member(files).environment)
        for server, timers in read_check_timers(sections).items():
            yield server.partition("/")[0], timers


def _time_state_change(timers: CheckTimers) -> float:
    further_checks = max(timers.fall, timers.rise) - 1
    return timers.check_cycle + further_checks * timers.interval * (1 + timers.spread)


def _list_balancers(configurations: Sequence[Configuration]) -> Iterator[Sequence[ConfigFile]]:
    """Yield the files of each balancer."""
    for configuration in configurations:
        yield from configuration.balancers.values()


def _time_keepalived(files: Sequence[ConfigFile], *, with_preemption: bool) -> float:
    """Return an upper bound for a check and a takeover. The check has the largest value of each keyword."""
    vrrp = read_vrrp(files)
    if vrrp is None:
        return 0.0

    largest: dict[str, float] = defaultdict(float)
    for statement in read(files).statements:
        if NUMBER.fullmatch(statement.argument):
            largest[statement.keyword] = max(largest[statement.keyword], float(statement.argument))

    check_interval = largest["interval"] or 1
    check = check_interval * max(largest["fall"], largest["rise"], 1) + largest["timeout"]
    takeovers = []
    for instance in vrrp.instances:
        delay = read_preemption_delay(instance) if with_preemption else 0.0
        takeovers.append(compute_takeover_time(instance) + delay)
    return check + max(takeovers, default=0.0)
