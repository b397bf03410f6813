"""Imitates the user's queues in virtual hosts of the scenario's own. On servers, the real ones are only read."""

from __future__ import annotations

from collections.abc import Iterator
from urllib.parse import quote

from pytest_rmqha.queues.plan import Inventory, make_plan
from pytest_rmqha.queues.routing import Entry
from pytest_rmqha.testing import NOT_TESTED, TESTED, Note, Stage

TIMEOUT = 30
POLICY_KEYS = ("pattern", "definition", "priority", "apply-to")


def declare_look_alikes(stage: Stage, inventory: Inventory) -> Iterator[Note]:
    """Declare one queue of each kind, with the exchanges, bindings, policies and dead-letter queues that it runs with."""
    api, plan = stage.cluster.any_answering().api, make_plan(inventory, stage.lossy_queues)
    queues = {queue for kind in plan.kinds for queue in kind[0].affected_queues}
    vhosts = {queue.vhost for queue in queues} or {max((one["vhost"] for one in inventory.policies), default="")}
    for vhost in sorted(vhosts):
        own = {queue.name: queue for queue in queues if queue.vhost == vhost}
        copy = f"{stage.cluster.vhost}.{vhost or 'assumed'}"
        api.put_vhost(copy)
        api.put_permissions(copy, "rmqha-admin")
        for section, policies in (
            ("policies", inventory.policies),
            ("operator-policies", api.get("operator-policies")),
        ):
            for policy in (one for one in policies if one["vhost"] == vhost):
                if (body := _without_federation(policy))["definition"]:
                    api.ask("PUT", f"{section}/{quote(copy, safe='')}/{quote(policy['name'], safe='')}", body, TIMEOUT)
        exchanges = [
            one for one in inventory.exchanges if one["vhost"] == vhost and one["name"][:4] not in ("", "amq.")
        ]
        bindings = (one for one in inventory.bindings if one["vhost"] == vhost and one["source"])
        definitions = {
            "exchanges": [{**one, "vhost": copy} for one in exchanges],
            "queues": [
                {
                    "name": name,
                    "durable": one.durable,
                    "auto_delete": False,
                    "arguments": {**one.arguments, "x-queue-type": one.type},
                }
                for name, one in own.items()
            ],
            "bindings": [
                {**one, "vhost": copy}
                for one in bindings
                if one["destination_type"] != "queue" or one["destination"] in own
            ],
        }
        api.ask("POST", f"definitions/{quote(copy, safe='')}", definitions, TIMEOUT)
    yield from plan.notes
    for kind in plan.kinds:
        yield Note(TESTED, f"represented by a look-alike of {kind[0].queue}", tuple(str(one.queue) for one in kind))
    if deleting := tuple(str(queue) for queue in sorted(queues, key=str) if queue.auto_delete):
        yield Note(
            NOT_TESTED, "its deletion when its last consumer leaves, which its look-alike does not imitate", deleting
        )


def _without_federation(policy: Entry) -> Entry:
    """A federated look-alike would take messages from the upstream's real queue."""
    definition = {key: value for key, value in policy["definition"].items() if not key.startswith("federation-")}
    return {**{key: policy[key] for key in POLICY_KEYS if key in policy}, "definition": definition}
