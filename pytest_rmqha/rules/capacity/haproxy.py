"""Reads the ``maxconn`` settings that a client passes in one HAProxy. Each rule was tried on HAProxy 2.6."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.binds import (
    Listener,
    find_inner_listener,
    name_serving_backends,
)
from pytest_rmqha.formats.haproxy.conditions import ClientTraits
from pytest_rmqha.formats.haproxy.parser import (
    BackendServer,
    Directive,
    Section,
    Sections,
    find_option_value,
    index_sections,
    iter_condition_depths,
    select_backends,
)
from pytest_rmqha.model.topology import BrokerSpec
from pytest_rmqha.rules.capacity.limits import UNLIMITED, Chain, Choice, Limit, LimitLine, Pool

_LEADING_NUMBER = re.compile(r"\d+")
"""Matches the 2 in ``2k``. HAProxy ignores the rest."""
NOT_A_NUMBER = "its value is not known"
CONDITIONAL = "it is in a conditional block"
DYNAMIC = "with minconn, the limit varies with the load"


@dataclass(frozen=True, kw_only=True)
class _Slot:
    """One server of a backend. A ``server-template`` has several."""

    server: BackendServer
    broker: str  # its service, or the server's address if no broker is known to have that


@dataclass(frozen=True, kw_only=True)
class HaproxyLimits:
    """The limits of one HAProxy. ``broker_limits`` has those of the brokers behind it, by service."""

    file: ConfigFile
    sections: Sequence[Section]
    amqp_sections: Sequence[Section]
    brokers: Sequence[BrokerSpec]
    broker_limits: Mapping[str, Limit]

    def read(self, listener: Listener, down: str) -> Limit:
        """Return the limit for the clients of a listener while the broker ``down`` is down."""
        path = self._read_path(listener, down, visited=())
        passes = self._count_passes(listener, visited=())
        return Chain((path, self._read_global(passes)))

    def _read_global(self, passes: int) -> Limit:
        """Return the limit of the process. A client counts once for each listener of a chain that it passes."""
        for section in index_sections(self.sections).select_kind("global"):
            for directive in section.find_all("maxconn"):
                limit = self._read_value(directive, "maxconn")
                if isinstance(limit, LimitLine):  # HAProxy ignores any further one
                    return replace(limit, uses_per_client=passes)
        return UNLIMITED

    def _count_passes(self, listener: Listener, visited: tuple[Section, ...]) -> int:
        """Return the fewest listeners that a client passes, from this one on."""
        visited = (*visited, listener.section)
        further_passes = []
        for backend in self._list_backends(listener):
            for server in backend.servers:
                inner = find_inner_listener(server.address, self.sections, visited)
                further_passes.append(self._count_passes(inner, visited) if inner else 0)
        return 1 + min(further_passes, default=0)

    def _read_path(self, listener: Listener, down: str, visited: tuple[Section, ...]) -> Limit:
        frontend = listener.section
        visited = (*visited, frontend)
        bind = next(Directive(line.number, line.words) for line in frontend.lines if line.number == listener.line)
        backends = [self._read_backend(backend, down, visited) for backend in self._list_backends(listener)]

        own_limit = self._read_value(frontend.find_last("maxconn"), "maxconn")
        return Chain((self._read_value(bind, "maxconn"), own_limit, Choice(tuple(backends))))

    def _list_backends(self, listener: Listener) -> list[Section]:
        usable_servers = self._usable_servers if _counts_servers(index_sections(self.sections)) else {}
        client = ClientTraits(port=listener.port, may_send_names=True, usable_servers=usable_servers)
        backends = select_backends(name_serving_backends(listener.section, client), self.sections)
        amqp_backends = [backend for backend in backends if backend in self.amqp_sections]
        return amqp_backends or backends

    @cached_property
    def _usable_servers(self) -> dict[str, set[int]]:
        """The values that ``nbsrv`` has for each backend while at most one broker is down."""
        counts = {}
        for backend in self.sections:
            if not backend.is_backend:
                continue
            slots = [] if backend.is_disabled else self._list_slots(backend)
            counts[backend.name] = {len(_select_serving(backend, slots))}
            for down in _list_distinct_failures(slots):
                remaining = [slot for slot in slots if slot.broker != down]
                counts[backend.name].add(len(_select_serving(backend, remaining)))
        return counts

    def _read_backend(self, backend: Section, down: str, visited: tuple[Section, ...]) -> Limit:
        slots = self._list_slots(backend)
        # Other promises report a backend that depends on one broker.
        remaining = [slot for slot in slots if slot.broker != down] or slots

        limits = []
        for slot in _select_serving(backend, remaining):
            if inner := find_inner_listener(slot.server.address, self.sections, visited):
                behind = self._read_path(inner, down, visited)
            else:
                behind = self.broker_limits.get(slot.broker, UNLIMITED)
            limits.append(Chain((self._read_server(slot.server), behind)))
        return Pool(tuple(limits))

    def _list_slots(self, backend: Section) -> list[_Slot]:
        slots = []
        for server in backend.servers:
            if server.is_balanced:
                slots += [_Slot(server=server, broker=broker) for broker in self._identify_brokers(server)]
        return slots

    def _identify_brokers(self, server: BackendServer) -> list[str]:
        """Return the broker behind each of the servers that a line declares."""
        host = server.address.rpartition(":")[0] or server.address
        host = host.rpartition("@")[2]  # ipv4@192.0.2.1
        for broker in self.brokers:
            short_names = (broker.service, broker.hostname.partition(".")[0])
            aliases = [name for name, address in broker.hosts if address == broker.address]
            if host in (broker.address, *aliases) or host.partition(".")[0] in short_names:
                return [broker.service] * len(server.names)
        if server.words[0] == "server-template":  # the name resolves to the brokers, and further servers stay empty
            return [broker.service for broker in self.brokers[: len(server.names)]]
        return [server.address]

    def _read_server(self, server: BackendServer) -> Limit:
        maximum = self._read_value(_find_server_option(server, "maxconn"), "maxconn")
        minimum = self._read_value(_find_server_option(server, "minconn"), "minconn")
        if not isinstance(minimum, LimitLine):
            return maximum
        if not isinstance(maximum, LimitLine) or minimum.value is None:
            return minimum
        if maximum.value is None:
            return maximum
        if minimum.value >= maximum.value:  # HAProxy raises maxconn to it
            return minimum
        return Chain((maximum, replace(minimum, value=None, lower_bound=minimum.value, doubt=DYNAMIC)))

    def _read_value(self, directive: Directive | None, keyword: str) -> Limit:
        """Return the limit that follows the keyword on a line. 0 sets none."""
        if directive is None or keyword not in directive.words:
            return UNLIMITED
        word = find_option_value(directive.words, keyword)
        unknown = LimitLine(file=self.file, line=directive.number, text=f"{keyword} {word}", value=None)
        number = _LEADING_NUMBER.match(word)
        if number is None:
            return replace(unknown, doubt=NOT_A_NUMBER)
        if directive.number in self._conditional_lines:
            return replace(unknown, doubt=CONDITIONAL)
        value = int(number[0])
        return replace(unknown, value=value) if value else UNLIMITED

    @cached_property
    def _conditional_lines(self) -> set[int]:
        """The numbers of the lines between ``.if`` and ``.endif``."""
        return {line.number for line, depth in iter_condition_depths(self.sections) if depth > 0}


@derived_once
def _counts_servers(sections: Sections) -> bool:
    """Return whether any condition may ask for the number of usable servers."""
    return any("nbsrv" in " ".join(line.words) for section in sections for line in section.lines)


def _list_distinct_failures(slots: Sequence[_Slot]) -> list[str]:
    """Return one of each kind of broker. Those with as many active and backup servers leave the same number usable."""
    active = Counter(slot.broker for slot in slots if not slot.server.is_backup)
    backups = Counter(slot.broker for slot in slots if slot.server.is_backup)
    by_counts = {(active[broker], backups[broker]): broker for broker in active + backups}
    return list(by_counts.values())


def _select_serving(backend: Section, slots: Sequence[_Slot]) -> Sequence[_Slot]:
    """Return the servers that get clients. A backup gets none while an active server is up, even if that is full."""
    active = [slot for slot in slots if not slot.server.is_backup]
    if active:
        return active
    enabled = backend.find_last("option", "allbackups")
    disabled = backend.find_last("no", "option", "allbackups")
    uses_all_backups = enabled is not None and (disabled is None or disabled.number < enabled.number)
    return slots if uses_all_backups else slots[:1]


def _find_server_option(server: BackendServer, keyword: str) -> Directive | None:
    """Return the line that gives a server this option: its own, or the last one from which it inherits."""
    for directive in reversed([*server.defaults, Directive(server.line, server.words)]):
        if keyword in directive.words:
            return directive
    return None
