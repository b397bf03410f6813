"""Decides what each unset variable of HAProxy keeps a run from judging.

A server can set a variable in many places, of which even ``rmqha collect`` reads only some. So one that a folder lacks
is a gap in the copy. A container's environment is known in full, and there it is the user's mistake.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import cached_property

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.site_settings import locate_line
from pytest_rmqha.deployment.facts.broker_routes import list_proxy_routes
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.binds import list_bind_lines, parse_port_range
from pytest_rmqha.formats.haproxy.dependencies import list_needed_sections
from pytest_rmqha.formats.haproxy.parser import Section, find_amqp_sections, get_word, read_balancer_sections
from pytest_rmqha.formats.haproxy.variables import UnsetVariable, list_unset_variables
from pytest_rmqha.formats.line_changes import LineChange
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK, amqp_ports
from pytest_rmqha.formats.route import PortRoute
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.topology import HAPROXY, BalancerSpec

_INFORMATIVE_KEYWORD = re.compile(r"log|log-.+|error-log-format|unique-id-.+|email-alert|description|node|pidfile")
"""Matches the first word of a line that changes only what HAProxy reports."""
_INFORMATIVE_STATS = ("realm", "refresh", "show-desc", "show-node", "socket", "timeout")
"""The second words of the ``stats`` lines that do not decide who can read the page."""

_WITH_OPTIONAL_ARGUMENT = ("stats", "log-send-hostname")
_SERVER_KEYWORDS = ("server", "server-template", "default-server", "option", "tcp-check", "http-check")


class _Reach(Enum):
    """What a line can change."""

    NOTHING = auto()
    PAGE = auto()  # where a statistics page is, and whether it needs a login
    ADDRESS = auto()  # where a frontend listens
    TRAFFIC = auto()  # how clients and servers are treated


@dataclass(frozen=True, kw_only=True)
class VariableGap:
    """An unset variable, and what depends on it."""

    variable: UnsetVariable
    balancer: str
    is_exported: bool = False
    """Whether an environment file would set it, but for the word ``export``."""
    ports: frozenset[int] = frozenset()
    """The ports that a promise would try, and that cannot be judged."""
    hides_page: bool = False
    """Whether one of them has a statistics page, or a port is unknown and so may have one."""
    servers: frozenset[str] = frozenset()
    """Each "backend/server" whose state in the copy means nothing."""
    stops_run: bool = False
    """Whether the test clients themselves would pass through it."""

    @property
    def affects_promises(self) -> bool:
        return self.stops_run or self.hides_page or bool(self.ports)

    @property
    def may_prevent_start(self) -> bool:
        """Return whether the server probably lacks it too, and HAProxy refuses the line without it."""
        only_shell_has_it = self.is_exported or self.variable.name == "HOSTNAME"
        is_optional = self.variable.words[0] in _WITH_OPTIONAL_ARGUMENT
        return only_shell_has_it and self.variable.empties_argument and not is_optional

    @property
    def is_informative(self) -> bool:
        """Return whether it changes only what HAProxy logs."""
        return bool(_INFORMATIVE_KEYWORD.fullmatch(self.variable.words[0]))

    @property
    def location(self) -> Location:
        name = self.variable.name
        why = f"the folder does not set the variable {name}"
        fix = f"Set {name} in etc/default/haproxy in each balancer's folder, to the value that it has on the server."
        if self.is_exported:
            why = f"systemd ignores the line 'export {name}=...' of HAProxy's environment file, so {name} is not set"
            fix = "Remove the word export, on the servers too."
        elif name == "HOSTNAME":
            why = "systemd does not set the variable HOSTNAME, and neither does the folder"
            fix = (
                "Add Environment=HOSTNAME=%H below [Service] in etc/systemd/system/haproxy.service.d/hostname.conf, "
                "in each balancer's folder and on its server."
            )
        return locate_line(self.variable.file, self.variable.line, why, fix=fix)


def list_server_variables(balancer: BalancerSpec, files: Sequence[ConfigFile]) -> list[UnsetVariable]:
    """Return the variables that the copy lacks, and that the balancer's server may have."""
    if balancer.server is None or balancer.program != HAPROXY:
        return []
    return list_unset_variables(files, dict(balancer.environment))


def omit_empty_arguments(balancer: BalancerSpec, files: Sequence[ConfigFile]) -> Iterator[LineChange]:
    """Leave out the lines that HAProxy would refuse, so that one of them does not keep all others from being tested.

    So is a server without its host: HAProxy would forward to the address that the client dialled, which is its own.
    """
    for variable in list_server_variables(balancer, files):
        is_heading = variable.line == variable.section.lines[0].number
        is_server_address = variable.words[0] == "server" and variable.is_in_address
        if (variable.empties_argument or is_server_address) and not is_heading:
            file, number = variable.file.find_part(variable.line)
            yield LineChange(file, number, (), f"the copy leaves out this line, because {variable.name} is not set")


def find_blamed_variable(place: str, balancer: BalancerSpec, files: Sequence[ConfigFile]) -> UnsetVariable | None:
    """Return the variable for want of which HAProxy may have refused ``FILE:LINE``, or ``FILE`` as a whole.

    That need not be the variable's own line: another may refer to one that the copy leaves out, such as an ACL.
    """
    variables = list_server_variables(balancer, files)
    for variable in variables:
        if variable.file.where(variable.line) == place:
            return variable
    for variable in variables:
        numbers = [0, *(line.number for line in variable.section.lines)]
        if _find_reach(variable) is not _Reach.NOTHING and place in map(variable.file.where, numbers):
            return variable
    return None


def map_hidden_settings(files: Configuration) -> dict[str, str]:
    """Return by ``FILE:LINE`` a variable that may hold a setting of that line's servers, or of their health checks."""
    names = {}
    for balancer in files.topology.balancers:
        own_files = files.members[balancer.service]
        for variable in list_server_variables(balancer, own_files):
            if not variable.empties_argument or variable.words[0] not in _SERVER_KEYWORDS:
                continue
            for section in read_balancer_sections(own_files, dict(balancer.environment)):
                if any(directive.number == variable.line for directive in section.find_all()):
                    names.update({variable.file.where(line.number): variable.name for line in section.lines})
    return names


@derived_once
def list_variable_gaps(files: Configuration) -> list[VariableGap]:
    """Return a gap for each use of an unset variable, including those on which no scenario depends."""
    gaps = []
    for balancer in files.topology.balancers:
        variables = list_server_variables(balancer, files.members[balancer.service])
        if variables:
            finder = _GapFinder(files, balancer)
            gaps += [finder.describe(variable) for variable in variables]
    return list(dict.fromkeys(gaps))


def describe_variable_gaps(gaps: Iterable[VariableGap]) -> list[str]:
    """Return a sentence for each variable and its effect, with the lines that use it."""
    positions_by_text: dict[str, list[str]] = {}
    for gap in gaps:
        text = f"{gap.location.why}{_describe_effect(gap)}"
        positions_by_text.setdefault(text, []).append(gap.variable.position)
    return [f"{format_list(list(dict.fromkeys(positions)))}: {text}" for text, positions in positions_by_text.items()]


def _describe_effect(gap: VariableGap) -> str:
    advice = gap.location.fix
    if gap.may_prevent_start:
        return f". HAProxy may not start without it, so no scenario can run. {advice}"
    if gap.stops_run:
        return f". The test clients depend on it, so no scenario can run. {advice}"
    if gap.affects_promises:
        ports = format_list([f"port {port}" for port in sorted(gap.ports)] or ["its port"])
        return f", so the scenarios that use {ports} are undecided, and the run is INCOMPLETE at best. {advice}"
    return ", on which no scenario depends."


def _find_reach(variable: UnsetVariable) -> _Reach:
    keyword = variable.words[0]
    if _INFORMATIVE_KEYWORD.fullmatch(keyword):
        return _Reach.NOTHING
    if keyword == "stats":
        setting = get_word(variable.words, 1)
        still_needs_login = setting == "auth" and not variable.empties_argument and not variable.is_condition
        return _Reach.NOTHING if still_needs_login or setting in _INFORMATIVE_STATS else _Reach.PAGE
    if keyword == "bind" and variable.is_in_address:
        return _Reach.ADDRESS
    return _Reach.TRAFFIC


class _GapFinder:
    """Relates the unset variables of one balancer to its ports and servers."""

    def __init__(self, files: Configuration, balancer: BalancerSpec) -> None:
        self._files = files
        self._balancer = balancer
        self._sections = read_balancer_sections(files.members[balancer.service], dict(balancer.environment))
        self._amqp_ports = amqp_ports(files.brokers.values())
        self._amqp_sections = find_amqp_sections(self._sections, self._amqp_ports)

    def describe(self, variable: UnsetVariable) -> VariableGap:
        reach = _find_reach(variable)
        section = self._sections_by_line[variable.section.lines[0].number]
        gap = self._make_gap(variable, [])
        if gap.may_prevent_start:
            return replace(gap, stops_run=True)
        if reach is _Reach.NOTHING:
            return gap
        if reach is _Reach.PAGE:
            pages = [other for other in self._sections if other.is_http and section in (other, *other.ancestors())]
            page_ports = self._list_page_ports([dependent for page in pages for dependent in self._dependents[page]])
            return replace(gap, ports=page_ports, hides_page=bool(page_ports))
        if reach is _Reach.ADDRESS:
            return self._describe_address(variable, section)

        return replace(
            self._make_gap(variable, self._dependents[section]),
            servers=self._name_dependent_servers(section),
            stops_run=section in self._client_sections,
        )

    @derived_once
    def _name_dependent_servers(self, section: Section) -> frozenset[str]:
        # A section of the test clients may also have a route to this one. Its own servers still count.
        backends = [dependent for dependent in self._dependents[section] if dependent not in self._client_sections]
        return frozenset(_name_servers(backends))

    def _describe_address(self, variable: UnsetVariable, frontend: Section) -> VariableGap:
        """Without a host, HAProxy listens on all addresses and still serves its clients. It does need a port."""
        gap = self._make_gap(variable, [frontend])
        if not variable.empties_argument:
            return gap
        ports = gap.ports
        management = self._files.services.management_at_vip
        if management and not self._list_frontends(management.port):  # that port is only assumed
            ports |= {management.port}
        return replace(gap, ports=ports, hides_page=True, stops_run=frontend in self._amqp_sections)

    def _make_gap(self, variable: UnsetVariable, frontends: Sequence[Section]) -> VariableGap:
        server = self._balancer.server
        page_ports = self._list_page_ports(frontends)
        bind_lines = {bind.line for bind in list_bind_lines(frontends)}
        broker_ports = {route.port for route in self._routes_to_brokers if route.line in bind_lines}
        return VariableGap(
            variable=variable,
            balancer=self._balancer.service,
            is_exported=server is not None and variable.name in server.exported_variables,
            ports=page_ports | broker_ports,
            hides_page=bool(page_ports),
        )

    @cached_property
    def _sections_by_line(self) -> dict[int, Section]:
        return {section.lines[0].number: section for section in self._sections if section.lines}

    @cached_property
    def _client_sections(self) -> list[Section]:
        """The sections on which the main port depends. That is the management API's, if HAProxy forwards no AMQP."""
        services = self._files.services
        main_endpoint = services.amqp_at_vip or services.management_at_vip
        sections = []
        for frontend in self._list_frontends(main_endpoint.port) if main_endpoint else ():
            sections += list_needed_sections(frontend, self._sections, preferred=self._amqp_sections)
        return sections

    def _list_frontends(self, port: int) -> list[Section]:
        frontends = []
        for bind in list_bind_lines(self._sections):
            ports = parse_port_range(bind.address)
            if ports and ports.includes(port):
                frontends.append(bind.section)
        return frontends

    @cached_property
    def _dependents(self) -> dict[Section, list[Section]]:
        dependents: dict[Section, list[Section]] = {section: [] for section in self._sections}
        for section, own_needs in self._needs.items():
            for needed in own_needs:
                dependents[needed].append(section)
        return dependents

    @cached_property
    def _needs(self) -> dict[Section, set[Section]]:
        return {section: set(list_needed_sections(section, self._sections)) for section in self._sections}

    def _list_page_ports(self, frontends: Sequence[Section]) -> frozenset[int]:
        """Return their ports at which other hosts can reach a statistics page."""
        ports = set()
        for bind in list_bind_lines(frontends):
            port_range = parse_port_range(bind.address)
            has_page = any(section.is_http and section.find_last("stats") for section in self._needs[bind.section])
            if has_page and port_range and not bind.address.startswith(LOOPBACK):
                ports.add(port_range.first)
        return frozenset(ports)

    @cached_property
    def _routes_to_brokers(self) -> list[PortRoute]:
        """The routes to a listener that a promise tries, which that of Prometheus is not."""
        routes = []
        for source in list_proxy_routes(self._files.topology, self._files.members):
            leads_to_amqp = any(server.port in self._amqp_ports for server in source.route.servers)
            if source.proxy == self._balancer and (source.kind or leads_to_amqp):
                routes.append(source.route)
        return routes


def _name_servers(sections: Iterable[Section]) -> Iterator[str]:
    for section in sections:
        for server in section.servers:
            yield from section.qualify_names(server)
