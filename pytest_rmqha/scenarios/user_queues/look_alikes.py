"""Imitates the user's queues in virtual hosts of the scenario's own. On servers, the real ones are only read."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from urllib.parse import quote

from pytest_rmqha.model.findings.notes import NOT_TESTED, TESTED, Note
from pytest_rmqha.model.protocols import BrokerApi
from pytest_rmqha.model.queues.plan import Inventory, Plan, make_plan
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.routing import Entry
from pytest_rmqha.scenarios.stage import Stage

TIMEOUT = 30
POLICY_KEYS = ("pattern", "definition", "priority", "apply-to")


def get_look_alike_prefix(stage: Stage) -> str:
    """Return how their vhosts' names begin. The ordinary clients and the stated load have vhosts beside them."""
    return f"{stage.cluster.vhost}.like."


def declare_look_alikes(stage: Stage, inventory: Inventory) -> Iterator[Note]:
    """Declare one queue of each kind, with its exchanges, bindings, policies and dead-letter queues.

    Yield notes on what they represent. Nothing is declared until the first note is requested.
    """
    api = stage.cluster.any_answering().api
    plan = make_plan(inventory, stage.lossy_queues)
    queues: set[Queue] = set()
    for kind in plan.kinds:
        queues.update(kind[0].affected_queues)

    vhosts = {queue.vhost for queue in queues}
    if not vhosts:  # assumed queues will be tested instead, and need a vhost with the user's policies
        vhosts_with_policies = [policy["vhost"] for policy in inventory.policies]
        vhosts = {max(vhosts_with_policies, default="")}

    for vhost in sorted(vhosts):
        suffix = vhost or "assumed"
        test_vhost = get_look_alike_prefix(stage) + suffix
        api.put_vhost(test_vhost)
        api.put_permissions(test_vhost, "rmqha-admin")
        _copy_policies(api, inventory, vhost, test_vhost)
        originals = [queue for queue in queues if queue.vhost == vhost]
        definitions = _build_definitions(inventory, originals, vhost, test_vhost)
        api.ask("POST", f"definitions/{quote(test_vhost, safe='')}", definitions, TIMEOUT)
    yield from _list_notes(plan, queues)


def _copy_policies(api: BrokerApi, inventory: Inventory, vhost: str, test_vhost: str) -> None:
    sections = {"policies": inventory.policies, "operator-policies": api.get("operator-policies")}
    for section, policies in sections.items():
        for policy in policies:
            if policy["vhost"] != vhost:
                continue
            body = _without_federation(policy)
            if body["definition"]:
                path = f"{section}/{quote(test_vhost, safe='')}/{quote(policy['name'], safe='')}"
                api.ask("PUT", path, body, TIMEOUT)


def _without_federation(policy: Entry) -> Entry:
    """Return a policy without federation, which would take messages from the upstream's real queue."""
    body = {key: policy[key] for key in POLICY_KEYS if key in policy}
    definition = policy["definition"]
    body["definition"] = {key: value for key, value in definition.items() if not key.startswith("federation-")}
    return body


def _build_definitions(inventory: Inventory, queues: Sequence[Queue], vhost: str, test_vhost: str) -> Entry:
    """Return the definitions that recreate these queues of ``vhost``, and the routes to them, in ``test_vhost``."""
    exchanges = []
    for exchange in inventory.exchanges:
        is_built_in = not exchange["name"] or exchange["name"].startswith("amq.")
        if exchange["vhost"] == vhost and not is_built_in:
            exchanges.append({**exchange, "vhost": test_vhost})

    queue_names = {queue.name for queue in queues}
    bindings = []
    for binding in inventory.bindings:
        if binding["vhost"] != vhost or not binding["source"]:
            continue
        if binding["destination_type"] != "queue" or binding["destination"] in queue_names:
            bindings.append({**binding, "vhost": test_vhost})

    return {"exchanges": exchanges, "queues": [_define_queue(queue) for queue in queues], "bindings": bindings}


def _define_queue(queue: Queue) -> Entry:
    return {
        "name": queue.name,
        "durable": queue.durable,
        "auto_delete": False,
        "arguments": {**queue.arguments, "x-queue-type": queue.type},
    }


def _list_notes(plan: Plan, imitated: Collection[Queue]) -> Iterator[Note]:
    yield from plan.notes
    for kind in plan.kinds:
        names = tuple(str(target.queue) for target in kind)
        yield Note(TESTED, f"represented by a look-alike of {kind[0].queue}", names)

    auto_deleting = sorted(str(queue) for queue in imitated if queue.auto_delete)
    if auto_deleting:
        text = "its deletion when its last consumer leaves, which its look-alike does not imitate"
        yield Note(NOT_TESTED, text, tuple(auto_deleting))
