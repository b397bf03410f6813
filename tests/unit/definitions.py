"""Builders of definitions in the vhost ``shop``. Each returns (section, entry)."""

VHOST = "shop"


def queue(name, kind="quorum", *, durable=True, auto_delete=False, **arguments):
    arguments = {f"x-{key.replace('_', '-')}": value for key, value in arguments.items()}
    arguments |= {} if kind == "classic" else {"x-queue-type": kind}
    return "queues", {"name": name, "durable": durable, "auto_delete": auto_delete, "arguments": arguments}


def exchange(name, kind="direct", **fields):
    return "exchanges", {"name": name, "type": kind, "durable": True, "auto_delete": False, "arguments": {}, **fields}


def bind(source, destination, key="", *, to="queue", **arguments):
    ends = {"source": source, "destination": destination, "destination_type": to}
    return "bindings", {**ends, "routing_key": key, "arguments": arguments}


def policy(name, pattern, **definition):
    return "policies", {"name": name, "pattern": pattern, "apply-to": "queues", "priority": 1, "definition": definition}


def export(*entries):
    definitions = {"vhosts": [{"name": VHOST}], "queues": [], "exchanges": [], "bindings": [], "policies": []}
    for section, entry in entries:
        definitions.setdefault(section, []).append({"vhost": VHOST, **entry})
    return definitions
