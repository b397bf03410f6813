"""Finds the health checks of the proxies that may see a broker's resource alarm.

Such a check can take every broker out of service when one of them has an alarm. Only a check that is known to be blind
to alarms is left out, because the scenario that raises one shows what the others do.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.copy.site_settings import locate_line
from pytest_rmqha.deployment.origin import Files
from pytest_rmqha.formats.config_file import ConfigFile, find_file_at, find_haproxy_config
from pytest_rmqha.formats.haproxy.checks.monitor_pages import find_compared_balancers
from pytest_rmqha.formats.haproxy.checks.timers import read_check_timers
from pytest_rmqha.formats.haproxy.parser import BackendServer, Section, find_amqp_sections, get_word, read_sections
from pytest_rmqha.formats.keepalived.parser import Statement
from pytest_rmqha.formats.keepalived.parser import read as read_keepalived
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.formats.shell.shell_syntax import list_pipelines
from pytest_rmqha.model.topology import HAPROXY, Topology

WHY = "if this check fails during an alarm on any broker, consumers lose the service too, and cannot clear the alarm"
FIX = "Use a check that does not depend on the cluster's alarms, such as the AMQP handshake."

ASSUMED_REACTION = 10.0
"""The seconds after which a check whose timing is not read is expected to have reacted."""

_AMQP_HEADER = "414d5150"
_PARAMETER_WRITE = re.compile(r"PUT \S*/api/global-parameters/")
"""Matches the request of the writing check. An alarm blocks only publishers, so it succeeds during one."""
_LOGIN_ONLY = re.compile(r"GET \S*/api/whoami\s")
"""Matches the request of the membership check, which only logs in."""
_SERVER_CHECKS = ("agent-check", "healthcheck")
_BLIND_PORTS = (5671, 5672, 15672)
"""A broker accepts connections on these ports during an alarm."""
_BACKEND_STATE = re.compile(
    r"(?<![\w.-])(?:nbsrv|connslots|be_conn_free|srv_is_up|srv_conn_free|srv_[iu]?weight)(?![\w.-])"
    r"(?:\((?P<backend>[^/)]*))?"
)
"""Matches ``nbsrv(health`` and ``srv_is_up(health``: the samples whose value depends on a backend's health checks."""
_LOCAL_COMMANDS = frozenset(
    {"killall", "kill", "pkill", "pgrep", "pidof", "ps", "systemctl", "service", "ss", "netstat"}
    | {"test", "[", "[[", "exit", "true", "false", "set", "sleep", "echo", "logger", "cat", "grep", "wc"}
)
"""These commands look only at their own host."""
_LOCAL_PAGE = re.compile(r"https?://(?:127\.0\.0\.1|localhost):\d+/[\w-]*")
"""Matches ``http://127.0.0.1:8405/alive``, but no path of the management API."""


class AlarmCheck(NamedTuple):
    """A health check that may see alarms, and the seconds that it needs to take a server out of service."""

    location: Location
    reacts_within: float = ASSUMED_REACTION


def find_alarm_checks(topology: Topology, members: Mapping[str, Files]) -> list[AlarmCheck]:
    """Return the checks that may see alarms, first those that mention them. ``members`` is keyed by service."""
    ports = amqp_ports(members[broker.service] for broker in topology.brokers)
    checks: list[AlarmCheck] = []
    for proxy in topology.balancers:
        files = members[proxy.service]
        haproxy = find_haproxy_config(files)
        if proxy.program == HAPROXY and haproxy:
            checks += _find_in_haproxy(haproxy, dict(proxy.environment), ports)
        elif proxy.program != "nginx":  # which has no active checks
            checks.append(AlarmCheck(Location(proxy.service, text="its health check is not read", why=WHY, fix=FIX)))
        checks += _find_in_keepalived(files)
    return sorted(dict.fromkeys(checks), key=lambda check: "alarm" not in check.location.text)


def _find_in_haproxy(
    haproxy: ConfigFile, environment: Mapping[str, str], ports: Collection[int]
) -> Iterator[AlarmCheck]:
    sections = read_sections(haproxy, environment)
    amqp_sections = find_amqp_sections(sections, ports)
    for section in amqp_sections:
        yield from _find_in_section(haproxy, section)

    for backend in _find_deciding_backends(sections, amqp_sections):
        yield from _find_in_section(haproxy, backend)
        for server in backend.servers:
            if _checks_own_address(server) and not _has_blind_port(server, ports):
                yield AlarmCheck(locate_line(haproxy, server.line, WHY, fix=FIX), _compute_reaction(backend))


def _find_deciding_backends(sections: Sequence[Section], amqp_sections: Sequence[Section]) -> list[Section]:
    """Return the backends that carry no AMQP, but whose health may decide whether AMQP clients are served.

    A rule counts in any section, because keepalived or an outer balancer may follow the page that it controls.
    """
    backends = [section for section in sections if section.is_backend]
    deciding_names: set[str] = set()
    for section in sections:
        deciding_names.update(_list_consulted_backends(section, backends))

    pending = [*amqp_sections, *(backend for backend in backends if backend.name in deciding_names)]
    while pending:  # a tracked server may itself track another
        new_names = _list_tracked_backends(pending.pop()) - deciding_names
        deciding_names |= new_names
        pending += [backend for backend in backends if backend.name in new_names]

    # The balancers only tell each other what the checks of their AMQP backends have found.
    passive = {*amqp_sections, *(find_compared_balancers(section, sections) for section in sections)}
    return [backend for backend in backends if backend.name in deciding_names and backend not in passive]


def _list_consulted_backends(section: Section, backends: Sequence[Section]) -> Iterator[str]:
    """Yield the backends whose state the section's rules read. A sample that names no known backend may read any."""
    names = [backend.name for backend in backends]
    for line in section.lines:
        for sample in _BACKEND_STATE.finditer(" ".join(line.words)):
            if sample["backend"] in names:
                yield sample["backend"]
            else:
                yield from names


def _list_tracked_backends(section: Section) -> set[str]:
    """Return the backends that the section's servers name in options such as ``track health/mq1``."""
    tracked_servers = [server.value_of("track") for server in section.servers]
    return {name.partition("/")[0] for name in tracked_servers if "/" in name}


def _checks_own_address(server: BackendServer) -> bool:
    return server.find_last("check", "no-check") == "check" and not server.value_of("port")


def _has_blind_port(server: BackendServer, broker_ports: Collection[int]) -> bool:
    _, _, port = server.address.rpartition(":")
    return port.isdecimal() and int(port) in (*_BLIND_PORTS, *broker_ports)


def _find_in_section(haproxy: ConfigFile, section: Section) -> Iterator[AlarmCheck]:
    if not section.servers:
        return
    lines = [directive.number for directive in section.find_all("http-check", "send")]
    for name in ("httpchk", "external-check"):
        lines += [directive.number for directive in section.find_all("option", name)]
    for directive in section.find_all("tcp-check"):
        is_request = get_word(directive.words, 1).startswith("send")
        content = get_word(directive.words, 2)
        is_blind = content.lower().startswith(_AMQP_HEADER) or content.startswith("AMQP")
        if is_request and not (is_blind or _PARAMETER_WRITE.match(content) or _LOGIN_ONLY.match(content)):
            lines.append(directive.number)
    for server in section.servers:
        # Another port may belong to an agent that closes it during an alarm.
        checks_other_port = server.value_of("port") not in ("", *map(str, _BLIND_PORTS))
        checks_other_program = server.value_of("addr") or checks_other_port
        if checks_other_program or server.find_last(*_SERVER_CHECKS):
            lines.append(server.line)

    for line in lines:
        yield AlarmCheck(locate_line(haproxy, line, WHY, fix=FIX), _compute_reaction(section))


def _compute_reaction(section: Section) -> float:
    """Return the seconds after which the slowest of the section's checks has failed often enough."""
    servers = read_check_timers([section]).values()
    times = [max(timers.slowest_detection, timers.agent_interval) for timers in servers]
    return max(times, default=ASSUMED_REACTION)


def _find_in_keepalived(files: Files) -> Iterator[AlarmCheck]:
    statements = read_keepalived(files).statements
    for statement in statements:
        if get_word(statement.words, 0) not in ("script", "misc_path"):
            continue
        script = find_file_at(files, statement.command.partition(" ")[0])
        text = script.text if script else statement.command
        if not _is_local(text):
            location = locate_line(statement.line.file, statement.line.number, WHY, fix=FIX)
            yield AlarmCheck(location, _compute_script_reaction(statement, statements))


def _compute_script_reaction(script: Statement, statements: Sequence[Statement]) -> float:
    """Return the seconds after which a ``vrrp_script`` has failed often enough, and at least ``ASSUMED_REACTION``."""
    numbers = {"interval": 1.0, "fall": 1.0}  # keepalived's defaults
    for statement in statements:
        if statement.block == script.block and statement.argument.replace(".", "", 1).isdecimal():
            numbers[statement.keyword] = float(statement.argument)
    return max(numbers["interval"] * numbers["fall"], ASSUMED_REACTION)


def _is_local(script: str) -> bool:
    """Return whether every command of a shell script is known to look only at its own host's proxy."""
    for command in itertools.chain.from_iterable(list_pipelines(script)):
        if any(redirection.target.startswith("/dev/tcp/") for redirection in command.redirections):
            return False
        words = command.words
        if not words or words[0].startswith("-"):  # the second test in [[ -f a && -f b ]]
            continue
        program = PurePosixPath(words[0]).name
        reads_local_page = program in ("curl", "wget") and any(_LOCAL_PAGE.fullmatch(word) for word in words)
        if program not in _LOCAL_COMMANDS and not reads_local_page:
            return False
    return True
