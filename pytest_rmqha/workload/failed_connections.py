"""Finds the clients that the stack does not serve, to distinguish a failure of the stack from one of the harness."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

Status = Mapping[str, Any]


def find_unserved_clients(
    wanted: Sequence[str], before: Mapping[str, Status], now: Status, queues: Sequence[str]
) -> list[str]:
    """Describe the publishers that try but get no new confirm, and the consumers that cannot connect.

    ``before`` is the earlier status of each stream, ``now`` the current status of streams and roles, and ``queues`` are the
    queues that the workload consumes.
    """
    found = []
    for name, s in now["streams"].items():
        was = before.get(name, {})
        is_served = int(s["confirmed"]) > int(was.get("confirmed", 0))
        refused = sum(int(s.get(how, 0)) - int(was.get(how, 0)) for how in ("nacked", "returned"))
        if name not in wanted or is_served or not s["alive"]:  # a dead publisher is a harness error
            continue
        if not s["connected"]:
            found.append(f"{name} cannot connect")
        elif refused > 0:
            found.append(f"{name} gets no confirms ({refused} rejected)")
        elif int(s["waiting"]) > 0:
            found.append(f"{name} gets no confirms ({s['waiting']} outstanding)")
    consumers = {f"c.{queue}" for queue in queues}
    return found + [
        f"{name} cannot connect"
        for name, role in now.get("roles", {}).items()
        if name in consumers and role["alive"] and role["connected"] is False
    ]
