"""Reads the defective values of a match, which a known failure records.

A rule whose values have an order measures them itself, so that a better one stays known. For any other rule, the value
is the line without its names, and every other value is new.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from pytest_rmqha.base.masking.known import clean, has_secret
from pytest_rmqha.deployment.files.opaque import mask_quote
from pytest_rmqha.formats.config_file import get_member
from pytest_rmqha.formats.haproxy.checks.timers import read_check_timers
from pytest_rmqha.formats.haproxy.parser import BackendServer, Section
from pytest_rmqha.formats.haproxy.timeouts import find_idle_timeouts
from pytest_rmqha.model.findings.known_failures import Extent
from pytest_rmqha.rules.engine.parts import find_ports
from pytest_rmqha.rules.engine.rule import MAIN_FILES, WHOLE_FILE, Match

_WORD = re.compile(r"[\w./-]+")
"""Matches a keyword, a name or a path, such as ``chk_haproxy`` or ``/etc/check.sh``."""
_NUMERIC_SETTING = re.compile(r'\W*([\w.-]+?)"?[\s:=]+[+-]?(\d+(?:\.\d+)?)\W*')
"""Matches a setting with a number, such as ``advert_int 5`` or ``"x-message-ttl": 1000``."""


def read_values(match: Match) -> list[Extent]:
    """Return at least one value. If the rule cannot measure any, the line stands for them."""
    measured = list(match.rule.values(match)) if match.rule.values else []
    return measured or [Extent(value=_quote(match))]


def _quote(match: Match) -> str:
    """Return the line without names or secrets, or "" if it only says where the defect is."""
    is_missing = match.number == WHOLE_FILE or match.text.endswith(" is not set")
    if is_missing or match.rule.program == "deployment" or match.text.startswith('"name"'):
        return ""
    if match.rule.hides_settings:  # a secret cannot be recognised in a broken line
        return ""
    if server := _find_server(match):  # other rules judge its options
        return f"server with port {server.address.rpartition(':')[2]}"

    text = " ".join(match.text.split())
    if match.rule.file == "rabbitmq.conf" and "=" in text:
        key, _, value = text.partition("=")
        text = f"{key.strip()} = {value.strip()}"
    keyword, _, arguments = text.partition(" ")
    if has_secret(text):
        return clean(keyword)
    names = set(_list_names(match))
    arguments = _WORD.sub(lambda word: "NAME" if word[0] in names else word[0], arguments)
    return mask_quote(f"{keyword} {arguments}".rstrip(" {"))


def _list_names(match: Match) -> Iterator[str]:
    """Yield the names that the user has chosen. One that is also a program's must stay in a command."""
    context = match.context
    names = [file.target for file in context.files]
    names += [get_member(files).host or "" for files in context.stack.members]
    if match.file == context.haproxy:
        names += [
            section.name for section in context.sections if section.lines and section.lines[0].number == match.number
        ]
    else:
        names += [statement.outer_name for statement in context.keepalived.statements]
    return (name for name in names if name not in MAIN_FILES)


def _find_server(match: Match) -> BackendServer | None:
    if match.file == match.context.haproxy:
        for section in match.context.sections:
            for server in section.servers:
                if server.line == match.number:
                    return server
    return None


def _list_sections(match: Match) -> set[Section]:
    return {section for port in find_ports(match) for section in port.sections}


def measure_too_low(match: Match) -> Iterator[Extent]:
    """Yield the number in the line, without its sign. A lower one is worse."""
    if setting := _NUMERIC_SETTING.fullmatch(match.text):
        yield Extent(value=setting[1].removeprefix("x-"), at_least=float(setting[2]))


def measure_too_high(match: Match) -> Iterator[Extent]:
    """Yield the number in the line. A higher one is worse."""
    if setting := _NUMERIC_SETTING.fullmatch(match.text):
        yield Extent(value=setting[1], at_most=float(setting[2]))


def measure_idle_timeout(match: Match) -> Iterator[Extent]:
    context = match.context
    if context.haproxy is None:
        return
    for timeout in find_idle_timeouts(context.haproxy, context.stack.amqp_ports, context.member.environment):
        if timeout.line == match.number:
            yield Extent(value=f"seconds of timeout {timeout.name}", at_least=round(timeout.seconds, 6))
            yield Extent(value="seconds of the heartbeat", at_most=context.stack.heartbeat)


def measure_haproxy_checks(match: Match) -> Iterator[Extent]:
    """Yield the longest time until a server is DOWN. Each check of a frozen broker also waits for its timeout."""
    servers = read_check_timers(_list_sections(match)).values()
    if servers:
        if_dead = max(timers.slowest_detection for timers in servers)
        if_frozen = max(timers.slowest_detection_if_frozen for timers in servers)
        yield Extent(value="seconds to notice a dead broker", at_most=round(if_dead, 3))
        yield Extent(value="seconds to notice a frozen broker", at_most=round(if_frozen, 3))


def count_servers_that_keep_sessions(match: Match) -> Iterator[Extent]:
    servers = [server for section in _list_sections(match) for server in section.servers]
    yield Extent(value="servers", at_most=sum(not server.value_of("on-marked-down") for server in servers))


def measure_keepalived_checks(match: Match) -> Iterator[Extent]:
    seconds = min(check.seconds for check in match.context.detection_times)
    yield Extent(value="seconds to notice a failed HAProxy", at_most=round(seconds, 3))
