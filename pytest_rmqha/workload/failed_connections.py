"""Who tries in vain: a load that stands still because it is not served is the stack's fault, not the harness's."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

Told = Mapping[str, Any]


def unserved(wanted: Sequence[str], before: Mapping[str, Told], now: Told, queues: Sequence[str]) -> list[str]:
    """Publishers without a new confirm, their messages unanswered or refused, or without a connection; consumers without one.

    ``before``: what each stream told at first. ``now``: what the load client tells of streams and roles. ``queues``: those that the
    load consumes.
    """
    found = []
    for name, s in now["streams"].items():
        was = before.get(name, {})
        is_served = int(s["confirmed"]) > int(was.get("confirmed", 0))
        refused = sum(int(s.get(how, 0)) - int(was.get(how, 0)) for how in ("nacked", "returned"))
        if name not in wanted or is_served or not s["alive"]:  # one that ended by itself is ours
            continue
        if not s["connected"]:
            found.append(f"{name} gets no connection")
        elif refused > 0:
            found.append(f"{name} had {refused} messages refused and none confirmed")
        elif int(s["waiting"]) > 0:
            found.append(f"{name} has {s['waiting']} messages without an answer")
    consumers = {f"c.{queue}" for queue in queues}
    return found + [
        f"{name} gets no connection"
        for name, role in now.get("roles", {}).items()
        if name in consumers and role["alive"] and role["connected"] is False
    ]
