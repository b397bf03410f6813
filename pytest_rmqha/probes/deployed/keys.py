"""Publishes the keys of the deployed files through the new exchanges, and reads from the broker's tracer where they go.

The messages are never committed, so no queue gets one. As in the plan, it is a loss if a key misses a queue, or if an
exchange's new type sends it to a further queue of the deployed files. A new binding may do the latter.
"""

from __future__ import annotations

import contextlib
import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from pytest_rmqha.formats.definitions.published_routes import list_published_routes, resolve_client_routers
from pytest_rmqha.model.findings.loss import ON_BROKER, Loss
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.queue import Queue, describe, quote_name
from pytest_rmqha.model.queues.routing import Route, Router
from pytest_rmqha.model.queues.witnesses import Witness
from pytest_rmqha.probes.definitions.routes import interleave
from pytest_rmqha.probes.deployed.tally import Name, Tally, list_objects, quote_entries
from pytest_rmqha.rules.changes.revision import Revision
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import TIMEOUT, restore_deleted
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.stack.node import format_erlang_bytes

MAX_MESSAGES = 5000
UNTRIED = "its routes in the deployed files, because"
MISREAD = "test messages took another way than its unchanged bindings suggest, which is no effect of the change"


def publish_deployed_keys(stage: Stage, deployed: Revision, tested: Revision) -> Tally:
    """Return what has become of each pair of a message and a queue that it reached, and that still exists."""
    tally = Tally()
    routers = resolve_client_routers(tested.stack.definitions)
    changed = _find_changed_exchanges(deployed, tested)
    witnesses = _list_triable_witnesses(stage, deployed, routers, tally)
    witnesses_by_vhost = defaultdict(list)
    for witness in _choose_witnesses(witnesses, routers, changed, tally):
        witnesses_by_vhost[witness.vhost].append(witness)
    if not witnesses_by_vhost:
        return tally

    node = stage.cluster.any_answering()
    traces = {}
    with _tracing(node, witnesses_by_vhost):
        for vhost, own_witnesses in witnesses_by_vhost.items():
            traces[vhost] = node.api.trace_routes(vhost, [witness.route for witness in own_witnesses])

    is_same_series = deployed.series.name == tested.series.name
    for vhost, own_witnesses in witnesses_by_vhost.items():
        for (exchange, queue), routes in _compare(own_witnesses, traces[vhost], routers[vhost], tally).items():
            if is_same_series and not _passes_any(routers[vhost], routes, changed[vhost]):
                tally.note_untried(f"some of {UNTRIED} {MISREAD}", [describe("exchange", vhost, exchange)])
            else:
                tally.lost_on_broker += len(routes)
                tally.losses.append(_describe_loss(queue, routes, deployed, tested))
        _compare_further_queues(vhost, traces[vhost] or {}, deployed, tested, tally)
    return tally


def _compare_further_queues(
    vhost: str, trace: Mapping[Route, frozenset[str]], deployed: Revision, tested: Revision, tally: Tally
) -> None:
    """Count the messages that reach further queues. Add a loss if a new type does that, unlike in the files."""
    old = resolve_client_routers(deployed.stack.definitions)[vhost]
    new = resolve_client_routers(tested.stack.definitions)[vhost]
    shared_exchanges = old.exchanges.keys() & new.exchanges.keys()
    retyped = {name for name in shared_exchanges if old.get_routing_type(name) != new.get_routing_type(name)}
    unforeseen: dict[tuple[str, Queue], list[Route]] = defaultdict(list)
    for route, names in trace.items():
        further = {old.queues[name] for name in names if name in old.queues} - old.reach(route).queues
        passes_new_type = _passes_any(new, [route], retyped)
        for queue in sorted(further, key=str):
            if queue in new.reach(route).queues:
                tally.further_as_planned += 1
            elif passes_new_type:
                tally.further_on_broker += 1
                unforeseen[route.exchange, queue].append(route)
    for (_exchange, queue), routes in unforeseen.items():
        tally.losses.append(_describe_further_queue(queue, routes, deployed, tested))


def _find_changed_exchanges(deployed: Revision, tested: Revision) -> defaultdict[str, set[str]]:
    """Return, by vhost, the exchanges at which the change can take a route away.

    A new binding or a policy can do so only at one that has an alternate, which gets what no binding routes.
    """
    changed: defaultdict[str, set[str]] = defaultdict(set)
    for exchange in _list_changed(deployed, tested, "exchanges"):
        changed[exchange.get("vhost")].add(exchange.get("name"))
    for binding in _subtract(deployed, tested, "bindings"):
        changed[binding.get("vhost")].add(binding.get("source"))

    others = [*_subtract(tested, deployed, "bindings"), *_list_changed(deployed, tested, "policies")]
    for vhost in {entry.get("vhost") for entry in others}:
        if router := resolve_client_routers(tested.stack.definitions).get(vhost):
            changed[vhost].update(name for name in router.exchanges if router.get_alternate(name))
    return changed


def _list_changed(deployed: Revision, tested: Revision, section: str) -> list[Any]:
    return [*_subtract(deployed, tested, section), *_subtract(tested, deployed, section)]


def _subtract(first: Revision, second: Revision, section: str) -> list[Any]:
    """Return the entries of a section that only the first has."""
    others = {json.dumps(entry, sort_keys=True) for entry in second.stack.definitions.list_entries(section)}
    entries = first.stack.definitions.list_entries(section)
    return [entry for entry in entries if json.dumps(entry, sort_keys=True) not in others]


def _passes_any(router: Router, routes: Iterable[Route], exchanges: set[str]) -> bool:
    """Return whether one of the routes begins at one of these exchanges, or leads through one."""
    return any(route.exchange in exchanges or exchanges & router.reach(route).exchanges for route in routes)


def _list_triable_witnesses(
    stage: Stage, deployed: Revision, routers: Mapping[str, Router], tally: Tally
) -> list[Witness]:
    """Return the messages that can be tried, each with the queues that it must still reach."""
    restore_deleted(stage)
    queues = list_objects(stage, "queues")
    exchanges = list_objects(stage, "exchanges")
    triable = []
    untried: dict[str, list[str]] = defaultdict(list)
    for witness in list_published_routes(deployed.stack.definitions):
        router = routers.get(witness.vhost)
        remaining = {queue for queue in witness.queues if router and queue.name in router.queues}
        if router is None or not remaining:
            continue
        present = frozenset(queue for queue in remaining if (queue.vhost, queue.name) in queues)
        untried["the copy lacks it"] += sorted(map(str, remaining - present))
        if obstacle := _find_obstacle(witness, router, exchanges):
            untried[obstacle].append(_name_exchange(witness))
        elif present:
            triable.append(replace(witness, queues=present))

    for why, subjects in untried.items():
        tally.note_untried(f"some of {UNTRIED} {why}", subjects)
    return triable


def _choose_witnesses(
    witnesses: Sequence[Witness], routers: Mapping[str, Router], changed: Mapping[str, set[str]], tally: Tally
) -> list[Witness]:
    """Return at most ``MAX_MESSAGES``, first those that pass a changed exchange."""
    ordered = interleave(witnesses, lambda witness: (witness.route.exchange, witness.queues))
    ordered.sort(key=lambda witness: not _passes_any(routers[witness.vhost], [witness.route], changed[witness.vhost]))
    omitted = map(_name_exchange, ordered[MAX_MESSAGES:])
    tally.note_untried(f"some of {UNTRIED} at most {MAX_MESSAGES} messages are published", omitted)
    return ordered[:MAX_MESSAGES]


def _find_obstacle(witness: Witness, router: Router, exchanges: Collection[Name]) -> str:
    if witness.passes_plugin:
        return "a plugin's exchange may route by rules of its own"
    if any((witness.vhost, name) not in exchanges for name in router.reach(witness.route).exchanges):
        return "the copy lacks an exchange on the way"
    return ""


def _name_exchange(witness: Witness) -> str:
    return describe("exchange", witness.vhost, witness.route.exchange)


@contextlib.contextmanager
def _tracing(node: Node, vhosts: Collection[str]) -> Iterator[None]:
    """Let the node trace these vhosts within the block. The management API would also reset a vhost's metadata."""
    traced = {vhost["name"] for vhost in node.api.get("vhosts", TIMEOUT) if vhost.get("tracing")}
    names = ", ".join(f"<<{format_erlang_bytes(vhost)}>>" for vhost in vhosts if vhost not in traced)
    try:
        node.evaluate(f"[rabbit_trace:start(Vhost) || Vhost <- [{names}]].")
        yield
    finally:
        node.evaluate(f"[rabbit_trace:stop(Vhost) || Vhost <- [{names}]].")


def _compare(
    witnesses: Sequence[Witness], trace: Mapping[Route, frozenset[str]] | None, router: Router, tally: Tally
) -> dict[tuple[str, Queue], list[Route]]:
    """Return the routes that only the broker misses, by their exchange and their queue. Count the others."""
    if trace is None:
        tally.note_untried(f"{UNTRIED} its vhost admits no connection", map(_name_exchange, witnesses))
        return {}
    if not trace:
        vhost = quote_name(witnesses[0].vhost)
        tally.missing_evidence.append(f"the broker traced none of the messages in vhost {vhost}. Repeat the run")
    untraced = [_name_exchange(witness) for witness in witnesses if witness.route not in trace]
    tally.note_untried(f"some of {UNTRIED} the broker did not trace the messages", untraced)

    missed = defaultdict(list)
    for witness in witnesses:
        route = witness.route
        if route not in trace:
            continue
        for queue in sorted(witness.queues, key=str):
            if queue.name in trace[route]:
                tally.kept += 1
            elif _is_routed_by_files(router, route, queue):
                missed[route.exchange, queue].append(route)
            else:
                tally.lost_as_planned += 1
    return missed


def _is_routed_by_files(router: Router, route: Route, queue: Queue) -> bool:
    return queue in router.reach(route).queues and not router.exchanges[route.exchange].get("internal")


def _describe_loss(queue: Queue, routes: Sequence[Route], deployed: Revision, tested: Revision) -> Loss:
    exchange = describe("exchange", queue.vhost, routes[0].exchange)
    messages = sorted(map(_describe_message, routes))
    binding = {"vhost": queue.vhost, "destination": queue.name, "source": routes[0].exchange}
    return Loss(
        subject=f"{ON_BROKER}route from {exchange} to {queue}: {format_list(messages, len(messages))}",
        text=f"The broker does not route some messages from {exchange} to {queue}, although the files suggest it",
        example=f"a message with {_describe_message(routes[0])} did not reach that queue",
        before=next(quote_entries(deployed, "bindings", binding, "routing_key"), None),
        after=next(quote_entries(tested, "bindings", binding, "routing_key"), None),
    )


def _describe_further_queue(queue: Queue, routes: Sequence[Route], deployed: Revision, tested: Revision) -> Loss:
    exchange = describe("exchange", queue.vhost, routes[0].exchange)
    messages = sorted(map(_describe_message, routes))
    entry = {"vhost": queue.vhost, "name": routes[0].exchange}
    return Loss(
        subject=f"{ON_BROKER}further messages from {exchange} for {queue}: {format_list(messages, len(messages))}",
        text=f"The broker routes further messages from {exchange} to {queue}, although the files do not suggest it",
        example=f"a message with {_describe_message(routes[0])} also reached that queue",
        before=next(quote_entries(deployed, "exchanges", entry, "type"), None),
        after=next(quote_entries(tested, "exchanges", entry, "type"), None),
    )


def _describe_message(route: Route) -> str:
    key = f'key "{route.key}"'
    return f"{key} and headers {json.dumps(dict(route.headers), sort_keys=True)}" if route.headers else key
