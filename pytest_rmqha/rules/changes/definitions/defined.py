"""Looks up the entries of one side's definitions, and cites their lines."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import cached_property

from pytest_rmqha.formats.definitions.declared_queues import EntryName
from pytest_rmqha.formats.definitions.definitions import Definitions, find_entry_line, read_definitions
from pytest_rmqha.formats.definitions.published_routes import list_published_routes, resolve_client_routers
from pytest_rmqha.model.findings.loss import QuotedLine
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.routing import DEFAULT_EXCHANGE, Route, Router, get_dead_letter_route
from pytest_rmqha.model.queues.witnesses import Witness
from pytest_rmqha.rules.changes.revision import Revision, quote_line
from pytest_rmqha.rules.engine.entries import DefinedEntry, quote_member

_EMPTY_ROUTER = Router(queues=(), exchanges=(), bindings=())


class Defined:
    """The user's definitions. Those of the reference configuration have no clients."""

    def __init__(self, revision: Revision) -> None:
        self.revision = revision
        self.definitions: Definitions = revision.stack.definitions
        if revision.files.deployment.uses_reference_files:
            own_files = tuple(file for file in self.definitions.files if revision.files.is_own(file))
            self.definitions = replace(self.definitions, files=own_files)

    def list_entries(self, section: str) -> list[DefinedEntry]:
        entries = []
        for file in self.definitions.files:
            entries += [DefinedEntry(file, section, entry) for entry in read_definitions(file).get(section, [])]
        return entries

    def index(self, section: str, *keys: str) -> dict[tuple[str, ...], DefinedEntry]:
        """Return the entries of a section by the values of these keys. As in an import, the last one counts."""
        entries = {}
        for defined in self.list_entries(section):
            values = tuple(str(defined.entry.get(key)) for key in keys)
            entries[values] = defined
        return entries

    def index_parameters(self, component: str) -> dict[tuple[str, ...], DefinedEntry]:
        parameters = self.index("parameters", "component", "vhost", "name")
        return {key[1:]: parameter for key, parameter in parameters.items() if key[0] == component}

    @cached_property
    def queues(self) -> Mapping[tuple[str, ...], DefinedEntry]:
        return self.index("queues", "vhost", "name")

    @cached_property
    def exchanges(self) -> Mapping[tuple[str, ...], DefinedEntry]:
        return self.index("exchanges", "vhost", "name")

    @cached_property
    def policies(self) -> Mapping[tuple[str, ...], DefinedEntry]:
        return self.index("policies", "vhost", "name")

    @cached_property
    def operator_policies(self) -> Mapping[tuple[str, ...], DefinedEntry]:
        return self.index_parameters("operator_policy")

    @cached_property
    def vhost_entries(self) -> Mapping[tuple[str, ...], DefinedEntry]:
        return self.index("vhosts", "name")

    @cached_property
    def vhosts(self) -> set[str]:
        return {key[0] for key in (*self.vhost_entries, *self.queues, *self.exchanges)}

    def get_router(self, vhost: str) -> Router:
        return resolve_client_routers(self.definitions).get(vhost, _EMPTY_ROUTER)

    @cached_property
    def witnesses(self) -> Mapping[EntryName, list[Witness]]:
        """The messages that stand for all routes, by the exchange to which they are published."""
        by_exchange: dict[EntryName, list[Witness]] = {}
        for witness in list_published_routes(self.definitions):
            by_exchange.setdefault((witness.vhost, witness.route.exchange), []).append(witness)
        return by_exchange

    def list_traffic(self, vhost: str) -> list[Route]:
        """Return the routes that stand for all messages in a vhost: those of clients, and those of dead letters."""
        router = self.get_router(vhost)
        routes = [witness.route for name in router.exchanges for witness in self.witnesses.get((vhost, name), [])]
        routes += [Route(DEFAULT_EXCHANGE, name) for name in router.queues]
        known = set(routes)
        for route in routes:  # it grows during the loop
            onward = {find_dead_letter_route(queue, route) for queue in router.reach(route).queues}
            added = sorted(filter(None, onward - known), key=repr)
            known.update(added)
            routes += added
        return routes


def find_dead_letter_route(queue: Queue, route: Route) -> Route | None:
    """Return how the queue dead-letters a message that has arrived on the route. A stream never does."""
    return None if queue.type == "stream" else get_dead_letter_route(queue, route)


def cite(defined: DefinedEntry, key: str, *, value: object = None, shows_value: bool = True) -> QuotedLine:
    """Cite a field or a setting of an entry, or else its first line. ``value`` is that of a key that lies deeper."""
    number = find_entry_line(defined.file, defined.section, defined.entry, key)
    if value is None:
        value = defined.entry.get(key, defined.settings.get(key))
    is_quoted = shows_value and value is not None
    return quote_line(defined.file, number, quote_member(key, value) if is_quoted else "")
