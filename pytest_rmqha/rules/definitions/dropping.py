"""Diagnosis rules for definitions under which a healthy broker drops messages: limits, dead letters and bindings."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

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
from pytest_rmqha.rules.engine.entries import DefinedEntry, find_policy_doubt, list_defined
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
_SOURCES_OF_SETTINGS = ("policies", "parameters", "queues")


def _expires_in_loaded_queue(match: Match) -> bool:
    """Return whether the limit is a TTL, and no shovel or federation link may keep a run from loading the queue."""
    parameters = match.context.stack.definitions.list_entries("parameters")
    return TTL in match.text and not any(entry.get("component") in MESSAGE_MOVERS for entry in parameters)


@finder_rule(
    id=DROPS_MESSAGES,
    title="A queue drops messages while its consumers are away",
    severity=Severity.LOSS,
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
    for source in list_defined(context, *_SOURCES_OF_SETTINGS):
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


def _build_retry_queues(work_arguments: dict[str, object]) -> FileTexts:
    work = {**work_arguments, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "retry"}
    retry = {"x-message-ttl": 10000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "orders"}
    return definitions_json(
        queues=[
            {"vhost": "/", "name": "orders", "arguments": work},
            {"vhost": "/", "name": "retry", "arguments": retry},
        ]
    )


@finder_rule(
    id=DEAD_LETTER_CYCLE,
    title="A dead-letter cycle drops messages",
    severity=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    source="rabbitmq.com/docs/dlx",
    message=CYCLE_IS_DROPPED,
    fix=BREAK_CYCLE,
    example=Example(before=_build_retry_queues({"x-message-ttl": 5000}), after=_build_retry_queues({})),
)
def find_dead_letter_cycles(context: Context) -> Iterator[Place]:
    for source in list_defined(context, *_SOURCES_OF_SETTINGS):
        key = f"x-{TTL}" if source.section == "queues" else TTL
        for declared in source.list_queues(context):
            queue = declared.queue
            if queue.limit(TTL) != source.settings.get(key) or queue.setting("dead-letter-exchange") is None:
                continue
            seconds = _measure_cycle(queue, context.stack.routers[queue.vhost])
            if seconds is None:
                continue
            doubt = find_policy_doubt(declared, context)
            if seconds * 1000 >= MIN_TTL_MILLISECONDS:
                doubt = "whether its consumers are ever away for that long"
            detail = f"{queue} loses a message after {seconds:g} s: it expires in a cycle of dead-letter routes"
            yield replace(source.place(key, detail, depends_on=doubt), subject=str(queue))


def _measure_cycle(queue: Queue, router: Router) -> float | None:
    """Return the seconds after which a cycle drops an unconsumed message, or None if there is no such cycle."""
    for route in list(router.routes_to(queue)) or [Route(DEFAULT_EXCHANGE, queue.name)]:
        if router.expires_in_cycle(queue, route):
            return router.retention(queue, route, horizon=float("inf"))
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
    severity=Severity.LOSS,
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
