"""Finds the limits of vhosts and users that are cut by an order of magnitude."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from pytest_rmqha.formats.definitions.declared_queues import get_object
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.model.queues.queue import quote_name
from pytest_rmqha.rules.changes.cuts import is_cut
from pytest_rmqha.rules.changes.definitions.defined import Defined, cite
from pytest_rmqha.rules.engine.entries import DefinedEntry

GENEROUS_LIMITS = {"vhost": 1000, "user": 100}
"""A limit where there was none is a loss below these, since the files do not show how much clients use."""
GENEROUS_QUEUES = 100
"""The same for the queues of a vhost, if the definitions show how many it has."""
_COUNTED = {"max-connections": "connection", "max-channels": "channel", "max-queues": "queue"}


class _LimitId(NamedTuple):
    kind: str
    name: str
    key: str


class _Limit(NamedTuple):
    value: int
    source: DefinedEntry


def compare_limits(old: Defined, new: Defined) -> Iterator[Loss]:
    old_limits = _list_limits(old)
    owners = {"vhost": old.vhosts, "user": {name for (name,) in old.index("users", "name")}}
    queue_counts = Counter(vhost for vhost, _name in new.queues)
    for limit_id, after in _list_limits(new).items():
        kind, name, key = limit_id
        before = old_limits.get(limit_id)
        old_amount = before.value if before else math.inf
        if name not in owners[kind] or old_amount <= after.value:
            continue
        declared = queue_counts[name] if key == "max-queues" else 0
        generous = GENEROUS_QUEUES if declared else GENEROUS_LIMITS[kind]
        if after.value < declared or is_cut(old_amount, after.value, generous=generous):
            owner = f"{kind} {quote_name(name)}"
            old_value = before.value if before else "unlimited"
            yield Loss(
                subject=f"{key} of {owner}: {old_value} -> {after.value}",
                text=f"the clients of {owner} get {key} {after.value} in place of {old_value}",
                example=f"{_COUNTED[key]} number {after.value + 1} is refused",
                before=cite(before.source, key, value=before.value) if before else None,
                after=cite(after.source, key, value=after.value),
            )


def _list_limits(side: Defined) -> dict[_LimitId, _Limit]:
    """Return the limits that are set. A negative one is none."""
    sources = [("user", "name", "limits", user) for user in side.list_entries("users")]
    sources += [("vhost", "vhost", "value", each) for each in side.index_parameters("vhost-limits").values()]
    limits = {}
    for kind, name_key, field, source in sources:
        for key, value in get_object(source.entry, field).items():
            if key in _COUNTED and isinstance(value, int) and value >= 0:
                limits[_LimitId(kind, str(source.entry.get(name_key)), key)] = _Limit(value, source)
    return limits
