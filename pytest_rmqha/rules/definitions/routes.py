"""Diagnosis rules for routes that lead to no queue."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.formats.definitions.dead_letter_routes import (
    EXCHANGE,
    ROUTING_KEY,
    DeadLetterRoute,
    list_dead_letter_routes,
)
from pytest_rmqha.formats.definitions.declared_queues import get_name
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.queues.queue import describe, quote_name
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.entries import find_policy_doubt, list_defined
from pytest_rmqha.rules.engine.examples import Example, FileTexts, definitions_json, queue_json
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, describe_unread, finder_rule

UNBOUND_ROUTE = "definitions.unbound-dead-letter-route"
LOST_ROUTE = "definitions.lost-dead-letter-route"
RESERVED_EXCHANGE = "definitions.reserved-dead-letter-exchange"
BIND_ROUTE = (
    "Define the dead-letter exchange, and bind a durable queue to it with this key, in the running cluster too; or "
    'correct the key or the exchange. The default exchange "" has no bindings, so its key must name a queue. '
    f"{remedies.SET_POLICY_OR_REDECLARE}"
)
RENAME_EXCHANGE = (
    'For the default exchange, write "" as dead-letter-exchange, and the name of a queue as dead-letter-routing-key. '
    "Otherwise define an exchange whose name does not begin with amq., bind a durable queue to it, and name that. "
    f"{remedies.SET_POLICY_OR_REDECLARE}"
)
MAX_SHOWN = 3

_BUILT_IN_EXCHANGE = re.compile(r"amq\.(direct|fanout|topic|headers|match|rabbitmq\.(trace|log|event))")
"""Matches ``amq.direct`` and ``amq.rabbitmq.log``, which the broker or a plugin declares."""


def cannot_exist(exchange: object) -> bool:
    """Return whether the name is reserved, so that no client and no import can declare it, and no broker has it."""
    return isinstance(exchange, str) and exchange.startswith("amq.") and not _BUILT_IN_EXCHANGE.fullmatch(exchange)


def choose_remedy(exchange: str) -> tuple[str, str]:
    """Return the rule and the fix for a dead-letter exchange through which a message has reached no queue."""
    return (RESERVED_EXCHANGE, RENAME_EXCHANGE) if cannot_exist(exchange) else (UNBOUND_ROUTE, BIND_ROUTE)


def describe_route(route: DeadLetterRoute) -> str:
    """Return the route for a sentence. Its own name has amq.default for "", which a user must not copy."""
    if route.exchange:
        return str(route)
    exchange = f"the default exchange in vhost {quote_name(route.vhost)}"
    return exchange if route.key is None else f"key {quote_name(route.key)} of {exchange}"


def _build_binding(queue: str, key: str) -> FileTexts:
    arguments = {"x-dead-letter-exchange": "requeue", "x-dead-letter-routing-key": "orders"}
    binding = {"source": "requeue", "destination": queue, "destination_type": "queue", "routing_key": key}
    return definitions_json(
        queues=[{"vhost": "/", "name": "orders"}, {"vhost": "/", "name": "retry", "arguments": arguments}],
        exchanges=[{"vhost": "/", "name": "requeue", "type": "direct"}],
        bindings=[{"vhost": "/", **binding}],
    )


@finder_rule(
    id=UNBOUND_ROUTE,
    title="Dead letters reach no queue",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    source="rabbitmq.com/docs/dlx",
    message="the broker drops a dead letter that no binding routes to a queue",
    fix=BIND_ROUTE,
    example=Example(before=_build_binding("orders", "order"), after=_build_binding("orders", "orders")),
)
def find_unbound_routes(context: Context) -> Iterator[Place]:
    """Yield each route once, as a risk. ``stack_findings`` makes it a defect if it is known to have had a binding."""
    routes = [route for route in list_dead_letter_routes(context.stack.definitions) if route.is_unbound]
    routes_by_first_queue = {route.queues[0]: route for route in routes if not cannot_exist(route.exchange)}
    # An argument takes precedence over a policy.
    for source in list_defined(context, "queues", "policies") if routes else ():
        for declared in source.list_queues(context):
            route = routes_by_first_queue.get(declared.queue)
            key = _name_setting(route, source.section) if route else ""
            if route and key in source.settings:
                del routes_by_first_queue[declared.queue]
                queues = format_list(route.queues, MAX_SHOWN)
                problem = f"{describe_route(route)} leads to no durable queue"
                detail = f"{problem}, so the broker drops the dead letters of {queues}"
                addition = "adds the binding" if route.exchange else "declares the queue"
                place = source.place(key, detail, depends_on=f"whether an application {addition} at run time")
                yield replace(place, subject=str(route))


def _name_setting(route: DeadLetterRoute, section: str) -> str:
    key = EXCHANGE if route.key is None else ROUTING_KEY
    return f"x-{key}" if section == "queues" else key


@finder_rule(
    id=RESERVED_EXCHANGE,
    title="A dead-letter exchange cannot exist",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    source="rabbitmq-server issue 2606",
    message='no client can declare an exchange whose name begins with amq., and the default exchange is named ""',
    fix=RENAME_EXCHANGE,
    example=Example(
        before=queue_json({f"x-{EXCHANGE}": "amq.default"}), after=queue_json({f"x-{EXCHANGE}": "amq.fanout"})
    ),
)
def find_reserved_exchanges(context: Context) -> Iterator[Place]:
    """Yield the line for each queue that uses it. For a policy that no declared queue uses, yield a risk."""
    for source in list_defined(context, "queues", "policies"):
        is_argument = source.section == "queues"
        key = f"x-{EXCHANGE}" if is_argument else EXCHANGE
        exchange = source.settings.get(key)
        if not cannot_exist(exchange):
            continue
        detail = f"the exchange {exchange} cannot exist, so dead letters reach no queue"
        if exchange == "amq.default":
            detail += '; the default exchange is named ""'

        # An argument takes precedence over a policy, and a stream has no dead letters.
        users = [each for each in source.list_queues(context) if is_argument or f"x-{key}" not in each.queue.arguments]
        users = [declared for declared in users if declared.queue.type != "stream"]
        for declared in users:
            doubt = "" if is_argument else find_policy_doubt(declared, context)
            yield replace(source.place(key, detail, depends_on=doubt), subject=str(declared.queue))
        if not users and not is_argument:
            yield source.place(key, detail, depends_on="whether an application declares a queue that gets the policy")


@finder_rule(
    id=LOST_ROUTE,
    title="A queue has lost its dead-letter route",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    source="rabbitmq.com/docs/dlx",
    message="a queue whose dead-letter exchange a change has removed drops the messages that are rejected or expire",
    fix=(
        "Set dead-letter-exchange again, in the queue's arguments or in the one policy that applies to it. "
        f"{remedies.SET_POLICY_OR_REDECLARE}"
    ),
    example=Example(before=queue_json({}), after=queue_json({"x-dead-letter-exchange": "failed"})),
)
def find_queues_without_route(context: Context) -> Iterator[Place]:
    """Yield each queue that has no dead-letter exchange. ``stack_findings`` keeps those that are known to have had one.

    The place is the queue's policy, which may have displaced another, or else the queue.
    """
    for source in list_defined(context, "queues", "policies"):
        for declared in source.list_queues(context):
            queue = declared.queue
            section = "policies" if queue.policy else "queues"
            if source.section != section or queue.setting(EXCHANGE) is not None or queue.type == "stream":
                continue
            detail = "neither an argument nor a policy sets a dead-letter exchange"
            if queue.policy:
                detail = f"the policy {quote_name(queue.policy)} applies, and sets no dead-letter exchange"
            place = source.place("name", detail, depends_on="whether the queue had a dead-letter route")
            yield replace(place, subject=str(queue))


@finder_rule(
    id="definitions.binding-without-queue",
    title="A binding leads to a queue that is not defined",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    source="rabbit_definitions.erl",
    message="RabbitMQ 4 refuses to import a binding whose queue is missing, and earlier releases drop it silently",
    fix="Define the queue, or remove the binding.",
    example=Example(before=_build_binding("order", "orders"), after=_build_binding("orders", "orders")),
)
def find_bindings_without_queue(context: Context) -> Iterator[Place]:
    queues = {get_name(queue) for queue in context.stack.definitions.list_entries("queues")}
    files = context.stack.configuration
    doubt = describe_unread(files.unread_definitions) if files else ""
    for binding in list_defined(context, "bindings"):
        entry = binding.entry
        vhost = str(entry.get("vhost"))
        name = str(entry.get("destination"))
        is_server_named = name.startswith("amq.")  # rabbitmqctl exports the bindings of exclusive queues
        if entry.get("destination_type") == "queue" and (vhost, name) not in queues and not is_server_named:
            subject = f"binding from {entry.get('source')} to {describe('queue', vhost, name)}"
            detail = f"the {subject} cannot be imported, because that queue is not defined"
            yield replace(binding.place("destination", detail, depends_on=doubt), subject=subject)
