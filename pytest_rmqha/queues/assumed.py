"""Definitions of the queues that applications are assumed to declare, for a configuration that declares none."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from typing import Any

from pytest_rmqha.queues.routing import ANY_WORD, Entry

NAME, DEAD_LETTERS = "rmqha-application", "rmqha-dead-letters"
EXPLANATION = (
    "the configuration declares no durable queue to load, so applications are assumed to declare durable quorum queues, or "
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


def assumed_definitions(vhost: str, policies: Sequence[Entry], exchanges: Sequence[Entry]) -> dict[str, list[Any]]:
    """Return a queue for each distinct policy, and a quorum queue in ``vhost`` unless a policy mirrors queues."""
    queues: dict[tuple[str, str], dict[str, str]] = {}
    dead_letter_exchanges = set()
    for policy in {json.dumps([p["definition"], p.get("apply-to")], sort_keys=True): p for p in policies}.values():
        is_mirrored = "ha-mode" in policy["definition"]
        applies = policy.get("apply-to", "all") in (
            "all",
            "queues",
            "classic_queues" if is_mirrored else "quorum_queues",
        )
        if applies and (queue := example_name(policy["pattern"])):
            key = policy["vhost"], queue
            queues[key] = {} if is_mirrored else queues.get(key, {"x-queue-type": "quorum"})
            if name := policy["definition"].get("dead-letter-exchange"):
                dead_letter_exchanges.add((policy["vhost"], name))
    if all(queues.values()):
        queues[vhost, NAME] = {"x-queue-type": "quorum"}
    missing = sorted(dead_letter_exchanges - {(one["vhost"], one["name"]) for one in exchanges})
    queues |= {(its, DEAD_LETTERS): {"x-queue-type": "quorum"} for its, _ in missing}
    durable = {"durable": True, "auto_delete": False, "arguments": {}}
    binding = {"destination": DEAD_LETTERS, "destination_type": "queue", "routing_key": "", "arguments": {}}
    return {
        "queues": [{**durable, "vhost": its, "name": name, "arguments": a} for (its, name), a in queues.items()],
        "exchanges": [{**durable, "vhost": its, "name": name, "type": "fanout"} for its, name in missing],
        "bindings": [{**binding, "vhost": its, "source": name} for its, name in missing],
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
