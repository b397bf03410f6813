"""Works out how long the proxies of a stack take to react, which is how long a mixed state must be held."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from pytest_rmqha.config.haproxy.parser import parse_duration, read_sections
from pytest_rmqha.config.keepalived.parser import parse_statements, read
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source.config_file import ConfigFile, find_haproxy_config, get_member

MISSED_ADVERTISEMENTS = 4
"""A VRRP backup takes over after three advertisement intervals and a skew of less than one."""


def time_health_checks(*configurations: Configuration) -> float:
    """Return the seconds after which every HAProxy has changed the state of a server."""
    return max((time for files in _list_balancers(configurations) for time in _time_servers(files)), default=0.0)


def time_vrrp(*configurations: Configuration) -> float:
    """Return the seconds after which keepalived has reacted to a failed check or to a silent peer."""
    return max(map(_time_keepalived, _list_balancers(configurations)), default=0.0)


def _list_balancers(configurations: Sequence[Configuration]) -> list[Sequence[ConfigFile]]:
    return [files for configuration in configurations for files in configuration.balancers.values()]


def _time_servers(files: Sequence[ConfigFile]) -> Iterator[float]:
    """The defaults are those of the HAProxy manual, 5.2."""
    config = find_haproxy_config(files)
    for section in read_sections(config, get_member(files).environment) if config else ():
        stated = section.find_last("timeout", "check")
        timeout = (parse_duration(stated[1][-1]) if stated else None) or 0.0
        for server in (server for server in section.servers if server.is_checked):
            checks = max(_to_number(server.value_of("fall"), 3), _to_number(server.value_of("rise"), 2))
            yield checks * (parse_duration(server.value_of("inter")) or 2.0) + timeout


def _time_keepalived(files: Sequence[ConfigFile]) -> float:
    reading = read(files)
    longest: dict[str, float] = defaultdict(float)
    for keyword, *values in (statement.words for statement in parse_statements(reading.lines)):
        longest[keyword] = max(longest[keyword], _to_number(values[0], 0) if values else 0)
    check = (longest["interval"] or 1) * max(longest["fall"], longest["rise"], 1) + longest["timeout"]
    takeover = MISSED_ADVERTISEMENTS * (longest["advert_int"] or 1) + longest["preempt_delay"]
    return check + takeover if reading.files else 0.0


def _to_number(word: str, default: float) -> float:
    return float(word) if word.replace(".", "", 1).isdecimal() else default
