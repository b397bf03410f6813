"""Places the changes of the balancers' HAProxy. A proxy is compared with what it inherits, and whatever its name."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import get_member
from pytest_rmqha.formats.haproxy.binds import iter_paths, list_bind_addresses
from pytest_rmqha.formats.haproxy.inheritance import select_effective_lines
from pytest_rmqha.formats.haproxy.parser import (
    PROXIES,
    Section,
    find_amqp_sections,
    get_word,
    parse_duration,
    read_balancer_sections,
)
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.model.change_selection import Area
from pytest_rmqha.plan.impact.keepalived import read_commands
from pytest_rmqha.plan.impact.placing import Placement, list_changed_keys, mentions, place
from pytest_rmqha.rules.changes.connections.proxy import Proxy, get_route
from pytest_rmqha.rules.leads.settings import group_options


class Role(Enum):
    """What a section is for."""

    PROCESS = auto()
    """It is no proxy, such as ``global`` and ``resolvers``."""
    AMQP = auto()
    WATCHED = auto()
    """keepalived or a proxy for AMQP may depend on it."""
    WEB = auto()
    OTHER_TCP = auto()
    """It is in ``mode tcp``, or carries messages over WebSockets."""
    WEB_OF_BROKERS = auto()
    """Its servers are brokers, so the scenarios judge how soon it marks a failed one DOWN."""
    OTHER_TCP_OF_BROKERS = auto()


_LOGGING = r"log|log-format|log-tag|description|option (tcplog|httplog|dontlognull|dontlog-normal|log-health-checks)"
_SESSION_TIMERS = r"timeout (client|server|tunnel)|option (tcpka|clitcpka|srvtcpka)"
_REACTION = r"server.*|health check|(tcp|http)-check|timeout (connect|check)|balance|retries|option redispatch"
SETTINGS: Mapping[Role, Placement] = {
    Role.PROCESS: {
        r"global (log|log-tag|description|node)": [Area.MONITORING],
        r"global maxconn": [Area.CAPACITY],
        r"global ssl-default-bind-[\w-]+": [Area.PORTS],
        r"userlist .*": [Area.WEB_PORTS],
    },
    Role.AMQP: {
        _LOGGING: [Area.MONITORING],
        _SESSION_TIMERS: [Area.CLIENT_TIMEOUTS],
        r"maxconn|fullconn|server maxconn": [Area.CAPACITY],
        r"bind": [Area.PORTS, Area.CAPACITY],
        r"balance|retries|option redispatch|timeout (connect|check|queue)": [Area.BROKER_FAILOVER],
        r"health check|tcp-check|http-check": [Area.BROKER_FAILOVER],
        r"server (check|port|(fast|down)?inter|rise|fall|on-marked-down|weight|slowstart)": [Area.BROKER_FAILOVER],
    },
    Role.WATCHED: {
        _LOGGING: [Area.MONITORING],
        _SESSION_TIMERS: [Area.CLIENT_TIMEOUTS],
        r"maxconn": [Area.CAPACITY],
        _REACTION: [Area.BROKER_FAILOVER, Area.TRACKING],
    },
    Role.WEB: {r".*": [Area.WEB_PORTS]},
    Role.OTHER_TCP: {_LOGGING: [Area.MONITORING], r".*": [Area.PORTS]},
    Role.WEB_OF_BROKERS: {_REACTION: [Area.BROKER_FAILOVER], r".*": [Area.WEB_PORTS]},
    Role.OTHER_TCP_OF_BROKERS: {_LOGGING: [Area.MONITORING], _REACTION: [Area.BROKER_FAILOVER], r".*": [Area.PORTS]},
}
_CHECK_OPTION = re.compile(r"option \w+(chk|-check)")
"""Matches ``option httpchk`` and ``option tcp-check``, of which the last one counts."""
_BACKEND_RULES = ("default_backend", "use_backend")
_HAVE_DURATION = re.compile(r"timeout .*|server (fast|down)?inter")
_WITHOUT_FAULTS = (Area.MONITORING, Area.WEB_PORTS)

Values = list[tuple[str, ...]]
"""The arguments of each line that has a key, in their order."""


class _Setting(NamedTuple):
    role: Role
    section: str
    key: str


def compare_haproxy(old: Configuration, new: Configuration) -> set[Area]:
    """Return the areas of the changes on all balancers, which must be the same hosts before and after."""
    areas: set[Area] = set()
    edits = []
    for balancer in new.balancers:
        old_settings, new_settings = _read_both(old, new, balancer)
        edit = {}
        for setting in list_changed_keys(old_settings, new_settings):
            its_areas = place(setting.key, SETTINGS[setting.role], otherwise=Area.OTHER_HAPROXY)
            areas |= its_areas
            if not its_areas.issubset(_WITHOUT_FAULTS):
                edit[setting] = new_settings.get(setting)
        edits.append(edit)
    # The clients of most scenarios use only the balancer that holds the VIP.
    if any(edit != edits[0] for edit in edits):
        areas.add(Area.ONE_BALANCER)
    return areas


def _read_both(
    old: Configuration, new: Configuration, balancer: str
) -> tuple[dict[_Setting, Values], dict[_Setting, Values]]:
    old_roles = _assign_roles(old, balancer)
    new_roles = _assign_roles(new, balancer)
    former_names = _find_former_names(old_roles, new_roles, read_commands(new.members[balancer]))
    return _read_settings(old_roles, {}), _read_settings(new_roles, former_names)


def _assign_roles(files: Configuration, balancer: str) -> dict[Section, Role]:
    member = files.members[balancer]
    sections = read_balancer_sections(member, get_member(member).environment)
    amqp_sections = set(find_amqp_sections(sections, amqp_ports(files.brokers.values())))
    amqp_sections |= _list_connected(amqp_sections, sections)

    watchers = "\n".join([read_commands(member), *_list_references(amqp_sections)])
    watched = {section for section in sections if _is_named_in(watchers, section)}
    watched |= _list_connected(watched, sections)
    references = "\n".join(_list_references(watched))
    watched |= {section for section in sections if _is_named_in(references, section)}

    unrelated_servers = files.servers_elsewhere(balancer)
    messaging_names = _name_messaging_sections(Proxy(files, balancer))
    roles = {}
    for section in sections:
        servers = {name for server in section.servers for name in section.qualify_names(server)}
        is_web = section.is_http and section.name not in messaging_names
        if section.kind not in PROXIES:
            roles[section] = Role.PROCESS
        elif section in amqp_sections:
            roles[section] = Role.AMQP
        elif section in watched:
            roles[section] = Role.WATCHED
        elif servers - unrelated_servers:
            roles[section] = Role.WEB_OF_BROKERS if is_web else Role.OTHER_TCP_OF_BROKERS
        else:
            roles[section] = Role.WEB if is_web else Role.OTHER_TCP
    return roles


def _name_messaging_sections(proxy: Proxy) -> set[str]:
    """Return the sections that messages pass. Those of Web MQTT and Web STOMP speak HTTP, like a web page's."""
    names = set()
    for entrance in proxy.entrances:
        names |= {section.name for section in proxy.list_sections(get_route(entrance))}
    return names


def _list_connected(chosen: set[Section], sections: Sequence[Section]) -> set[Section]:
    """Return the sections of each way through HAProxy that passes one of the chosen ones."""
    connected: set[Section] = set()
    for frontend in sections:
        for path in iter_paths(frontend, sections) if frontend.is_frontend else ():
            if not chosen.isdisjoint(path):
                connected.update(path)
    return connected


def _list_references(sections: Iterable[Section]) -> Iterator[str]:
    """Yield the words by which these proxies may depend on another: a tracked server, a check's port, or a sample."""
    for section in sections:
        for server in section.servers:
            yield server.value_of("track")
            yield server.value_of("agent-port")
            if server.value_of("addr"):
                yield server.value_of("port")
        for directive in section.find_all():
            is_check_elsewhere = "connect" in directive.words and "addr" in directive.words
            yield from (word for word in directive.words if "(" in word or is_check_elsewhere)  # nbsrv(NAME)


def _is_named_in(text: str, section: Section) -> bool:
    ports_and_sockets = [re.split("[:@]", bound.address)[-1] for bound in list_bind_addresses(section)]
    if "80" in ports_and_sockets and "http://" in text:  # a URL need not name this port
        return True
    return section.kind in PROXIES and any(mentions(text, name) for name in (section.name, *ports_and_sockets))


def _find_former_names(old: Iterable[Section], new: Iterable[Section], commands: str) -> dict[str, str]:
    """Return the deployed name of each renamed proxy, unless a command may depend on one of its names."""
    old_names = {_identify(section): section.name for section in old if section.kind in PROXIES}
    new_names = {_identify(section): section.name for section in new if section.kind in PROXIES}
    removed_names = set(old_names.values()) - set(new_names.values())
    former_names = {}
    for identity, name in new_names.items():
        former_name = old_names.get(identity, "")
        if former_name in removed_names and not mentions(commands, former_name) and not mentions(commands, name):
            former_names[name] = former_name
    return former_names


def _identify(proxy: Section) -> tuple[str, ...]:
    binds = sorted(bound.address for bound in list_bind_addresses(proxy))
    return (proxy.kind, *binds, *sorted(server.address for server in proxy.servers))


def _read_settings(roles: Mapping[Section, Role], former_names: Mapping[str, str]) -> dict[_Setting, Values]:
    sections = list(roles)
    settings: dict[_Setting, Values] = {}
    for section, role in roles.items():
        if section.kind == "defaults":
            continue
        if role is Role.PROCESS:
            name = section.name
            lines = [(f"{section.kind} {line.words[0]}", line.words[1:]) for line in section.lines[1:] if line.words]
        else:
            name = f"{section.kind} {former_names.get(section.name, section.name)}"
            lines = [*_read_proxy(section, sections, former_names), *_read_servers(section)]
        for key, arguments in lines:
            settings.setdefault(_Setting(role, name, key), []).append(_normalise(key, arguments))

    all_lines: Values = []
    for section in sections:
        all_lines += [tuple(line.words) for line in section.lines if line.words]
    if any(words[0].startswith(".") for words in all_lines):  # under ".if", a line may be void
        settings[_Setting(Role.PROCESS, "", "conditional lines")] = all_lines
    return settings


def _read_proxy(
    proxy: Section, sections: Sequence[Section], former_names: Mapping[str, str]
) -> Iterator[tuple[str, Sequence[str]]]:
    """Yield the key and the arguments of each line that applies to the proxy, apart from its servers."""
    heading = proxy.lines[0].words
    if get_word(heading, 2) not in ("", "from"):  # the address of a former syntax
        yield "heading", heading[2:]
    for directive in select_effective_lines([proxy], sections):
        words = list(directive.words)
        switches = [words.pop(0)] if get_word(words, 0) in ("no", "default") else []
        if get_word(words, 0) in ("", "defaults", "server", "default-server", *PROXIES):
            continue
        if words[0] in _BACKEND_RULES:
            words = [former_names.get(word, word) for word in words]
        key_length = 2 if words[0] in ("option", "timeout") else 1
        key = " ".join(words[:key_length])
        if _CHECK_OPTION.fullmatch(key):
            yield "health check", [*switches, *words]
        else:
            yield key, [*switches, *words[key_length:]]


def _read_servers(proxy: Section) -> Iterator[tuple[str, Sequence[str]]]:
    """Yield each server, and each of its options with those of ``default-server``."""
    servers = proxy.servers
    balance = proxy.find_last("balance")
    prefers_earlier = any(server.is_backup for server in servers) or (balance and "first" in balance.words)
    if not prefers_earlier:
        servers.sort(key=lambda server: server.address)
    has_rules_on_names = proxy.find_last("use-server") or any(server.value_of("track") for server in servers)
    for server in servers:
        yield "server", [server.address, *server.names] if has_rules_on_names else [server.address]
        last_arguments = {name: arguments for name, *arguments in group_options(server.options)}
        for name, arguments in last_arguments.items():
            yield f"server {name}", [server.address, *arguments]
        switches = [word for word in server.options if word.startswith("no-") or word in ("enabled", "disabled")]
        if switches:  # of an option and its opposite, the last one counts
            yield "server switches", server.options


def _normalise(key: str, arguments: Sequence[str]) -> tuple[str, ...]:
    """Return the arguments with a duration in seconds, so that ``50000`` equals ``50s``."""
    if arguments and _HAVE_DURATION.fullmatch(key) and (seconds := parse_duration(arguments[-1])) is not None:
        return (*arguments[:-1], f"{seconds:.6f}")
    return tuple(arguments)
