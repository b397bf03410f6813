"""Diagnosis rules for dead-lettering that the definitions ask for, and that the broker does not give."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import replace
from functools import lru_cache

from pytest_rmqha.formats.definitions.dead_letter_routes import EXCHANGE, ROUTING_KEY
from pytest_rmqha.formats.definitions.declared_queues import DeclaredQueue, EntryName, get_name, get_object
from pytest_rmqha.formats.definitions.definitions import Entry
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.queues.effective import get_unsupported_keys
from pytest_rmqha.model.queues.queue import DEAD_LETTER_STRATEGY, Queue, quote_name
from pytest_rmqha.model.queues.routing import DEFAULT_EXCHANGE, Router
from pytest_rmqha.rules.definitions.unapplied_policies import VOIDED_POLICY
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.entries import DefinedEntry, find_policy_doubt, list_defined
from pytest_rmqha.rules.engine.examples import Example, FileTexts, definitions_json, queue_json
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, finder_rule

DOWNGRADED = "definitions.downgraded-dead-lettering"
FALLS_BACK = "without the overflow setting reject-publish, the broker dead-letters at most once"
REJECT_PUBLISH = (
    "Set overflow to reject-publish in the policy that applies to the queue, in place of any other value. A policy "
    "wins over the argument x-overflow. The queue's publishers must then expect a full queue to reject messages. "
    f"{remedies.SET_POLICY_OR_REDECLARE}"
)
_AT_LEAST_ONCE = {"x-queue-type": "quorum", f"x-{EXCHANGE}": "failed", f"x-{DEAD_LETTER_STRATEGY}": "at-least-once"}


@finder_rule(
    id=DOWNGRADED,
    title="At-least-once dead-lettering is not in effect",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    source="rabbitmq.com/docs/quorum-queues",
    message=FALLS_BACK,
    fix=REJECT_PUBLISH,
    example=Example(
        before=queue_json(_AT_LEAST_ONCE), after=queue_json({**_AT_LEAST_ONCE, "x-overflow": "reject-publish"})
    ),
)
def find_downgraded_dead_lettering(context: Context) -> Iterator[Place]:
    series = context.stack.series
    if series is not None and releases.SAFE_DEAD_LETTERING.is_missing_from(series.name):
        return
    matching_policies: set[EntryName] = set()
    for declared in context.stack.queues:
        matching_policies.update(map(get_name, (*declared.candidates, *declared.outranked, *declared.voided)))

    for source in list_defined(context, "queues", "policies"):
        for declared in source.list_queues(context):
            queue = declared.queue
            is_argument = f"x-{DEAD_LETTER_STRATEGY}" in queue.arguments  # which takes precedence over a policy
            if is_argument != (source.section == "queues"):
                continue
            if queue.asks_for_safe_dead_lettering and not queue.rejects_publishes:
                key = f"x-{DEAD_LETTER_STRATEGY}" if is_argument else DEAD_LETTER_STRATEGY
                detail = f"{queue} can lose dead letters when a broker fails: {FALLS_BACK}"
                doubt = find_policy_doubt(declared, context)
                yield replace(source.place(key, detail, depends_on=doubt), subject=str(queue))
        if source.section == "policies" and _asks_in_vain(source) and get_name(source.entry) not in matching_policies:
            detail = f"a quorum queue under {source.subject} can lose dead letters when a broker fails: {FALLS_BACK}"
            yield source.place(DEAD_LETTER_STRATEGY, detail, depends_on="the queues that applications declare")


def _asks_in_vain(policy: DefinedEntry) -> bool:
    """Return whether the policy asks quorum queues to dead-letter at least once, without the overflow for that."""
    covers_quorum_queues = policy.entry.get("apply-to", "all") in ("all", "queues", "quorum_queues")
    is_asked = policy.settings.get(DEAD_LETTER_STRATEGY) == "at-least-once"
    return covers_quorum_queues and is_asked and policy.settings.get("overflow") != "reject-publish"


def _build_two_policies(cap: dict[str, object]) -> FileTexts:
    return definitions_json(
        queues=[{"vhost": "/", "name": "orders"}],
        policies=[
            {"vhost": "/", "name": "dlx", "pattern": "^orders", "priority": 1, "definition": {EXCHANGE: "failed"}},
            {"vhost": "/", "name": "cap", "pattern": "^orders$", "priority": 10, "definition": cap},
        ],
    )


@finder_rule(
    id="definitions.hidden-dead-lettering",
    title="A policy outranks the one that gives a queue its dead-lettering",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    source="rabbitmq.com/docs/parameters",
    message="only the policy with the highest priority applies to a queue, so the other one's keys have no effect",
    fix=(
        "Copy the dead-letter and overflow keys of the outranked policy into this one or, if the loss is intended, "
        f"list the queue under lossy_queues in the agreement. {remedies.SET_POLICY}"
    ),
    example=Example(
        before=_build_two_policies({"max-length": 100000}),
        after=_build_two_policies({"max-length": 100000, EXCHANGE: "failed"}),
    ),
)
def find_hidden_dead_lettering(context: Context) -> Iterator[Place]:
    """Yield the applied policy. It is a defect if a length limit then drops messages, and otherwise a risk."""
    queues_by_policy: dict[EntryName, list[tuple[DeclaredQueue, Queue]]] = {}
    for declared in context.stack.queues:
        for queue in declared.possible_queues:
            queues_by_policy.setdefault((queue.vhost, queue.policy), []).append((declared, queue))

    for source in list_defined(context, "policies"):
        for declared, queue in queues_by_policy.get(get_name(source.entry), []):
            hidden = _find_hidden_policy(queue, declared, context)
            if hidden is None:
                continue
            effect, doubt = _describe_drops(queue, declared, context)
            _vhost, hidden_name = get_name(hidden)
            relation = "may be chosen over" if hidden in declared.candidates else "outranks"
            policies = f"the policy {quote_name(queue.policy)} {relation} {quote_name(hidden_name)}"
            detail = f"{policies}, so {queue} has no dead-letter exchange, and {effect}"
            yield replace(source.place("name", detail, depends_on=doubt), subject=str(queue))


def _describe_drops(queue: Queue, declared: DeclaredQueue, context: Context) -> tuple[str, str]:
    """Return what a queue without a dead-letter exchange drops, and what that harm depends on."""
    doubt = find_policy_doubt(declared, context)
    if _drops_when_full(queue):
        return "drops its oldest messages when it is full", doubt
    return "drops the messages that are rejected or expire", doubt or "whether its messages are ever rejected or expire"


def _build_quorum_policy(definition: dict[str, object]) -> FileTexts:
    return definitions_json(
        queues=[{"vhost": "/", "name": "orders", "arguments": {"x-queue-type": "quorum", "x-max-length": 100000}}],
        policies=[{"vhost": "/", "name": "dlx", "pattern": "^orders", "definition": definition}],
    )


@finder_rule(
    id=VOIDED_POLICY,
    title="A queue ignores a whole policy because of one key",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    source="rabbit_queue_type.erl",
    message="the broker does not apply a policy to a queue whose type lacks one of its keys",
    fix=f"Remove that key from the policy, or give the queues of this type a policy without it. {remedies.SET_POLICY}",
    example=Example(
        before=_build_quorum_policy({EXCHANGE: "failed", "max-age": "7D"}),
        after=_build_quorum_policy({EXCHANGE: "failed"}),
    ),
)
def find_voided_dead_lettering(context: Context) -> Iterator[Place]:
    """Yield each key that keeps a policy's dead-letter exchange from a queue."""
    policies = {get_name(policy.entry): policy for policy in list_defined(context, "policies")}
    for declared in context.stack.queues:
        queue = declared.queue
        if not declared.voided or queue.type == "stream" or queue.setting(EXCHANGE) is not None:
            continue
        for entry in declared.voided:
            policy = policies.get(get_name(entry))
            if policy is None or EXCHANGE not in policy.settings:
                continue
            if _receives_dead_letters(queue, policy.settings, context):
                continue
            effect, doubt = _describe_drops(queue, declared, context)
            _vhost, name = get_name(policy.entry)
            for key in sorted(policy.settings.keys() & get_unsupported_keys(queue.type, queue.release)):
                detail = (
                    f"a {queue.type} queue does not support {key}, so {queue} ignores the policy {quote_name(name)} "
                    f"with its dead-letter exchange, and {effect}"
                )
                yield replace(policy.place(key, detail, depends_on=doubt), subject=str(queue))


def _find_hidden_policy(queue: Queue, declared: DeclaredQueue, context: Context) -> Entry | None:
    """Return a policy of the same or a lower priority that has the dead-letter exchange which the queue lacks."""
    if queue.type == "stream" or queue.setting(EXCHANGE) is not None:
        return None
    for policy in (*declared.candidates, *declared.outranked):
        definition = get_object(policy, "definition")
        if EXCHANGE in definition and not _receives_dead_letters(queue, definition, context):
            return policy
    return None


def _receives_dead_letters(queue: Queue, definition: Entry, context: Context) -> bool:
    """Return whether the policy may dead-letter to this queue, which is then exempt on purpose, to avoid a cycle."""
    exchange = str(definition[EXCHANGE])
    if exchange == DEFAULT_EXCHANGE:
        return definition.get(ROUTING_KEY) == queue.name
    return queue.name in _collect_queues_behind(context.stack.routers[queue.vhost], exchange)


@lru_cache(maxsize=64)
def _collect_queues_behind(router: Router, exchange: str) -> frozenset[str]:
    """Return the queues that some key can reach from an exchange, through bindings and alternate exchanges."""
    queues = set()
    passed = set()
    pending = [exchange]
    while pending:
        name = pending.pop()
        if name in passed or name not in router.exchanges:
            continue
        passed.add(name)
        if alternate := router.get_alternate(name):
            pending.append(alternate)
        for binding in router.list_bindings(name):
            if binding["destination_type"] == "queue":
                queues.add(binding["destination"])
            else:
                pending.append(binding["destination"])
    return frozenset(queues)


def _drops_when_full(queue: Queue) -> bool:
    return math.isfinite(queue.capacity(message_size=1)) and not queue.rejects_publishes
