"""Exports the live definitions of a cluster, without the objects of a run, and identifies each object in them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, NamedTuple

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.rules.definitions.rejections import ENTRY_NOUNS
from pytest_rmqha.servers.safety.own_objects import is_own_user
from pytest_rmqha.servers.ssh.ssh import SshConnection
from pytest_rmqha.stack.steady import VHOST_PREFIX

Entry = Mapping[str, Any]
Definitions = Mapping[str, Any]
NOUNS = ENTRY_NOUNS | {"vhosts": "virtual host"}
"""The sections that are compared, and what a message calls an object of each."""


class Key(NamedTuple):
    """The identity of an object in the definitions. ``vhost`` is "" for one that belongs to the whole cluster."""

    section: str
    vhost: str
    name: str

    def __str__(self) -> str:
        place = f" in vhost {self.vhost}" if self.vhost else ""
        return f"the {NOUNS[self.section]} {self.name}{place}"


def export_definitions(ssh: SshConnection) -> Definitions:
    """Return the definitions in a stable order, without the users and virtual hosts of a run."""
    output = ssh.run("rabbitmqctl", "--silent", "export_definitions", "-").require(f"{ssh}: rabbitmqctl")
    try:
        export: dict[str, Any] = json.loads(output[output.index("{") :])
    except ValueError:
        raise ToolFailed(f"{ssh}: rabbitmqctl export_definitions did not print JSON") from None
    for section, entries in export.items():
        if isinstance(entries, list):
            foreign = [entry for entry in entries if not _belongs_to_run(section, entry)]
            export[section] = sorted(foreign, key=lambda entry: json.dumps(entry, sort_keys=True))
    return export


def _belongs_to_run(section: str, entry: Entry) -> bool:
    vhost = entry.get("name" if section == "vhosts" else "vhost", "")
    user = entry.get("name" if section == "users" else "user", "")
    return str(vhost).startswith(VHOST_PREFIX) or is_own_user(str(user))


def list_transient_queues(definitions: Definitions) -> list[Entry]:
    """Return the queues that come and go with their clients. An export has no exclusive queues."""
    return [
        queue for queue in definitions.get("queues", ()) if queue.get("auto_delete") or not queue.get("durable", True)
    ]


def omit_transient_queues(definitions: Definitions) -> Definitions:
    """Return the definitions without the queues that come and go with their clients, and without their bindings."""
    transient = {(queue.get("vhost"), queue.get("name")) for queue in list_transient_queues(definitions)}

    def is_transient(queue: Entry) -> bool:
        return (queue.get("vhost"), queue.get("name")) in transient

    def binds_transient_queue(binding: Entry) -> bool:
        is_to_exchange = binding.get("destination_type") == "exchange"
        return not is_to_exchange and (binding.get("vhost"), binding.get("destination")) in transient

    lasting = dict(definitions)
    if "queues" in lasting:
        lasting["queues"] = [queue for queue in lasting["queues"] if not is_transient(queue)]
    if "bindings" in lasting:
        lasting["bindings"] = [binding for binding in lasting["bindings"] if not binds_transient_queue(binding)]
    return lasting


def index_definitions(definitions: Definitions) -> dict[Key, Entry]:
    """Return every object by its identity."""
    objects: dict[Key, Entry] = {}
    for section, entries in definitions.items():
        if section in NOUNS and isinstance(entries, list):
            objects |= {_identify(section, entry): entry for entry in entries if isinstance(entry, dict)}
    return objects


def _identify(section: str, entry: Entry) -> Key:
    name = str(entry.get("name", ""))
    if section == "permissions":
        name = str(entry.get("user"))
    elif section == "topic_permissions":
        name = f"{entry.get('user')} on {entry.get('exchange')}"
    elif section == "parameters":
        name = f"{entry.get('component')}/{name}"
    elif section == "bindings":
        target = f"{entry.get('destination_type')} {entry.get('destination')}"
        name = f"from {entry.get('source')} to {target} with the key {entry.get('routing_key', '')!r}"
        if arguments := entry.get("arguments"):
            name += f" and {json.dumps(arguments, sort_keys=True)}"
    return Key(section, str(entry.get("vhost", "")), name)
