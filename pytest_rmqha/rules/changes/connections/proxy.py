"""Follows the messaging ports of one proxy through its sections."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import get_member
from pytest_rmqha.formats.haproxy.binds import iter_paths
from pytest_rmqha.formats.haproxy.list_files import read_sections_with_lists
from pytest_rmqha.formats.haproxy.parser import Section
from pytest_rmqha.formats.route import PortRoute
from pytest_rmqha.rules.changes.connections.entrances import Entrance, list_proxy_entrances, map_listeners


@dataclass(frozen=True)
class Proxy:
    """A proxy of the deployed or of the changed files. Only an HAProxy has sections."""

    files: Configuration
    service: str

    @cached_property
    def entrances(self) -> list[Entrance]:
        return list_proxy_entrances(self.files, self.service, map_listeners(self.files))

    @cached_property
    def sections(self) -> list[Section]:
        member = get_member(self.files.balancers.get(self.service, ()))
        return read_sections_with_lists(member, member.environment)

    def list_successors(self, deployed: Entrance) -> list[Entrance]:
        """Return the entrances that take the clients of a deployed one."""
        on_port = [entrance for entrance in self.entrances if entrance.port == deployed.port]
        if on_address := [entrance for entrance in on_port if entrance.address == deployed.address]:
            return on_address
        return [entrance for entrance in on_port if None in (entrance.address, deployed.address)]

    def find_frontend(self, route: PortRoute) -> Section | None:
        return self.sections_by_line.get(route.line)

    def list_paths(self, route: PortRoute) -> list[tuple[Section, ...]]:
        """Return the ways to the route's servers. The same port may also lead to others, such as the management UI."""
        frontend = self.find_frontend(route)
        if frontend is None:
            return []
        paths = list(iter_paths(frontend, self.sections))
        if not route.servers:
            return paths
        backends = {self.sections_by_line[server.line] for server in route.servers}
        return [path for path in paths if path[-1] in backends]

    def list_sections(self, route: PortRoute) -> list[Section]:
        """Return each section on those ways once."""
        sections: list[Section] = []
        for path in self.list_paths(route):
            sections += path
        return list(dict.fromkeys(sections))

    @cached_property
    def sections_by_line(self) -> Mapping[int, Section]:
        return {line.number: section for section in self.sections for line in section.lines}


def get_route(entrance: Entrance) -> PortRoute:
    assert entrance.route is not None  # it is a proxy's
    return entrance.route
