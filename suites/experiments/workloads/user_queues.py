"""Access to the user's queues, which are restored to their declared state after an experiment."""

from __future__ import annotations

import base64
import contextlib
import json
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from experiments.baseline.declared_resources import self_deleting_queues
from experiments.workloads.look_alikes import declare_look_alikes
from pytest_rmqha.config.rabbitmq.definitions import read_definitions
from pytest_rmqha.execution.host_names import list_host_names
from pytest_rmqha.lease import LOAD_USER
from pytest_rmqha.queues.assumed import EXPLANATION, assumed_definitions
from pytest_rmqha.queues.passages import ShovelRouter
from pytest_rmqha.queues.plan import Inventory, Plan, make_plan
from pytest_rmqha.queues.queue import Queue, describe
from pytest_rmqha.queues.shovel import Shovel, read_shovels
from pytest_rmqha.steady import VHOST_PREFIX
from pytest_rmqha.testing import ASSUMPTION, Cluster, HarnessError, Node, Note, Stage, ToolFailed, poll_until, seconds

REPORTED_WITHIN = seconds(10)
TIMEOUT = 30
Entry = Mapping[str, Any]

EFFECTIVE_POLICY = "effective_policy_definition"
POLICIES = (
    "base64:encode(iolist_to_binary(rabbit_json:encode([[V, N, "
    "case rabbit_policy:name(Q) of P when is_binary(P) -> P; _ -> null end, "
    "case rabbit_policy:effective_definition(Q) of undefined -> #{}; D -> rabbit_data_coercion:to_map(D) end] "
    "|| Q <- rabbit_amqqueue:list(), amqqueue:get_type(Q) =:= rabbit_quorum_queue, "
    "{resource, V, queue, N} <- [amqqueue:get_name(Q)]])))."
)
"""Reads the policies of quorum queues, which the management API reports only about 5 s after a declaration."""


@dataclass(frozen=True)
class UserQueues:
    """The user's queues as the broker reports them."""

    queues: tuple[Queue, ...]
    unread: tuple[str, ...]  # queues without reported settings, because they expired or have no statistics
    notes: tuple[Note, ...]


@contextlib.contextmanager
def user_queues(stage: Stage, *, only_to_read: bool = False) -> Iterator[UserQueues]:
    """Yield the user's queues. A vhost without a testable queue gets assumed ones for the duration of the block.

    On servers it yields look-alikes, unless the caller wants the queues ``only_to_read``.
    """
    notes: tuple[Note, ...] = ()
    if stage.is_on_servers:
        real = tuple(sorted(map(Queue.from_api, with_policies(stage.cluster, _is_users)), key=str))
        if only_to_read and any(is_judged(stage, queue) for queue in real):
            yield UserQueues(real, (), ())
            return
        exchanges, bindings, policies = (_list(stage, one, _is_users) for one in ("exchanges", "bindings", "policies"))
        notes = tuple(declare_look_alikes(stage, Inventory(real, exchanges, bindings, policies)))
    temporary, is_wanted = restore_deleted(stage), _select(stage)
    entries = with_policies(stage.cluster, is_wanted)
    assumed: Mapping[str, Sequence[Entry]] = {}
    try:
        if assumed := _declare_assumed(stage, [*map(Queue.from_api, entries)]):
            entries = with_policies(stage.cluster, is_wanted)
        read = {(entry["vhost"], entry["name"]) for entry in entries if EFFECTIVE_POLICY in entry}
        expected = temporary | {(entry["vhost"], entry["name"]) for entry in entries if entry.get("durable")}
        unread = (key for key in sorted(expected - read) if not any(one.matches(*key) for one in stage.lossy_queues))
        names = tuple(describe("queue", one["vhost"], one["name"]) for one in assumed.get("queues", ()))
        yield UserQueues(
            tuple(sorted(map(Queue.from_api, entries), key=str)),
            tuple(describe("queue", *key) for key in unread),
            (*notes, Note(ASSUMPTION, EXPLANATION, names)) if assumed else notes,
        )
    finally:
        for section in ("queues", "exchanges"):
            for entry in assumed.get(section, ()):
                delete(stage, section, entry["vhost"], entry["name"])


def is_judged(stage: Stage, queue: Queue) -> bool:
    return queue.durable and not any(one.matches(queue.vhost, queue.name) for one in stage.lossy_queues)


def with_policies(cluster: Cluster, wanted: Callable[[Entry], bool]) -> Sequence[Entry]:
    """Return the wanted queues once the API has their policies, which come with the statistics, or after 10 s."""

    def ask() -> Sequence[Entry]:
        node = cluster.any_answering()
        return fill_in_policies(tuple(filter(wanted, node.api.queues())), node)

    return poll_until(
        ask,
        lambda found: all(EFFECTIVE_POLICY in queue for queue in found),
        what="the policies of each queue in the API",
        within=REPORTED_WITHIN,
        every=0.3,
        ignore=(HarnessError,),
    )


def read_inventory(stage: Stage, queues: Sequence[Queue]) -> Inventory:
    consumers = stage.cluster.any_answering().api.get("consumers", TIMEOUT)
    consumed = {(one["queue"]["vhost"], one["queue"]["name"]) for one in consumers}
    sections = ("exchanges", "bindings", "policies", "parameters")
    exchanges, bindings, policies, parameters = (_list(stage, section) for section in sections)
    for shovel in list_shovels(stage, parameters):
        if shovel.is_internal:  # the API lists no consumer while it reconnects after a fault
            consumed.add((shovel.source_vhost, shovel.source_queue))
    with_consumers = {queue for queue in queues if (queue.vhost, queue.name) in consumed}
    return Inventory(queues, exchanges, bindings, policies, parameters, with_consumers)


def list_shovels(stage: Stage, parameters: Sequence[Entry]) -> list[Shovel]:
    __tracebackhide__ = True  # parameters hold passwords
    if not parameters:
        return []
    return read_shovels(parameters, list_host_names(stage.cluster.nodes, stage.entry_proxies, stage.stack.vip))


def plan_load(stage: Stage, queues: Sequence[Queue]) -> Plan:
    """Plan a load on the queues, on routes from which no shovel brings copies back."""
    inventory = read_inventory(stage, queues)
    router = ShovelRouter(inventory, list_shovels(stage, inventory.parameters))
    return router.reroute(make_plan(inventory, stage.lossy_queues))


def restore_deleted(stage: Stage) -> set[tuple[str, str]]:
    """Redeclare durable auto-delete and expiring queues, as their applications would. Return their vhosts and names."""
    files = stage.stack.configuration.definitions
    temporary = self_deleting_queues(files)
    if not temporary or stage.is_on_servers:
        return set()
    bodies = [read_definitions(file) for file in files]
    queues, exchanges, bindings = (
        [entry for body in bodies for entry in body.get(section, ())] for section in ("queues", "exchanges", "bindings")
    )
    durable = temporary & {(one.get("vhost"), one.get("name")) for one in queues if one.get("durable", True)}
    api = stage.cluster.any_answering().api
    if missing := durable - {(one["vhost"], one["name"]) for one in api.queues()}:
        body = {
            "queues": [one for one in queues if (one["vhost"], one["name"]) in missing],
            "exchanges": [one for one in exchanges if one.get("auto_delete")],
            "bindings": [one for one in bindings if (one["vhost"], one["destination"]) in missing],
        }
        api.ask("POST", "definitions", body, timeout=TIMEOUT + len(missing))
    return durable


@contextlib.contextmanager
def load_access(stage: Stage, queues: Collection[Queue]) -> Iterator[None]:
    """Grant the load client access to the vhosts of these queues within the block, and purge the queues afterwards."""
    vhosts = sorted({queue.vhost for queue in queues} - {stage.cluster.vhost})
    try:
        for vhost in vhosts:
            stage.cluster.any_answering().api.put_permissions(vhost, LOAD_USER)
        yield
    finally:
        for queue in queues:
            delete(stage, "queues", queue.vhost, queue.name, "contents")
        for vhost in vhosts:
            delete(stage, "permissions", vhost, LOAD_USER)


def delete(stage: Stage, *path: str) -> None:
    """Clean up through the API. A failure must not hide the verdict: the steady state check reports a broken queue."""
    with contextlib.suppress(HarnessError, KeyError):
        stage.cluster.any_answering().api.ask("DELETE", "/".join(quote(part, safe="") for part in path), timeout=15)


def _declare_assumed(stage: Stage, queues: Sequence[Queue]) -> Mapping[str, Sequence[Entry]]:
    api = stage.cluster.any_answering().api
    covered = {queue.vhost for queue in queues if is_judged(stage, queue) and queue.type != "stream"}
    vhosts = [one["name"] for one in api.get("vhosts", TIMEOUT) if _select(stage)({"vhost": one["name"]})]
    applied = {(queue.vhost, queue.policy) for queue in queues} if covered else set()
    policies = [
        p for p in _list(stage, "policies") if p["vhost"] not in covered and (p["vhost"], p["name"]) not in applied
    ]
    if covered and not policies:
        return {}
    vhost = None if covered else max(vhosts, default="/")
    definitions = assumed_definitions(vhost, policies, _list(stage, "exchanges"), _list(stage, "bindings"))
    existing = {(queue.vhost, queue.name) for queue in queues}
    definitions["queues"] = [one for one in definitions["queues"] if (one["vhost"], one["name"]) not in existing]
    if not definitions["queues"]:
        return {}
    if not vhosts:
        api.put_vhost("/")
    for name in {entry["vhost"] for entry in definitions["queues"]}:
        own = {section: [one for one in entries if one["vhost"] == name] for section, entries in definitions.items()}
        api.ask("POST", f"definitions/{quote(name, safe='')}" if stage.is_on_servers else "definitions", own, TIMEOUT)
    return definitions


def _list(stage: Stage, section: str, wanted: Callable[[Entry], bool] | None = None) -> list[Entry]:
    return [*filter(wanted or _select(stage), stage.cluster.any_answering().api.get(section, TIMEOUT))]


def _select(stage: Stage) -> Callable[[Entry], bool]:
    """Return the test for the objects that a scenario may load: the user's, or on servers their look-alikes."""
    return (lambda entry: entry["vhost"].startswith(f"{stage.cluster.vhost}.")) if stage.is_on_servers else _is_users


def _is_users(entry: Entry) -> bool:
    return not entry["vhost"].startswith(VHOST_PREFIX) and not entry.get("exclusive")


def fill_in_policies(queues: Sequence[Entry], node: Node) -> Sequence[Entry]:
    """Return the API's queues, with missing quorum queue policies read from the broker if it answers."""
    lacking = {(q["vhost"], q["name"]) for q in queues if EFFECTIVE_POLICY not in q and "online" in q}
    if not lacking:
        return queues
    try:
        rows = json.loads(base64.b64decode(node.evaluate(POLICIES).strip().strip('<">'), validate=True))
    except (ToolFailed, ValueError):
        return queues
    reported = {
        (v, name): {"policy": policy, EFFECTIVE_POLICY: keys} for v, name, policy, keys in rows if (v, name) in lacking
    }
    return tuple({**q, **reported.get((q["vhost"], q["name"]), {})} for q in queues)
