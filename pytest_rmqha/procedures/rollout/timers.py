"""Works out how long the proxies of a stack take to react, which is how long a mixed state must be held."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from pytest_rmqha.config.haproxy.parser import parse_duration, read_balancer_sections
from pytest_rmqha.config.keepalived.election import MISSED_ADVERTISEMENTS
from pytest_rmqha.config.keepalived.parser import parse_statements, read
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source.config_file import ConfigFile, get_member

# The defaults of a server's health check (HAProxy manual, 5.2).
DEFAULT_FALL = 3
DEFAULT_RISE = 2
DEFAULT_INTER = 2.0


def time_health_checks(*configurations: Configuration) -> float:
    """Return the seconds after which every HAProxy has changed the state of a server."""
    times: list[float] = []
    for files in _list_balancers(configurations):
        times.extend(_time_servers(files))
    return max(times, default=0.0)


def time_vrrp(*configurations: Configuration) -> float:
    """Return the seconds after which keepalived has reacted to a failed check or to a silent peer."""
    return max(map(_time_keepalived, _list_balancers(configurations)), default=0.0)


def _list_balancers(configurations: Sequence[Configuration]) -> Iterator[Sequence[ConfigFile]]:
    """Yield the files of each balancer."""
    for configuration in configurations:
        yield from configuration.balancers.values()


def _time_servers(files: Sequence[ConfigFile]) -> Iterator[float]:
    """Yield, for each checked server, the seconds that HAProxy may take to mark it up or down."""
    for section in read_balancer_sections(files, get_member(files).environment):
        timeout = 0.0
        if directive := section.find_last("timeout", "check"):
            words = directive[1]
            timeout = parse_duration(words[-1]) or 0.0

        for server in section.servers:
            if server.is_checked:
                fall = _to_number(server.value_of("fall"), DEFAULT_FALL)
                rise = _to_number(server.value_of("rise"), DEFAULT_RISE)
                interval = parse_duration(server.value_of("inter")) or DEFAULT_INTER
                yield max(fall, rise) * interval + timeout


def _time_keepalived(files: Sequence[ConfigFile]) -> float:
    """Return an upper bound for a check and a takeover, from the largest value of each keyword in any block."""
    reading = read(files)
    if not reading.files:
        return 0.0

    largest: dict[str, float] = defaultdict(float)
    for statement in parse_statements(reading.lines):
        keyword, *values = statement.words
        if values:
            largest[keyword] = max(largest[keyword], _to_number(values[0], 0))

    # Both intervals default to one second.
    check_interval = largest["interval"] or 1
    advertisement_interval = largest["advert_int"] or 1
    check = check_interval * max(largest["fall"], largest["rise"], 1) + largest["timeout"]
    takeover = MISSED_ADVERTISEMENTS * advertisement_interval + largest["preempt_delay"]
    return check + takeover


def _to_number(word: str, default: float) -> float:
    return float(word) if word.replace(".", "", 1).isdecimal() else default
