"""Exports the live definitions of a cluster, without the objects of a run."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from pytest_rmqha.adapters.ssh import Connection
from pytest_rmqha.backends.servers.own_objects import is_own_user
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.steady import VHOST_PREFIX

Entry = Mapping[str, Any]
Definitions = Mapping[str, Any]


def export_definitions(ssh: Connection) -> Definitions:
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


def omit_transient_queues(definitions: Definitions) -> Definitions:
    """Return the definitions without the queues that come and go with their clients, and without their bindings."""
    transient = set()
    for queue in definitions.get("queues", ()):
        if queue.get("auto_delete") or not queue.get("durable", True):
            transient.add((queue.get("vhost"), queue.get("name")))
    lasting = dict(definitions)
    for section, field in (("queues", "name"), ("bindings", "destination")):
        if section in lasting:
            entries = lasting[section]
            lasting[section] = [entry for entry in entries if (entry.get("vhost"), entry.get(field)) not in transient]
    return lasting
