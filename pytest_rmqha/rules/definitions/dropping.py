"""Diagnosis rules for definitions under which a healthy broker drops messages: limits, dead letters and bindings."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from pytest_rmqha.formats.definitions.declared_queues import DeclaredQueue
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.queues.plan import MESSAGE_MOVERS
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.routing import DEFAULT_EXCHANGE, WILDCARDS, Route, Router
from pytest_rmqha.rules.definitions import edits
from pytest_rmqha.rules.definitions.edits import MIN_TTL_MILLISECONDS
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.entries import (
    DefaultPolicyEntry,
    DefinedEntry,
    find_policy_doubt,
    list_default_policies,
    list_defined,
)
from pytest_rmqha.rules.engine.examples import Example, FileTexts, definitions_json, queue_json
from pytest_rmqha.rules.engine.rule import Certainty, Match, Place, Prediction, always, finder_rule
from pytest_rmqha.rules.engine.values import measure_too_low

DROPS_MESSAGES = "definitions.drops-messages"
DEAD_LETTER_CYCLE = "definitions.dead-letter-cycle"
CYCLE_IS_DROPPED = "the broker drops a message that expires back into a queue in which it has already expired"
BREAK_CYCLE = (
    "Remove the TTL of the queue that consumers read, and let them reject the messages to be retried. "
    f"{remedies.SET_POLICY_OR_REDECLARE}"
)
HELD_CYCLE = "definitions.held-dead-letter-cycle"
CYCLE_IS_HELD = "with at-least-once dead-lettering, a message that would expire back into a queue is never delivered"
BREAK_HELD_CYCLE = (
    f"{BREAK_CYCLE} Deleting a queue also deletes the messages that it holds back, so save them first: bind a "
    "further queue to its dead-letter exchange, unless that is the default one, and wait some minutes for them all."
)
RELAX_LIMIT = (
    "Raise or remove the limit, dead-letter to a durable queue or, if the loss is intended, list the queue under "
    f"lossy_queues in the agreement. {remedies.SET_POLICY_OR_REDECLARE}"
)
REMOVE_AUTO_DELETE = (
    'Declare the queue with "auto_delete": false or, if the loss is intended, list it under lossy_queues in the '
    f"agreement. {remedies.REDECLARE}"
)

TTL = "message-ttl"
MIN_LENGTH = 100
MINIMA = {
    TTL: MIN_TTL_MILLISECONDS,
    "expires": MIN_TTL_MILLISECONDS,
    "max-length": MIN_LENGTH,
    "max-length-bytes": MIN_LENGTH * 1024,
}
"""What a queue must keep while its consumers reconnect."""


def _list_sources(context: Context) -> list[DefinedEntry]:
    """Return all that can give a queue a setting."""
    return [*list_defined(context, "policies", "parameters", "queues"), *list_default_policies(context)]


def _expires_in_loaded_queue(match: Match) -> bool:
    """Return whether the limit is a TTL, and no shovel or federation link may keep a run from loading the queue."""
    parameters = match.context.stack.definitions.list_entries("parameters")
    return TTL in match.text and not any(entry.get("component") in MESSAGE_MOVERS for entry in parameters)


@finder_rule(
    id=DROPS_MESSAGES,
    title="A queue drops messages while its consumers are away",
    harm=Severity.LOSS,
    pattern=r'.*"(x-)?(message-ttl|expires|max-length(-bytes)?)"',
    symptoms=[Symptom.DROPPED],
    claims={Certainty.DEFECT: always},
    predicts=Prediction("G12", confirmed_on=("3.10",), when=_expires_in_loaded_queue),
    message="drops messages before a consumer can reconnect",
    fix=RELAX_LIMIT,
    edit=edits.keep_messages_longer,
    values=measure_too_low,
    example=Example(before=queue_json({"x-max-length": 10}), after=queue_json({"x-max-length": 100000})),
)
def find_low_limits(context: Context) -> Iterator[Place]:
    """Yield a low limit once for each queue that drops messages at it. Any other low limit is only a suspect."""
    for source in _list_sources(context):
        for key, value in source.settings.items():
            minimum = MINIMA.get(key.removeprefix("x-"))
            if minimum is None or (isinstance(value, int) and value >= minimum):
                continue
            places = list(_place_drops(source, key, context)) if isinstance(value, int) and value >= 0 else []
            yield from places or [source.place(key, at_most=Certainty.SUSPECT)]


def _place_drops(source: DefinedEntry, key: str, context: Context) -> Iterator[Place]:
    limit = key.removeprefix("x-")
    value = source.settings[key]
    effect = _describe_limit(limit, value)
    if isinstance(source, DefaultPolicyEntry):
        effect += "; a vhost gets this policy when it is created, and keeps it as an operator policy"
    queues = source.list_queues(context)
    if (
        not queues
        and source.section != "queues"
        and source.settings.keys().isdisjoint(("dead-letter-exchange", "overflow"))
    ):
        yield source.place(
            key, f"a queue under {source.subject} {effect}", depends_on="the queues that applications declare"
        )

    place = source.place(key)
    for declared in queues:
        queue = declared.queue
        if queue.limit(limit) == value and not _keeps_messages(queue, limit):
            yield replace(
                place, detail=f"{queue} {effect}", subject=str(queue), depends_on=_find_doubt(declared, limit, context)
            )


def _describe_limit(limit: str, value: int) -> str:
    if limit.startswith("max-length"):
        return f"drops its oldest messages at a {limit} of {value}, which a short outage of its consumers can reach"
    duration = f"{value / 1000:g} s ({limit} is in milliseconds)"
    if limit == TTL:
        return f"drops a message after {duration}, and an outage can last longer"
    return f"is deleted with its messages if it is unused for {duration}, and an outage can last longer"


def _keeps_messages(queue: Queue, limit: str) -> bool:
    """Return whether the queue refuses further messages at this limit, or dead-letters them."""
    if limit == "expires":  # a deleted queue dead-letters nothing
        return False
    if limit != TTL and queue.rejects_publishes:
        return True
    return queue.setting("dead-letter-exchange") is not None  # a route that is unbound, or a cycle, has its own rule


def _find_doubt(declared: DeclaredQueue, limit: str, context: Context) -> str:
    if limit == "max-length-bytes":
        return "the size of the messages"
    return find_policy_doubt(declared, context)


_AT_LEAST_ONCE = {"x-queue-type": "quorum", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}


def _build_retry_queues(work_arguments: Mapping[str, object], retry_arguments: Mapping[str, object]) -> FileTexts:
    work = {**work_arguments, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "retry"}
    retry = {"x-message-ttl": 10000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "orders"}
    return definitions_json(
        queues=[
            {"vhost": "/", "name": "orders", "arguments": work},
            {"vhost": "/", "name": "retry", "arguments": {**retry, **retry_arguments}},
        ]
    )


@finder_rule(
    id=DEAD_LETTER_CYCLE,
    title="A dead-letter cycle drops messages",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    source="rabbitmq.com/docs/dlx",
    message=CYCLE_IS_DROPPED,
    fix=BREAK_CYCLE,
    example=Example(before=_build_retry_queues({"x-message-ttl": 5000}, {}), after=_build_retry_queues({}, {})),
)
def find_dead_letter_cycles(context: Context) -> Iterator[Place]:
    for cycle in _list_cycles(context):
        if cycle.holding_queue is None:
            yield cycle.place(f"loses a message after {cycle.seconds:g} s: it expires in a cycle of dead-letter routes")


@finder_rule(
    id=HELD_CYCLE,
    title="A dead-letter cycle never delivers its messages",
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    source="rabbit_fifo_dlx_worker.erl",
    message=CYCLE_IS_HELD,
    fix=BREAK_HELD_CYCLE,
    example=Example(
        before=_build_retry_queues({"x-message-ttl": 5000}, _AT_LEAST_ONCE),
        after=_build_retry_queues({}, _AT_LEAST_ONCE),
    ),
)
def find_held_cycles(context: Context) -> Iterator[Place]:
    for cycle in _list_cycles(context):
        if cycle.holding_queue is not None:
            yield cycle.place(
                f"cannot deliver a message after {cycle.seconds:g} s: it expires in a cycle of dead-letter routes, "
                f"and then stays in the queue {cycle.holding_queue.name}, where no consumer gets it"
            )


@dataclass(frozen=True, kw_only=True)
class _Cycle:
    """A queue whose unconsumed messages expire back into it after these seconds, and the line with its TTL."""

    queue: Queue
    seconds: float
    holding_queue: Queue | None
    ttl_line: Place

    def place(self, harm: str) -> Place:
        return replace(self.ttl_line, detail=f"{self.queue} {harm}", subject=str(self.queue))


def _list_cycles(context: Context) -> Iterator[_Cycle]:
    for source in _list_sources(context):
        key = f"x-{TTL}" if source.section == "queues" else TTL
        for declared in source.list_queues(context):
            queue = declared.queue
            if queue.limit(TTL) != source.settings.get(key) or queue.setting("dead-letter-exchange") is None:
                continue
            router = context.stack.routers[queue.vhost]
            routes = list(router.routes_to(queue)) or [Route(DEFAULT_EXCHANGE, queue.name)]
            route = next((route for route in routes if router.expires_in_cycle(queue, route)), None)
            if route is None:
                continue
            seconds = router.retention(queue, route, horizon=float("inf"))
            doubt = find_policy_doubt(declared, context)
            if seconds * 1000 >= MIN_TTL_MILLISECONDS:
                doubt = "whether its consumers are ever away for that long"
            yield _Cycle(
                queue=queue,
                seconds=seconds,
                holding_queue=find_holding_queue(queue, route, router),
                ttl_line=source.place(key, depends_on=doubt),
            )


def find_holding_queue(queue: Queue, route: Route, router: Router) -> Queue | None:
    """Return the queue that keeps a message which would expire back into ``queue``, or None if it is dropped.

    The last queue of the cycle decides: with at-least-once dead-lettering, it keeps what it cannot pass on.
    """
    routes = {queue: route}
    reached = [queue]
    last_queues = []
    for current in reached:  # breadth-first: the list grows during the loop
        for receiver, onward in router.dead_letter_hops(current, routes[current]).items():
            if receiver == queue:
                last_queues.append(current)
            elif receiver not in routes:
                routes[receiver] = onward
                reached.append(receiver)

    for last in last_queues or [queue]:  # a queue can also dead-letter to itself
        if last.asks_for_safe_dead_lettering and last.setting("overflow") == "reject-publish":
            return last
    return None


def _build_wildcard_binding(exchange_type: str) -> FileTexts:
    return definitions_json(
        queues=[{"vhost": "/", "name": "log"}],
        exchanges=[{"vhost": "/", "name": "events", "type": exchange_type}],
        bindings=[
            {"vhost": "/", "source": "events", "destination": "log", "destination_type": "queue", "routing_key": "#"}
        ],
    )


@finder_rule(
    id="definitions.wildcard-on-direct",
    title="A binding of a direct exchange has a wildcard",
    harm=Severity.LOSS,
    claims={Certainty.RISK: always},
    depends_on="the keys that publishers use",
    source="rabbitmq.com/docs/exchanges",
    message="a direct exchange compares keys literally, so # and * are no wildcards",
    fix=(
        "Bind each routing key by its name, on a running cluster too, or move to a new topic exchange, because the "
        "type of an existing one cannot change."
    ),
    example=Example(before=_build_wildcard_binding("direct"), after=_build_wildcard_binding("topic")),
)
def find_wildcards_on_direct_exchanges(context: Context) -> Iterator[Place]:
    for binding in list_defined(context, "bindings"):
        key = str(binding.entry.get("routing_key"))
        if WILDCARDS.isdisjoint(key.split(".")):
            continue
        vhost = str(binding.entry.get("vhost"))
        exchange = str(binding.entry.get("source"))
        router = context.stack.routers.get(vhost)
        if router and router.exchanges.get(exchange, {}).get("type") == "direct":
            destination = binding.entry.get("destination")
            detail = f'exchange {exchange} is direct, so "{key}" is no wildcard, and {destination} gets only that key'
            subject = f"binding {key} from {exchange} to {destination} in vhost {vhost}"
            yield replace(binding.place("routing_key", detail), subject=subject)
