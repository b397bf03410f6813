"""Defines the queues that applications are assumed to declare, in vhosts for which the configuration declares none."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from pytest_rmqha.base.user_patterns import match_name
from pytest_rmqha.model.queues.example_names import make_literal
from pytest_rmqha.model.queues.routing import DEFAULT_EXCHANGE, Entry

NAME = "rmqha-application"
DEAD_LETTERS = "rmqha-dead-letters"
QUORUM = {"x-queue-type": "quorum"}
EXPLANATION = (
    "this vhost has no durable queue to load, so applications are assumed to declare durable quorum queues, or "
    "classic queues where a policy mirrors them. Any other classic queue has one replica and is not highly available"
)

_QueueArguments = dict[tuple[str, str], dict[str, str]]
"""The arguments of each queue, by vhost and name."""


def assumed_definitions(
    vhost: str | None, policies: Sequence[Entry], exchanges: Sequence[Entry], bindings: Sequence[Entry]
) -> dict[str, list[Any]]:
    """Return a queue for each distinct policy, and a quorum queue in ``vhost`` unless a policy mirrors queues.

    An application that declares its queues declares its dead-letter queue too, so an unbound dead-letter exchange gets
    one.
    """
    queues: _QueueArguments = {}
    bound_exchanges = {(binding["vhost"], binding["source"]) for binding in bindings}
    new_bindings = []
    for policy in _list_distinct(policies):
        name = _choose_queue_name(policy)
        if not name:
            continue

        policy_vhost = policy["vhost"]
        definition = policy["definition"]
        if "ha-mode" in definition:
            queues[policy_vhost, name] = {}  # no arguments make a classic queue, which the policy mirrors
        else:
            queues.setdefault((policy_vhost, name), QUORUM)

        exchange = definition.get("dead-letter-exchange")
        key = definition.get("dead-letter-routing-key", name)
        if exchange == DEFAULT_EXCHANGE:  # it routes to the queue that the key names
            queues.setdefault((policy_vhost, key), QUORUM)
        elif exchange and (policy_vhost, exchange) not in bound_exchanges:
            new_bindings.append(_define_dead_letter_binding(policy_vhost, exchange, key))
            queues[policy_vhost, DEAD_LETTERS] = QUORUM

    has_mirrored_queue = any(arguments != QUORUM for arguments in queues.values())
    if vhost is not None and not has_mirrored_queue:
        queues[vhost, NAME] = QUORUM
    return {
        "queues": _define_queues(queues),
        "exchanges": _define_missing_exchanges(new_bindings, exchanges),
        "bindings": new_bindings,
    }


def _list_distinct(policies: Sequence[Entry]) -> list[Entry]:
    """Return one policy for each combination of definition and apply-to."""
    by_effect = {}
    for policy in policies:
        effect = json.dumps([policy["definition"], policy.get("apply-to")], sort_keys=True)
        by_effect[effect] = policy
    return list(by_effect.values())


def _choose_queue_name(policy: Entry) -> str:
    """Return the name of an assumed queue to which the policy would apply, or an empty string."""
    assumed_type = "classic_queues" if "ha-mode" in policy["definition"] else "quorum_queues"
    if policy.get("apply-to", "all") not in ("all", "queues", assumed_type):
        return ""
    return example_name(policy["pattern"])


def _define_durable(vhost: str, name: str, **attributes: object) -> Entry:
    return {"durable": True, "auto_delete": False, "arguments": {}, "vhost": vhost, "name": name, **attributes}


def _define_queues(queues: _QueueArguments) -> list[Entry]:
    return [_define_durable(vhost, name, arguments=arguments) for (vhost, name), arguments in queues.items()]


def _define_missing_exchanges(bindings: Sequence[Entry], exchanges: Sequence[Entry]) -> list[Entry]:
    needed = {(binding["vhost"], binding["source"]) for binding in bindings}
    declared = {(exchange["vhost"], exchange["name"]) for exchange in exchanges}
    return [_define_durable(vhost, name, type="fanout") for vhost, name in sorted(needed - declared)]


def _define_dead_letter_binding(vhost: str, exchange: str, key: str) -> Entry:
    return {
        "vhost": vhost,
        "source": exchange,
        "routing_key": key,
        "destination": DEAD_LETTERS,
        "destination_type": "queue",
        "arguments": {},
    }


def example_name(pattern: str) -> str:
    """Return a queue name that a policy's pattern matches, or an empty string if none could be derived."""
    literal = make_literal(pattern)
    # Prefer a name that is recognisably the harness's. RabbitMQ reserves those that start with amq.
    for name in (NAME, literal + NAME, NAME + literal, literal):
        if not name.startswith("amq.") and match_name(pattern, name):
            return name
    return ""
