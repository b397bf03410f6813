"""Finds the routing keys that a topic permission no longer lets a user publish or bind with."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.base.user_patterns import match_name, select_names
from pytest_rmqha.formats.definitions.permissions import get_pattern, get_topic_pattern
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.model.queues.example_names import list_examples
from pytest_rmqha.model.queues.queue import describe, quote_name
from pytest_rmqha.model.queues.routing import Route
from pytest_rmqha.rules.changes.definitions.defined import Defined, cite
from pytest_rmqha.rules.changes.subjects import name_all

EVERY_KEY = ".*"
"""What a user without a topic permission may use."""
_USES = {"write": "publishing", "read": "binding a queue"}


def compare_topic_rights(old: Defined, new: Defined) -> Iterator[Loss]:
    old_permissions = old.index("permissions", "user", "vhost")
    old_restrictions = old.index("topic_permissions", "user", "vhost", "exchange")
    for (user, vhost, exchange), after in new.index("topic_permissions", "user", "vhost", "exchange").items():
        permission = old_permissions.get((user, vhost))
        if permission is None or not (_is_topic(old, vhost, exchange) and _is_topic(new, vhost, exchange)):
            continue
        before = old_restrictions.get((user, vhost, exchange))
        for right, use in _USES.items():
            old_pattern = get_topic_pattern(before.entry, right) if before else EVERY_KEY
            new_pattern = get_topic_pattern(after.entry, right)
            if old_pattern == new_pattern or match_name(get_pattern(permission.entry, right), exchange) is False:
                continue
            keys = _list_keys(right, old_pattern, (vhost, exchange), old, new)
            allowed = select_names(old_pattern, keys)
            lost = (keys if allowed is None else allowed) - (select_names(new_pattern, keys) or set())
            if lost:
                place = describe("exchange", vhost, exchange)
                yield Loss(
                    subject=f"topic {right} right of user {quote_name(user)} on {place}: {name_all(lost)}",
                    text=f"the user {quote_name(user)} loses the {right} right for some routing keys of {place}",
                    example=f"{use} with the key {quote_name(min(lost))} fails with ACCESS_REFUSED",
                    before=cite(before or permission, right),
                    after=cite(after, right),
                )


def _is_topic(side: Defined, vhost: str, exchange: str) -> bool:
    defined = side.exchanges.get((vhost, exchange))
    return defined.entry.get("type") == "topic" if defined else exchange == "amq.topic"


def _list_keys(right: str, old_pattern: str, place: tuple[str, str], old: Defined, new: Defined) -> set[str]:
    """Return the keys that lead to a queue that stays. Where clients make the bindings, the pattern gives examples."""
    vhost, exchange = place
    router = old.get_router(vhost)
    examples = list_examples(old_pattern)
    if not router.has_bindings(exchange):
        return set(examples)

    remaining = new.get_router(vhost).queues
    if right == "read":
        bindings = router.list_bindings(exchange)
        return {binding["routing_key"] for binding in bindings if binding["destination"] in remaining}
    keys = set()
    for key in examples + [witness.route.key for witness in old.witnesses.get(place, [])]:
        if any(queue.name in remaining for queue in router.reach(Route(exchange, key)).queues):
            keys.add(key)
    return keys
