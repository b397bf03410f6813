"""A load client whose progress the test controls. Import it from ``tests.support.doubles.fakes``."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pytest_rmqha.client.ledger import Ledger
from pytest_rmqha.client.meter import Meter
from pytest_rmqha.client.session import PROTOCOL, REQUIRED_FIELDS
from pytest_rmqha.errors import ToolFailed

VERBS = ("hello", "open", "reset", "stop", "progress", "drain", "dump", "release", "unacknowledged")
CONNECTING = ("declare", "publish", "republish", "consume", "idle", "probe", "get")


class FakeClient:
    """An in-memory load client. Tests control and inspect it through these attributes:

    - ``asked``: every request, in order.
    - ``steps``: the (confirms, deliveries) that each progress request adds to a stream; (1, 1) by default.
    - ``missing``: the number of missing messages that each drain reports. The last value repeats.
    - ``undrained``: the queues that are still not empty after a ``get``.
    - ``fails``: the exception to raise for a verb.
    - ``gone``: the client has exited.

    Like the real client, it rejects unknown verbs, missing arguments, and connections before ``open``.
    """

    def __init__(self, *, opened: bool = True) -> None:
        self.asked: list[tuple[str, dict[str, Any]]] = []
        self.ledger = Ledger()
        self.steps: dict[str, tuple[int, int]] = {}
        self.counts: dict[str, dict[str, int]] = {}
        self.unanswered: dict[str, int] = {}
        self.disconnected: set[str] = set()
        self.ended: set[str] = set()
        self.missing = [0]
        self.undrained: set[str] = set()
        self.fails: dict[str, Exception] = {}
        self.gone = False
        self.opened = opened

    @property
    def verbs(self) -> list[str]:
        """Return the verbs of all requests except those for progress."""
        return [verb for verb, _ in self.asked if verb != "progress"]

    def arguments(self, verb: str) -> list[dict[str, Any]]:
        return [arguments for requested_verb, arguments in self.asked if requested_verb == verb]

    def _describe_stream(self, name: str, counts: Mapping[str, int]) -> dict[str, Any]:
        """Return a stream's entry in a progress response."""
        totals = {"nacked": 0, "returned": 0, **counts}
        answered = totals["confirmed"] + totals["nacked"] + totals["returned"]
        return {
            "attempted": answered + self.unanswered.get(name, 0),
            "connected": name not in self.disconnected,
            "alive": name not in self.ended,
            "waiting": self.unanswered.get(name, 0),
            **totals,
        }

    def _advance_streams(self) -> dict[str, Any]:
        streams = {}
        for name, counts in self.counts.items():
            confirmed, delivered = self.steps.get(name, (1, 1))
            counts["confirmed"] += confirmed
            counts["delivered"] += delivered
            streams[name] = self._describe_stream(name, counts)
        return streams

    def _check_request(self, verb: str, arguments: Mapping[str, Any]) -> None:
        if self.gone:
            raise ToolFailed(f"the load client is gone; asked for {verb!r}")
        if verb in self.fails:
            raise self.fails[verb]
        missing_fields = [name for name in REQUIRED_FIELDS.get(verb, ()) if name not in arguments]
        if verb not in (*VERBS, *CONNECTING) or missing_fields or (verb in CONNECTING and not self.opened):
            raise ToolFailed(f"the load client refused {verb!r}: unknown, not opened, or without {missing_fields}")

    def ask(self, verb: str, within: float = 30, **arguments: Any) -> Mapping[str, Any]:
        self.asked.append((verb, arguments))
        self._check_request(verb, arguments)

        if verb == "hello":
            return {"ok": True, "protocol": PROTOCOL, "monotonic": 0.0}
        if verb == "open":
            self.opened = True
        if verb == "reset":
            self.counts.clear()
            self.ledger = Ledger()
        if verb == "publish":
            stream = arguments["stream"]
            self.ledger.stream(stream, arguments["queue"])
            self.counts.setdefault(stream, {"confirmed": 0, "delivered": 0})
        if verb == "progress":
            return {"ok": True, "streams": self._advance_streams()}
        if verb == "unacknowledged":
            return {"ok": True, "streams": self.ledger.describe_unacknowledged()}
        if verb == "drain":
            missing = self.missing.pop(0) if len(self.missing) > 1 else self.missing[0]
            return {"ok": True, "missing": missing, "queues": ["q"] if missing else []}
        if verb == "dump":
            return {"ok": True, "dump": {**self.ledger.dump(), **Meter().dump()}}
        if verb == "get":
            return {"ok": True, "found": 1, "is_empty": arguments["queue"] not in self.undrained}
        return {"ok": True}
