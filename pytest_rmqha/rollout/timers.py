"""Works out how long the proxies of a stack take to react, which is how long a mixed state must be held."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import ConfigFile, get_member
from pytest_rmqha.formats.haproxy.check_timers import read_check_timers
from pytest_rmqha.formats.haproxy.parser import read_balancer_sections
from pytest_rmqha.formats.keepalived.election import compute_takeover_time, read_preemption_delay
from pytest_rmqha.formats.keepalived.parser import read
from pytest_rmqha.formats.keepalived.rise_time import NUMBER
from pytest_rmqha.formats.keepalived.vrrp import read_vrrp


def time_health_checks(*configurations: Configuration) -> float:
    """Return the seconds after which every HAProxy has changed the state of a server."""
    times: list[float] = []
    for files in _list_balancers(configurations):
        sections = read_balancer_sections(files, get_member(files).environment)
        for timers in read_check_timers(sections).values():
            further_checks = max(timers.fall, timers.rise) - 1
            times.append(timers.check_cycle + further_checks * timers.interval * (1 + timers.spread))
    return max(times, default=0.0)


def time_vrrp(*configurations: Configuration) -> float:
    """Return the seconds after which keepalived has reacted to a failed check or to a silent peer."""
    return max(map(_time_keepalived, _list_balancers(configurations)), default=0.0)


def _list_balancers(configurations: Sequence[Configuration]) -> Iterator[Sequence[ConfigFile]]:
    """Yield the files of each balancer."""
    for configuration in configurations:
        yield from configuration.balancers.values()


def _time_keepalived(files: Sequence[ConfigFile]) -> float:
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
    takeovers = [compute_takeover_time(instance) + read_preemption_delay(instance) for instance in vrrp.instances]
    return check + max(takeovers, default=0.0)
