"""Compares the deployed definitions with the changed ones, by their effect on clients."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.deployment.origin import LOAD_KEYS
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.rules.changes.definitions.dead_letter_loops import compare_dead_letter_loops
from pytest_rmqha.rules.changes.definitions.default_types import compare_default_types
from pytest_rmqha.rules.changes.definitions.defined import Defined
from pytest_rmqha.rules.changes.definitions.exchange_types import compare_exchange_types
from pytest_rmqha.rules.changes.definitions.limits import compare_limits
from pytest_rmqha.rules.changes.definitions.links import compare_links
from pytest_rmqha.rules.changes.definitions.logins import compare_logins
from pytest_rmqha.rules.changes.definitions.protections import compare_protections
from pytest_rmqha.rules.changes.definitions.rights import compare_rights, find_renamed_vhosts, list_closed_connections
from pytest_rmqha.rules.changes.definitions.routes import compare_routes
from pytest_rmqha.rules.changes.definitions.topic_rights import compare_topic_rights
from pytest_rmqha.rules.changes.revision import Revision, quote_line


def compare_definitions(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    old = Defined(deployed)
    new = Defined(tested)
    if old.definitions.files and not new.definitions.files:
        yield _describe_unloaded(old)
        return

    yield from compare_logins(old, new)
    is_equal = _list_digests(old) == _list_digests(new)
    if not is_equal:
        yield from find_renamed_vhosts(old, new)
        yield from compare_rights(old, new)
        yield from compare_topic_rights(old, new)
        yield from compare_routes(old, new)
        yield from compare_exchange_types(old, new)
        yield from compare_default_types(old, new)
        yield from list_closed_connections(old, new)
        yield from compare_links(old, new)
        yield from compare_limits(old, new)
    if not is_equal or old.revision.queues.defaults != new.revision.queues.defaults:
        yield from compare_protections(old, new)
        yield from compare_dead_letter_loops(old, new)


def _list_digests(side: Defined) -> list[str]:
    return list(dict.fromkeys(file.sha256 for file in side.definitions.files))


def _describe_unloaded(old: Defined) -> Loss:
    file = old.definitions.files[0]
    before = quote_line(file, 0)
    for broker in old.revision.stack.brokers:
        for setting in filter(None, map(broker.values.get, LOAD_KEYS)):
            before = quote_line(setting.file, setting.line, f"{setting.key} = {setting.value}")
    return Loss(
        subject="all definitions: loaded -> not loaded",
        text="no broker gets the definitions any more, so a new cluster has none of their users, queues and routes",
        example="a client that uses one of them is refused once the cluster has been rebuilt",
        before=before,
    )
