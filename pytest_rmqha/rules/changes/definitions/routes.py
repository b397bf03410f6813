"""Finds the messages that reach a queue today, and no longer do, although the queue stays.

Each witness of the deployed routes is sent through the new ones. A loss is the step at which its way now ends.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from pytest_rmqha.formats.definitions.declared_queues import EntryName, get_object, match_exchange_policies
from pytest_rmqha.formats.definitions.definitions import Entry, get_priority
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.queue import describe, quote_name
from pytest_rmqha.model.queues.routing import BUILT_IN, UNBOUND_KEY, Route, Router
from pytest_rmqha.model.queues.witnesses import Witness
from pytest_rmqha.rules.changes.definitions.broker_fed import find_dead_letter_exchanges
from pytest_rmqha.rules.changes.definitions.defined import Defined, cite
from pytest_rmqha.rules.changes.subjects import name_all
from pytest_rmqha.rules.engine.entries import DefinedEntry

ALTERNATE = "alternate-exchange"
CHOOSING_TYPES = ("x-consistent-hash", "x-modulus-hash", "x-random", "x-local-random")
"""The plugins' exchanges that give each message to one of their queues. A binding's key is at most a weight."""
_BINDING_ENDS = ("vhost", "source", "destination_type", "destination")


class _Step(NamedTuple):
    """A binding, or the way to an alternate exchange. Without a ``kind``, it is a client's way into the exchange."""

    vhost: str
    source: str
    kind: str = ""
    """``queue``, ``exchange`` or ``ALTERNATE``."""
    destination: str = ""
    selector: str = ""


@dataclass
class _Cut:
    """The first witness that no longer takes a step, and all queues that miss a message for that reason."""

    example: Route
    is_dropped: bool
    queues: set[str] = field(default_factory=set)


def compare_routes(old: Defined, new: Defined) -> Iterator[Loss]:
    sections = ("exchanges", "bindings", "policies")
    if all(old.definitions.list_entries(name) == new.definitions.list_entries(name) for name in sections):
        return

    cuts: dict[_Step, _Cut] = {}
    broker_fed = find_dead_letter_exchanges(old)
    alternates = _find_alternate_exchanges(old)
    for exchange, witnesses in old.witnesses.items():
        vhost, _name = exchange
        if not _accepts_publishes(new, exchange) and (exchange in broker_fed or exchange in alternates):
            continue  # it may be replaced, as long as the messages that the broker sends to it arrive
        for witness in witnesses:
            is_dropped = not new.get_router(vhost).reach(witness.route).queues
            if is_dropped and exchange in broker_fed and not (witness.route.headers or witness.passes_plugin):
                continue  # a rule reports that, if a queue's dead letters still need the route
            for step, queues in _find_broken_steps(witness, old, new):
                cuts.setdefault(step, _Cut(witness.route, is_dropped)).queues.update(queues)

    wording = _Wording(old, new)
    for step, cut in cuts.items():
        yield wording.describe_cut(step, cut)
    yield from _compare_lifetimes(old, new)


def _find_alternate_exchanges(side: Defined) -> set[EntryName]:
    alternates = set()
    for vhost, name in side.exchanges:
        router = side.get_router(vhost)
        if name in router.exchanges and (alternate := router.get_alternate(name)):
            alternates.add((vhost, alternate))
    return alternates


def _accepts_publishes(side: Defined, exchange: EntryName) -> bool:
    defined = side.exchanges.get(exchange)
    return not defined.entry.get("internal") if defined else exchange[1].startswith("amq.")


def _find_broken_steps(witness: Witness, old: Defined, new: Defined) -> Iterator[tuple[_Step, set[str]]]:
    """Yield each step that the message takes today and will not, with the remaining queues that then miss it."""
    vhost = witness.vhost
    route = witness.route
    old_router = old.get_router(vhost)
    new_router = new.get_router(vhost)
    remaining = {queue.name for queue in witness.queues if queue.name in new_router.queues}
    if remaining and not _accepts_publishes(new, (vhost, route.exchange)):
        yield _Step(vhost, route.exchange), remaining
        return

    reach = new_router.reach(route)
    missed = remaining - {queue.name for queue in reach.queues}
    for exchange in sorted(old_router.reach(route).exchanges & (reach.exchanges | {route.exchange})):
        lost = remaining if _routes_by_other_rules(exchange, old_router, new_router) else missed
        for step in _list_steps(vhost, exchange, route, old_router) if lost else ():
            if step.kind == "queue":
                queues = {step.destination}
            elif step.destination in reach.exchanges and lost is missed:
                continue  # the way ends further on
            else:
                onward = old_router.reach(Route(step.destination, route.key, route.headers))
                queues = {queue.name for queue in onward.queues}
            if queues & lost:
                yield step, queues & lost
        yield from _compare_plugin_bindings(vhost, exchange, old_router, new_router, remaining - lost)


def _routes_by_other_rules(exchange: str, old: Router, new: Router) -> bool:
    """Return whether the exchange becomes one of a plugin, of which the files do not show how it routes."""
    if exchange not in new.exchanges:
        return False
    kind = new.get_routing_type(exchange)
    return kind not in BUILT_IN and kind != old.get_routing_type(exchange)


def _list_steps(vhost: str, exchange: str, route: Route, router: Router) -> list[_Step]:
    bindings = router.list_matching_bindings(exchange, route)
    if not bindings and (alternate := router.get_alternate(exchange)):
        return [_Step(vhost, exchange, ALTERNATE, alternate)]
    return [_make_step(vhost, binding) for binding in bindings]


def _make_step(vhost: str, binding: Entry) -> _Step:
    return _Step(vhost, binding["source"], binding["destination_type"], binding["destination"], _name_selector(binding))


def _name_selector(binding: Entry) -> str:
    """Return the binding's key, and its arguments if it has any."""
    key = quote_name(str(binding.get("routing_key")))
    stated = get_object(binding, "arguments")
    arguments = {name: value for name, value in stated.items() if isinstance(value, str | int)}
    return f"{key} {json.dumps(arguments, sort_keys=True, ensure_ascii=False)}" if arguments else key


def _compare_plugin_bindings(
    vhost: str, exchange: str, old: Router, new: Router, queues: set[str]
) -> Iterator[tuple[_Step, set[str]]]:
    """Yield the bindings of a plugin's exchange that change. The router assumes that each takes every message."""
    if old.get_routing_type(exchange) in (*BUILT_IN, *CHOOSING_TYPES):
        return
    kept = {_make_step(vhost, binding) for binding in new.list_bindings(exchange)}
    for binding in old.list_bindings(exchange):
        step = _make_step(vhost, binding)
        if step not in kept and step.destination in queues:
            yield step, {step.destination}


def _compare_lifetimes(old: Defined, new: Defined) -> Iterator[Loss]:
    """Yield the exchanges that the broker will now delete with their bindings."""
    for (vhost, name), before in old.exchanges.items():
        after = new.exchanges.get((vhost, name))
        if after is None:
            continue
        exchange = describe("exchange", vhost, name)
        if before.entry.get("durable") is not False and after.entry.get("durable") is False:
            yield Loss(
                subject=f"lifetime of {exchange}: durable -> transient",
                text=f"{exchange} is no longer durable",
                example="after a restart, it can be missing with its bindings",
                before=cite(before, "durable"),
                after=cite(after, "durable"),
            )
        if after.entry.get("auto_delete") and not before.entry.get("auto_delete"):
            yield Loss(
                subject=f"auto_delete of {exchange}: false -> true",
                text=f"{exchange} is deleted when its last binding goes",
                example="publishing to it then fails with NOT_FOUND",
                before=cite(before, "auto_delete"),
                after=cite(after, "auto_delete"),
            )


class _Wording:
    """Words the losses, and finds their lines."""

    def __init__(self, old: Defined, new: Defined) -> None:
        self._old = old
        self._new = new
        self._old_bindings = _index_bindings(old)
        self._between: dict[tuple[str, ...], list[_Step]] = defaultdict(list)
        self._added_by_selector: dict[tuple[str, ...], _Step] = {}
        self._new_bindings = _index_bindings(new)
        for step in self._new_bindings:
            self._between[step[:-1]].append(step)
            if step not in self._old_bindings:
                self._added_by_selector[step.vhost, step.source, step.selector] = step

    def describe_cut(self, step: _Step, cut: _Cut) -> Loss:
        source = describe("exchange", step.vhost, step.source)
        noun = "queue" if len(cut.queues) == 1 else "queues"
        queues = f"{noun} {format_list(sorted(map(quote_name, cut.queues)))}"
        if not step.kind:
            return self._describe_closed_exchange(step, cut, queues)

        outcome = "is confirmed, and reaches no queue" if cut.is_dropped else "no longer arrives there"
        example = f"{describe_message(cut.example)} {outcome}"
        if self._old.get_router(step.vhost).get_routing_type(step.source) not in BUILT_IN or self._becomes_plugin(step):
            example = ""  # the files do not show which messages a plugin's exchange sends where
        if step.kind == ALTERNATE:
            return Loss(
                subject=f"unroutable messages of {source} to {name_all(cut.queues)}",
                text=f"messages that {source} cannot route today no longer reach {queues}",
                example=example,
                before=_cite_alternate(self._old, step),
                after=_cite_alternate(self._new, step),
            )

        successors = self._between[step[:-1]]
        added = [each for each in successors if each not in self._old_bindings]
        now = name_all(each.selector for each in added) or "none"
        if step in successors:
            now = f"type {self._new.get_router(step.vhost).exchanges.get(step.source, {}).get('type')}"
        return Loss(
            subject=f"route from {source} to {step.kind} {quote_name(step.destination)}: {step.selector} -> {now}",
            text=f"messages that {source} routes by the binding {step.selector} no longer all reach {queues}",
            example=example,
            before=_cite_binding(self._old_bindings[step]),
            after=self._cite_successor(step, added),
        )

    def _becomes_plugin(self, step: _Step) -> bool:
        return _routes_by_other_rules(step.source, self._old.get_router(step.vhost), self._new.get_router(step.vhost))

    def _describe_closed_exchange(self, step: _Step, cut: _Cut, queues: str) -> Loss:
        source = describe("exchange", step.vhost, step.source)
        before = self._old.exchanges.get((step.vhost, step.source))
        after = self._new.exchanges.get((step.vhost, step.source))
        change = "internal" if after else "removed"
        state = "now internal" if after else "removed"
        error = "ACCESS_REFUSED" if after else "NOT_FOUND"
        return Loss(
            subject=f"routes from {source} to {name_all(cut.queues)}: exchange {change}",
            text=f"{source} is {state}, so its publishers no longer reach {queues}",
            example=f"{describe_message(cut.example)} fails with {error}",
            before=cite(before, "name") if before else None,
            after=cite(after, "internal") if after else None,
        )

    def _cite_successor(self, step: _Step, added: list[_Step]) -> QuotedLine | None:
        """Cite what takes the binding's place: another type, another key or another destination."""
        before = self._old.exchanges.get((step.vhost, step.source))
        after = self._new.exchanges.get((step.vhost, step.source))
        if before and after and before.entry.get("type") != after.entry.get("type"):
            return cite(after, "type")
        if added:
            return _cite_binding(self._new_bindings[added[0]])
        if redirected := self._added_by_selector.get((step.vhost, step.source, step.selector)):
            return cite(self._new_bindings[redirected], "destination")
        return None


def _index_bindings(side: Defined) -> dict[_Step, DefinedEntry]:
    bindings = {}
    for binding in side.list_entries("bindings"):
        vhost, source, kind, destination = (str(binding.entry.get(key)) for key in _BINDING_ENDS)
        bindings[_Step(vhost, source, kind, destination, _name_selector(binding.entry))] = binding
    return bindings


def _cite_binding(binding: DefinedEntry) -> QuotedLine:
    return cite(binding, "arguments" if binding.settings else "routing_key")


def _cite_alternate(side: Defined, step: _Step) -> QuotedLine | None:
    """Cite the argument or the policy that decides on the exchange's alternate exchange."""
    name = (step.vhost, step.source)
    exchange = side.exchanges.get(name)
    if exchange and ALTERNATE in exchange.settings:
        return cite(exchange, ALTERNATE)
    policies = match_exchange_policies(side.definitions, [name])[name]
    if not policies:
        return None
    policy = side.policies[step.vhost, str(max(policies, key=get_priority).get("name"))]
    return cite(policy, ALTERNATE if ALTERNATE in policy.settings else "name")


def describe_message(route: Route) -> str:
    parts = []
    if route.key != UNBOUND_KEY:
        parts.append(f"the key {quote_name(route.key)}")
    if route.headers:
        parts.append(f"the headers {json.dumps(dict(route.headers), ensure_ascii=False)}")
    marks = " and ".join(parts) or "a key that no binding names"
    return f"a message to exchange {quote_name(route.exchange)} with {marks}"
