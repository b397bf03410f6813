"""Effective policies of quorum queues, which the management API reports only about 5 s after a declaration."""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping, Sequence
from typing import Any

from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import ToolFailed

EFFECTIVE_POLICY = "effective_policy_definition"
POLICIES = (
    "base64:encode(iolist_to_binary(rabbit_json:encode([[V, N, "
    "case rabbit_policy:name(Q) of P when is_binary(P) -> P; _ -> null end, "
    "case rabbit_policy:effective_definition(Q) of undefined -> #{}; D -> rabbit_data_coercion:to_map(D) end] "
    "|| Q <- rabbit_amqqueue:list(), amqqueue:get_type(Q) =:= rabbit_quorum_queue, "
    "{resource, V, queue, N} <- [amqqueue:get_name(Q)]])))."
)
Queues = Sequence[Mapping[str, Any]]


def fill_in_policies(queues: Queues, node: Node) -> Queues:
    """Return the API's queues, with missing quorum queue policies read from the broker if it answers."""
    lacking = {(q["vhost"], q["name"]) for q in queues if EFFECTIVE_POLICY not in q and "online" in q}
    if not lacking:
        return queues
    try:
        rows = json.loads(base64.b64decode(node.evaluate(POLICIES).strip().strip('<">'), validate=True))
    except (ToolFailed, ValueError):
        return queues
    reported = {
        (v, name): {"policy": policy, EFFECTIVE_POLICY: keys} for v, name, policy, keys in rows if (v, name) in lacking
    }
    return tuple({**q, **reported.get((q["vhost"], q["name"]), {})} for q in queues)
