"""Finds the losses of a dead-letter route that only a comparison with the deployed files can show.

The rules find the usual ones, for which the names of the former routes are enough: a queue without a dead-letter
exchange, and a route that no longer leads to a queue.
"""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.formats.definitions.dead_letter_routes import EXCHANGE, judge_published_keys
from pytest_rmqha.formats.definitions.declared_queues import DeclaredQueue, get_name, get_object
from pytest_rmqha.model.findings.finding import WARNING, Finding, FindingKind
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.changes import DEAD_LETTERS, SOURCE, TYPE
from pytest_rmqha.model.queues.queue import Queue, quote_name
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.changes.effective_queues import EffectiveQueues
from pytest_rmqha.rules.changes.queue_lines import QueueLines
from pytest_rmqha.rules.definitions.routes import LOST_ROUTE


def find_cut_routes(deployed: EffectiveQueues, tested: EffectiveQueues) -> Iterator[Finding]:
    """Yield a defect for each queue that remains, and whose dead letters no longer all reach a queue."""
    rule = RULES_BY_ID[LOST_ROUTE]
    reasons = {queue: _explain_loss(queue, deployed, tested) for queue in tested.declared if queue in deployed.declared}
    if not any(reasons.values()):
        return
    differences = QueueLines(deployed, tested)
    for queue, reason in reasons.items():
        if reason:
            line = differences.locate_change(queue, [DEAD_LETTERS, SOURCE, TYPE])
            yield Finding(
                file=line.file,
                line=line.line,
                severity=WARNING,
                text=f"{queue} {reason}",
                source=rule.source,
                rule=rule.id,
                fix=rule.fix,
                kind=FindingKind.DEFECT,
                harm=rule.harm,
                subject=str(queue),
            )


def _explain_loss(queue: Queue, deployed: EffectiveQueues, tested: EffectiveQueues) -> str:
    """Return how the queue loses its route, or "" if it keeps it or a rule reports the loss."""
    old = deployed.declared[queue]
    new = tested.declared[queue]
    if not deployed.describe_dead_letters(old.queue):
        return ""
    if new.queue.type == "stream":
        return "becomes a stream, which does not dead-letter"
    if new.queue.setting(EXCHANGE) is None:
        return ""
    if route := tested.unbound_routes.get(queue):
        # The rule names only the route, which a known failure may accept because of other queues.
        is_old_route = route in deployed.unbound_routes.values()
        return f"now sends its dead letters to {route}, which leads to no durable queue" if is_old_route else ""
    if (rivals := _list_rivals(new)) and not _list_rivals(old):
        return f"may get the policy {rivals[0]}, which has the same priority as its own and no dead-letter exchange"

    old_keys = judge_published_keys(deployed.stack.definitions).get(queue)
    new_keys = judge_published_keys(tested.stack.definitions).get(queue, {})
    formerly_routed = new_keys if old_keys is None else [key for key, is_routed in old_keys.items() if is_routed]
    if dropped := [quote_name(key) for key in formerly_routed if new_keys.get(key) is False]:
        return f"no longer has a route for the dead letters with the key {format_list(dropped)}"
    if deployed.trace_dead_letters(queue).queues and _reaches_no_queue(queue, tested):
        return "no longer has a route that leads its dead letters to a queue"
    return ""


def _reaches_no_queue(queue: Queue, stack: EffectiveQueues) -> bool:
    """Return whether the files prove that. They do not show how a plugin's exchange routes, or a message's headers."""
    reach = stack.trace_dead_letters(queue)
    exchanges = stack.stack.routers[queue.vhost].exchanges
    types = {exchanges[name]["type"] for name in reach.exchanges if name in exchanges}
    return not reach.queues and types <= {"direct", "fanout", "topic"}


def _list_rivals(declared: DeclaredQueue) -> list[str]:
    """Return the policies that the broker may choose, and that would leave the queue without a dead-letter exchange."""
    if f"x-{EXCHANGE}" in declared.queue.arguments:
        return []
    names = []
    for policy in declared.candidates:
        if EXCHANGE not in get_object(policy, "definition"):
            _, name = get_name(policy)
            names.append(quote_name(name))
    return names
