"""Builders of definitions in the vhost ``shop``. Each returns (section, entry)."""

import re

from pytest_rmqha.model.queues.plan import Inventory
from pytest_rmqha.model.queues.queue import Queue

VHOST = "shop"


def queue(name, kind="quorum", *, durable=True, auto_delete=False, **arguments):
    arguments = {f"x-{key.replace('_', '-')}": value for key, value in arguments.items()}
    if kind != "classic":
        arguments["x-queue-type"] = kind
    return "queues", {"name": name, "durable": durable, "auto_delete": auto_delete, "arguments": arguments}


def exchange(name, kind="direct", **fields):
    return "exchanges", {"name": name, "type": kind, "durable": True, "auto_delete": False, "arguments": {}, **fields}


def bind(source, destination, key="", *, to="queue", **arguments):
    ends = {"source": source, "destination": destination, "destination_type": to}
    return "bindings", {**ends, "routing_key": key, "arguments": arguments}


def policy(name, pattern, **definition):
    return "policies", {"name": name, "pattern": pattern, "apply-to": "queues", "priority": 1, "definition": definition}


def shovel(name, **settings):
    value = {"src-uri": f"amqp:///{VHOST}", "dest-uri": f"amqp:///{VHOST}"}
    value |= {key.replace("_", "-"): setting for key, setting in settings.items()}
    return "parameters", {"component": "shovel", "name": name, "value": value}


def in_vhost(vhost, *entries):
    return [(section, {**entry, "vhost": vhost}) for section, entry in entries]


def export(*entries):
    """Return a definitions document that contains the entries."""
    definitions = {"vhosts": [{"name": VHOST}], "queues": [], "exchanges": [], "bindings": [], "policies": []}
    for section, entry in entries:
        definitions.setdefault(section, []).append({"vhost": VHOST, **entry})
    return definitions


def inventory(*entries):
    """Return what a cluster of three would report after importing the entries."""
    definitions = export(*entries)
    queues = []
    for entry in definitions["queues"]:
        kind = entry["arguments"].get("x-queue-type", "classic")
        applied = _find_policy(definitions["policies"], entry["name"])
        members = ["a"] if kind == "classic" else ["a", "b", "c"]
        state = {"type": kind, "leader": "a", "members": members, "online": members, "policy": applied.get("name")}
        queues.append(Queue.from_api({**entry, **state, "effective_policy_definition": applied.get("definition")}))
    parameters = definitions.get("parameters", ())
    return Inventory(queues, definitions["exchanges"], definitions["bindings"], definitions["policies"], parameters)


def _find_policy(policies, queue_name):
    for candidate in policies:
        if re.search(candidate["pattern"], queue_name):
            return candidate
    return {}
