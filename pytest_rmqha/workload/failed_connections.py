"""Finds the clients that the stack does not serve, to distinguish a failure of the stack from one of the harness."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from pytest_rmqha.workload.history import QUIET_CLIENTS

Status = Mapping[str, Any]


def find_unserved_clients(
    wanted: Sequence[str], before: Mapping[str, Status], now: Status, queues: Sequence[str]
) -> list[str]:
    """Describe the publishers that try but get no new confirm, and the consumers that cannot connect.

    ``before`` is the earlier status of each stream, ``now`` the current status of streams and roles, and ``queues`` are
    the queues that the workload consumes.
    """
    problems = []
    for name, status in now["streams"].items():
        if name in wanted:
            problem = _describe_publisher_problem(before.get(name, {}), status)
            if problem:
                problems.append(f"{name} {problem}")

    consumers = {f"c.{queue}" for queue in queues}
    for name, role in now.get("roles", {}).items():
        if name in consumers and role["alive"] and role["connected"] is False:
            problems.append(f"{name} cannot connect")
    return problems


def list_unconnected_quiet_clients(status: Status) -> list[str]:
    """Return the prober, the idle client and the holding consumer, if their latest attempt to connect has failed."""
    names = []
    for name, role in status.get("roles", {}).items():
        if name in QUIET_CLIENTS and role.get("has_failed_to_connect") and role["alive"]:
            names.append(name)
    return names


def _describe_publisher_problem(before: Status, now: Status) -> str:
    """Return how the stack has failed a publisher between two reports of its status, or an empty string."""
    is_served = int(now["confirmed"]) > int(before.get("confirmed", 0))
    if is_served or not now["alive"]:  # a dead publisher is a harness error
        return ""
    if not now["connected"]:
        return "cannot connect"

    rejected = _count_rejected(now) - _count_rejected(before)
    if rejected > 0:
        return f"gets no confirms ({rejected} rejected)"
    if int(now["waiting"]) > 0:
        return f"gets no confirms ({now['waiting']} outstanding)"
    return ""


def _count_rejected(status: Status) -> int:
    return int(status.get("nacked", 0)) + int(status.get("returned", 0))
