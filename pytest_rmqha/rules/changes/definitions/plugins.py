"""Finds the plugins that a change disables, although the definitions still need them."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.formats.config_file import find_file
from pytest_rmqha.formats.definitions.declared_queues import get_name
from pytest_rmqha.formats.rabbitmq.plugins import read_enabled_plugins
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.model.queues.queue import describe
from pytest_rmqha.rules.changes.connections.hosts import compare_brokers
from pytest_rmqha.rules.changes.definitions.defined import Defined
from pytest_rmqha.rules.changes.revision import Revision, quote_line

PLUGINS_BY_COMPONENT = {"shovel": "rabbitmq_shovel", "federation-upstream": "rabbitmq_federation"}
PLUGINS_BY_EXCHANGE_TYPE = {
    "x-consistent-hash": "rabbitmq_consistent_hash_exchange",
    "x-delayed-message": "rabbitmq_delayed_message_exchange",
    "x-jms-topic": "rabbitmq_jms_topic_exchange",
    "x-lvc": "rabbitmq_lvc_exchange",
    "x-message-deduplication": "rabbitmq_message_deduplication",
    "x-random": "rabbitmq_random_exchange",
    "x-recent-history": "rabbitmq_recent_history_exchange",
}
ENABLING_PLUGINS = {
    "rabbitmq_shovel": {"rabbitmq_shovel_management", "rabbitmq_shovel_prometheus"},
    "rabbitmq_federation": {
        "rabbitmq_federation_management",
        "rabbitmq_federation_prometheus",
        "rabbitmq_exchange_federation",
        "rabbitmq_queue_federation",
    },
}
"""The other plugins that provide each of these: those that depend on it, and the parts into which it was split."""


def find_disabled_plugins(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    users = _map_users(Defined(tested))

    def compare(old: str, new: str) -> Iterator[Loss]:
        for plugin, user in users.items():
            if is_enabled(plugin, deployed, old) and is_enabled(plugin, tested, new) is False:
                yield Loss(
                    subject=f"plugin {plugin}: disabled",
                    text=f"the plugin {plugin} is disabled, although the definitions still need it",
                    example=f"{user} no longer passes messages on",
                    before=_cite_list(plugin, deployed, old),
                    after=_cite_list(plugin, tested, new),
                )

    return compare_brokers(deployed, tested, compare)


def _map_users(side: Defined) -> dict[str, str]:
    """Return for each plugin the first entry that needs it."""
    users: dict[str, str] = {}
    for component, plugin in PLUGINS_BY_COMPONENT.items():
        for vhost, name in side.index_parameters(component):
            users.setdefault(plugin, describe(component, vhost, name))
    for exchange in side.exchanges.values():
        if needed := PLUGINS_BY_EXCHANGE_TYPE.get(str(exchange.entry.get("type"))):
            users.setdefault(needed, describe("exchange", *get_name(exchange.entry)))
    return users


def is_enabled(plugin: str, revision: Revision, service: str) -> bool | None:
    """Return None if the files do not list the plugins."""
    enabled = read_enabled_plugins(revision.files.members[service])
    if enabled is None:
        return None
    plugins, _where = enabled
    return not plugins.isdisjoint({plugin, "ALL", *ENABLING_PLUGINS.get(plugin, ())})


def _cite_list(plugin: str, revision: Revision, service: str) -> QuotedLine | None:
    """Cite the line of ``enabled_plugins`` that names the plugin, or else its first line."""
    file = find_file(revision.files.members[service], "enabled_plugins")
    if file is None or not file.lines:
        return None
    number = next((number for number, text in enumerate(file.lines, 1) if plugin in text), 1)
    return quote_line(file, number, file.lines[number - 1])
