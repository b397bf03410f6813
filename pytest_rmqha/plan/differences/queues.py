"""Compares what the broker makes of the definitions: each queue's type and policy, and where today's keys lead."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.deployment.effective.comparison import SettingDifference, compare_settings
from pytest_rmqha.deployment.effective.definitions import make_scope, make_setting
from pytest_rmqha.deployment.effective.setting import Quote, Scope, Setting
from pytest_rmqha.model.queues.queue import Queue, quote_name
from pytest_rmqha.model.queues.routing import DEFAULT_EXCHANGE, Route
from pytest_rmqha.model.setting_changes import Program
from pytest_rmqha.rules.changes.revision import Revision

EFFECTIVE = "effective"
"""How the key of a derived setting begins. What it is derived from differs too."""


class _Subject(NamedTuple):
    kind: str
    vhost: str
    name: str
    key: str | Route


def compare_effects(before: Revision, after: Revision) -> list[SettingDifference]:
    """Compare them. Of thousands of queues and routes, only the few that differ are turned into settings."""
    old = _list_effects(before, before)
    new = _list_effects(after, before)
    old_settings = [_to_setting(*effect) for effect in old.items() if new.get(effect[0]) != effect[1]]
    new_settings = [_to_setting(*effect) for effect in new.items() if old.get(effect[0]) != effect[1]]
    return compare_settings(old_settings, new_settings)


def _list_effects(revision: Revision, deployed: Revision) -> dict[_Subject, object]:
    effects: dict[_Subject, object] = {}
    for declared in revision.stack.queues:
        queue = declared.queue
        effects[_Subject("queue", queue.vhost, queue.name, "type")] = queue.type
        for key, value in queue.effective_policy.items():
            effects[_Subject("queue", queue.vhost, queue.name, f"policy {key}")] = value

    for vhost, router in revision.stack.routers.items():
        for name, exchange in router.exchanges.items():
            for key, value in (exchange.get("arguments") or {}).items():
                effects[_Subject("exchange", vhost, name, key)] = value
        for route in _list_published_routes(deployed, vhost):
            effects[_Subject("exchange", vhost, route.exchange, route)] = router.reach(route).queues
    return effects


@derived_once
def _list_published_routes(revision: Revision, vhost: str) -> list[Route]:
    router = revision.stack.routers.get(vhost)
    routes = dict.fromkeys(router.list_routes() if router else ())
    return [route for route in routes if route.exchange != DEFAULT_EXCHANGE]


def _to_setting(subject: _Subject, value: Any) -> Setting:
    scope = make_scope(subject.kind, subject.name, subject.vhost)
    if isinstance(subject.key, Route):
        return _describe_route(scope, subject.key, value)
    return make_setting(scope, f"{EFFECTIVE} {subject.key}", value, None, field=subject.key.removeprefix("policy "))


def _describe_route(scope: Scope, route: Route, queues: Iterable[Queue]) -> Setting:
    """Only the names of headers are shown, because their values are the application's data."""
    key = f"{EFFECTIVE} route of key {quote_name(route.key)}"
    if route.headers:
        key += " with the headers " + ", ".join(name for name, _value in route.headers)
    receivers = ", ".join(sorted(quote_name(queue.name) for queue in queues)) or "no queue"
    return Setting(program=Program.DEFINITIONS, scope=scope, key=key, value=receivers, quote=Quote(receivers))
