"""Finds the default queue types that become weaker. No file shows which queues rely on one."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.formats.definitions.declared_queues import choose_type
from pytest_rmqha.formats.definitions.definitions import get_default_type
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.model.queues.queue import quote_name
from pytest_rmqha.rules.changes.connections.hosts import compare_brokers, quote_setting
from pytest_rmqha.rules.changes.definitions.defined import Defined, cite
from pytest_rmqha.rules.changes.revision import Revision

KEY = "default_queue_type"
_WEAKNESSES = {
    ("quorum", "classic"): "has one copy, unless a policy mirrors it",
    ("stream", "classic"): "has one copy, unless a policy mirrors it",
    ("quorum", "stream"): "confirms messages before they are on disk, and is consumed in another way",
}
"""By the old and the new type, what a queue of the new one lacks."""


def is_weaker(old_type: str, new_type: str) -> bool:
    return (old_type, new_type) in _WEAKNESSES


def map_default_types(side: Defined) -> dict[str, str]:
    """Return the type that a queue gets in each vhost if it is declared without one."""
    fallback = side.definitions.default_queue_type
    return {vhost: choose_type(_get_own_type(side, vhost), fallback) for vhost in side.vhosts}


def compare_default_types(old: Defined, new: Defined) -> Iterator[Loss]:
    """Yield the vhosts whose own default changes. The others follow that of the brokers."""
    old_types = map_default_types(old)
    new_types = map_default_types(new)
    for vhost in sorted(old_types.keys() & new_types.keys()):
        if is_weaker(old_types[vhost], new_types[vhost]) and _get_own_type(old, vhost) != _get_own_type(new, vhost):
            owner = f"vhost {quote_name(vhost)}"
            yield _describe(owner, old_types[vhost], new_types[vhost], _cite_type(old, vhost), _cite_type(new, vhost))


def find_weaker_node_defaults(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    def compare(old: str, new: str) -> Iterator[Loss]:
        before = read_settings(deployed.files.members[old])
        after = read_settings(tested.files.members[new])
        old_type = choose_type(before.get_value(KEY))
        new_type = choose_type(after.get_value(KEY))
        if is_weaker(old_type, new_type):
            lines = quote_setting(before.values.get(KEY)), quote_setting(after.values.get(KEY))
            yield _describe("a vhost without its own", old_type, new_type, *lines)

    return compare_brokers(deployed, tested, compare)


def _get_own_type(side: Defined, vhost: str) -> str | None:
    defined = side.vhost_entries.get((vhost,))
    return get_default_type(defined.entry) if defined else None


def _cite_type(side: Defined, vhost: str) -> QuotedLine | None:
    own_type = _get_own_type(side, vhost)
    return cite(side.vhost_entries[vhost,], KEY, value=own_type) if own_type else None


def _describe(owner: str, old_type: str, new_type: str, before: QuotedLine | None, after: QuotedLine | None) -> Loss:
    return Loss(
        subject=f"default queue type of {owner}: {old_type} -> {new_type}",
        text=f"the default queue type of {owner} becomes {new_type} in place of {old_type}",
        example=f"a queue that is declared there without a type {_WEAKNESSES[old_type, new_type]}",
        before=before,
        after=after,
    )
