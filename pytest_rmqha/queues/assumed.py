"""Definitions of the queues that applications are assumed to declare, in vhosts for which the configuration declares none."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from typing import Any

from pytest_rmqha.queues.routing import ANY_WORD, Entry

NAME, DEAD_LETTERS = "rmqha-application", "rmqha-dead-letters"
QUORUM = {"x-queue-type": "quorum"}
EXPLANATION = (
    "this vhost has no durable queue to load, so applications are assumed to declare durable quorum queues, or "
    "classic queues where a policy mirrors them. Any other classic queue has one replica and is not highly available"
)
_TO_EXAMPLE = (
    (r"\(\?<?!(?:[^()]|\([^()]*\))*\)|\(\?i\)", ""),  # negative lookarounds
    (r"\((?:\?:)?([^|()]*)[^()]*\)\??", r"\1"),  # the first alternative of a group
    (r"\|.*", ""),
    (r"(?<!\\)\.[*+]\??|\\w[*+]|\[\^[^]]*\][*+]?", ANY_WORD),
    (r"\\d", "1"),
    (r"\[\\?(.)[^]]*\]", r"\1"),
    (r"[\\^$*+?]", ""),
)


def assumed_definitions(
    vhost: str | None, policies: Sequence[Entry], exchanges: Sequence[Entry], bindings: Sequence[Entry]
) -> dict[str, list[Any]]:
    """Return a queue for each distinct policy, and a quorum queue in ``vhost`` unless a policy mirrors queues.

    An application that declares its queues declares its dead-letter queue too, so an unbound dead-letter exchange gets one.
    """
    queues: dict[tuple[str, str], dict[str, str]] = {}
    bound = {(one["vhost"], one["source"]) for one in bindings}
    unbound = []
    for policy in {json.dumps([p["definition"], p.get("apply-to")], sort_keys=True): p for p in policies}.values():
        policy_vhost, definition = policy["vhost"], policy["definition"]
        is_mirrored = "ha-mode" in definition
        types = ("all", "queues", "classic_queues" if is_mirrored else "quorum_queues")
        if policy.get("apply-to", "all") in types and (name := example_name(policy["pattern"])):
            queues[policy_vhost, name] = {} if is_mirrored else queues.get((policy_vhost, name), QUORUM)
            exchange, key = definition.get("dead-letter-exchange"), definition.get("dead-letter-routing-key", name)
            if exchange == "":
                queues.setdefault((policy_vhost, key), QUORUM)
            elif exchange and (policy_vhost, exchange) not in bound:
                unbound.append({"vhost": policy_vhost, "source": exchange, "routing_key": key})
                queues[policy_vhost, DEAD_LETTERS] = QUORUM
    if vhost is not None and all(queues.values()):
        queues[vhost, NAME] = QUORUM
    missing = {(one["vhost"], one["source"]) for one in unbound} - {(one["vhost"], one["name"]) for one in exchanges}
    durable = {"durable": True, "auto_delete": False, "arguments": {}}
    return {
        "queues": [{**durable, "vhost": host, "name": name, "arguments": a} for (host, name), a in queues.items()],
        "exchanges": [{**durable, "vhost": host, "name": name, "type": "fanout"} for host, name in sorted(missing)],
        "bindings": [
            {**one, "destination": DEAD_LETTERS, "destination_type": "queue", "arguments": {}} for one in unbound
        ],
    }


def example_name(pattern: str) -> str:
    """Return a queue name that a policy's pattern matches, or an empty string if none could be derived."""
    literal = pattern
    for syntax, replacement in _TO_EXAMPLE:
        literal = re.sub(syntax, replacement, literal)
    names = (name for name in (NAME, literal + NAME, NAME + literal, literal) if not name.startswith("amq."))
    try:
        return next((name for name in names if re.search(pattern, name)), "")
    except re.error:
        return ""
