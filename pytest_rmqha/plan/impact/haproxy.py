"""Places the differences of HAProxy by what their sections are for."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.effective.comparison import SettingDifference
from pytest_rmqha.deployment.effective.haproxy import get_scope
from pytest_rmqha.deployment.effective.keepalived import read_commands
from pytest_rmqha.deployment.effective.renames import NAME, mentions
from pytest_rmqha.deployment.effective.setting import Scope, Setting
from pytest_rmqha.formats.config_file import get_member
from pytest_rmqha.formats.haproxy.binds import iter_paths, list_bind_addresses
from pytest_rmqha.formats.haproxy.options import UNKNOWN_OPTION
from pytest_rmqha.formats.haproxy.parser import PROXIES, Section, find_amqp_sections, read_balancer_sections
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.model.change_selection import Area
from pytest_rmqha.model.setting_changes import DECLARED
from pytest_rmqha.plan.impact.placing import Placement, place
from pytest_rmqha.rules.changes.connections.proxy import Proxy, get_route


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
_HEALTH_CHECK = r"option \w+(chk|-check)|(tcp|http)-check"
_REACTION = rf"server.*|{_HEALTH_CHECK}|timeout (connect|check)|balance|retries|option redispatch"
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
        _HEALTH_CHECK: [Area.BROKER_FAILOVER],
        r"server (check|port|(fast|down)?inter|rise|fall|on-marked-down|weight|slowstart)": [Area.BROKER_FAILOVER],
    },
    Role.WATCHED: {
        _LOGGING: [Area.MONITORING],
        _SESSION_TIMERS: [Area.CLIENT_TIMEOUTS],
        r"maxconn": [Area.CAPACITY],
        f"server {UNKNOWN_OPTION}": [Area.OTHER_HAPROXY],
        _REACTION: [Area.BROKER_FAILOVER, Area.TRACKING],
    },
    Role.WEB: {r".*": [Area.WEB_PORTS]},
    Role.OTHER_TCP: {_LOGGING: [Area.MONITORING], r".*": [Area.PORTS]},
    Role.WEB_OF_BROKERS: {_REACTION: [Area.BROKER_FAILOVER], r".*": [Area.WEB_PORTS]},
    Role.OTHER_TCP_OF_BROKERS: {_LOGGING: [Area.MONITORING], _REACTION: [Area.BROKER_FAILOVER], r".*": [Area.PORTS]},
}
_WITHOUT_FAULTS = (Area.MONITORING, Area.WEB_PORTS)


def place_haproxy(differences: Sequence[SettingDifference], old: Configuration, new: Configuration) -> set[Area]:
    """Return the areas of the differences on all balancers, which must be the same hosts before and after."""
    areas: set[Area] = set()
    edits = []
    for balancer in dict.fromkeys([*new.balancers, *(difference.setting.member for difference in differences)]):
        roles: dict[Scope, set[Role]] = {}
        for files in (old, new):
            for section, role in _assign_roles(files, balancer).items():
                roles.setdefault(get_scope(section), set()).add(role)

        edit = set()
        for difference in differences:
            setting = difference.setting
            if setting.member == balancer:
                its_areas = _place_setting(setting, roles.get(setting.scope.outermost, {Role.PROCESS}))
                areas |= its_areas
                if not its_areas.issubset(_WITHOUT_FAULTS):
                    edit.add((setting.scope, setting.key, difference.new.value if difference.new else None))
        edits.append(edit)
    # The clients of most scenarios use only the balancer that holds the VIP.
    if any(edit != edits[0] for edit in edits):
        areas.add(Area.ONE_BALANCER)
    return areas


def _place_setting(setting: Setting, roles: Iterable[Role]) -> set[Area]:
    """Return the areas for what the section was for, and for what it is for now."""
    if setting.key in (NAME, DECLARED):  # a new section or server has further settings
        return set()
    areas: set[Area] = set()
    for role in roles:
        key = f"{setting.scope.kind} {setting.key}" if role is Role.PROCESS else setting.key
        areas |= place(key, SETTINGS[role], otherwise=Area.OTHER_HAPROXY)
    return areas


def _assign_roles(files: Configuration, balancer: str) -> dict[Section, Role]:
    member = get_member(files.members[balancer])
    sections = read_balancer_sections(member, member.environment)
    amqp_sections = set(find_amqp_sections(sections, amqp_ports(files.brokers.values())))
    amqp_sections |= _list_connected(amqp_sections, sections)

    watchers = "\n".join([read_commands(member), *_list_references(amqp_sections)])
    watched = {section for section in sections if _is_named_in(watchers, section)}
    watched |= _list_connected(watched, sections)
    followed: set[Section] = set()
    while pending := watched - followed:
        references = "\n".join([*_list_references(pending), *_list_ports_of_balancers(pending - amqp_sections, files)])
        followed |= pending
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


def _list_ports_of_balancers(sections: Iterable[Section], files: Configuration) -> Iterator[str]:
    """Yield the ports on which these proxies ask a balancer. The frontend that answers decides on the VIP too."""
    balancers = files.topology.balancers
    hosts = {name for balancer in balancers for name in (balancer.address, balancer.hostname, balancer.service)}
    for section in sections:
        for server in section.servers:
            host, _, port = server.address.rpartition(":")
            if host in hosts:
                yield server.value_of("port") or port


def _is_named_in(text: str, section: Section) -> bool:
    ports_and_sockets = [re.split("[:@]", bound.address)[-1] for bound in list_bind_addresses(section)]
    if "80" in ports_and_sockets and "http://" in text:  # a URL need not name this port
        return True
    return section.kind in PROXIES and any(mentions(text, name) for name in (section.name, *ports_and_sockets))
