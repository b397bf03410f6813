"""Works out what a permission is good for, and whether that outlasts the change."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field

from pytest_rmqha.base.user_patterns import select_names
from pytest_rmqha.formats.definitions.definitions import Entry
from pytest_rmqha.formats.definitions.permissions import get_pattern
from pytest_rmqha.model.queues.queue import describe
from pytest_rmqha.rules.changes.definitions.defined import Defined

RIGHTS = ("configure", "write", "read")


@dataclass
class Objects:
    """The names of the declared queues and exchanges of one vhost."""

    queues: set[str] = field(default_factory=set)
    exchanges: set[str] = field(default_factory=set)

    @property
    def names(self) -> set[str]:
        return self.queues | self.exchanges


class Access:
    """The objects of each vhost before and after the change."""

    def __init__(self, old: Defined, new: Defined) -> None:
        self._old = old
        self._new = new
        self.before = _group_objects(old)
        self.after = _group_objects(new)

    def get_remaining(self, vhost: str) -> Objects:
        before = self.before[vhost]
        after = self.after[vhost]
        return Objects(before.queues & after.queues, before.exchanges & after.exchanges)

    def count_routes(self, vhost: str, exchange: str) -> int:
        return len(self._old.witnesses.get((vhost, exchange), []))

    def is_removed(self, vhost: str) -> bool:
        return vhost in self._old.vhosts and vhost not in self._new.vhosts

    def find_remaining_use(self, permission: Entry) -> str:
        """Return something that a deployed permission gives access to and that stays, or "" after a retirement."""
        vhost = str(permission.get("vhost"))
        before = self.before[vhost]
        queues = _select_usable(permission, before.queues)
        exchanges = _select_usable(permission, before.exchanges)
        if self.is_removed(vhost):
            return self.find_moved(queues | exchanges)
        if not queues and not exchanges:
            return f"vhost {vhost}"  # its client declares what it needs

        remaining = self.get_remaining(vhost)
        if kept_queues := queues & remaining.queues:
            return describe("queue", vhost, min(kept_queues))
        for exchange in sorted(exchanges & remaining.exchanges):
            if not self._feeds(vhost, exchange, queues):  # a retired service leaves the shared exchange that fed it
                return describe("exchange", vhost, exchange)
        return ""

    def find_moved(self, names: AbstractSet[str]) -> str:
        """Return one of the objects that is now in a new vhost, as it is after a renaming."""
        for vhost in sorted(self._new.vhosts - self._old.vhosts):
            if moved := names & self.after[vhost].names:
                return f"{min(moved)}, now in vhost {vhost},"
        return ""

    def _feeds(self, vhost: str, exchange: str, queues: AbstractSet[str]) -> bool:
        witnesses = self._old.witnesses.get((vhost, exchange), [])
        return any(queue.name in queues for witness in witnesses for queue in witness.queues)


def _select_usable(permission: Entry, names: set[str]) -> set[str]:
    """Return the names on which the permission gives any right. A pattern that cannot be checked may match all."""
    usable: set[str] = set()
    for right in RIGHTS:
        matching = select_names(get_pattern(permission, right), names)
        usable |= names if matching is None else matching
    return usable


def _group_objects(side: Defined) -> defaultdict[str, Objects]:
    objects: defaultdict[str, Objects] = defaultdict(Objects)
    for vhost, name in side.queues:
        objects[vhost].queues.add(name)
    for vhost, name in side.exchanges:
        objects[vhost].exchanges.add(name)
    return objects
