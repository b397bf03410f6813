"""Finds the clients that the stack does not serve, to distinguish a failure of the stack from one of the harness."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TypedDict

from pytest_rmqha.workload.history import QUIET_CLIENTS


class StreamStatus(TypedDict):
    """A stream's counts of messages, and the state of its publisher."""

    attempted: int
    confirmed: int
    nacked: int
    returned: int
    delivered: int
    waiting: int  # messages that the broker has not answered yet
    connected: bool
    alive: bool


class RoleStatus(TypedDict):
    """The state of a consumer or a quiet client."""

    alive: bool
    connected: bool | None  # None for a client that does not keep a single connection
    held: int
    has_failed_to_connect: bool  # in its latest attempt


class WorkloadStatus(TypedDict):
    """The load client's report of its progress."""

    streams: Mapping[str, StreamStatus]
    roles: Mapping[str, RoleStatus]


def find_unserved_clients(
    wanted: Sequence[str], before: Mapping[str, StreamStatus], now: WorkloadStatus, queues: Sequence[str]
) -> list[str]:
    """Describe the publishers that try but get no new confirm, and the consumers that cannot connect.

    ``before`` is the earlier status of each stream, ``now`` the current status of streams and roles, and ``queues`` are
    the queues that the workload consumes.
    """
    problems = []
    for name, status in now["streams"].items():
        if name in wanted:
            problem = _describe_publisher_problem(before.get(name), status)
            if problem:
                problems.append(f"{name} {problem}")

    consumers = {f"c.{queue}" for queue in queues}
    for name, role in now.get("roles", {}).items():
        if name in consumers and role["alive"] and role["connected"] is False:
            problems.append(f"{name} cannot connect")
    return problems


def list_unconnected_quiet_clients(status: WorkloadStatus) -> list[str]:
    """Return the prober, the idle client and the holding consumer, if their latest attempt to connect has failed."""
    names = []
    for name, role in status.get("roles", {}).items():
        if name in QUIET_CLIENTS and role.get("has_failed_to_connect") and role["alive"]:
            names.append(name)
    return names


def _describe_publisher_problem(before: StreamStatus | None, now: StreamStatus) -> str:
    """Return how the stack has failed a publisher between two reports of its status, or an empty string."""
    confirmed_before = before["confirmed"] if before else 0
    is_served = now["confirmed"] > confirmed_before
    if is_served or not now["alive"]:  # a dead publisher is a harness error
        return ""
    if not now["connected"]:
        return "cannot connect"

    rejected_before = _count_rejected(before) if before else 0
    rejected = _count_rejected(now) - rejected_before
    if rejected > 0:
        return f"gets no confirms ({rejected} rejected)"
    if now["waiting"] > 0:
        return f"gets no confirms ({now['waiting']} outstanding)"
    return ""


def _count_rejected(status: StreamStatus) -> int:
    return status.get("nacked", 0) + status.get("returned", 0)
