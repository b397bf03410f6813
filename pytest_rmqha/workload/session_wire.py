"""Addresses a further session of the load client, which has its own clients and ledger."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.model.protocols import ClientWire


@dataclass(frozen=True)
class SessionWire:
    """Directs requests to one session. A ``reset`` of another session leaves it running."""

    wire: ClientWire
    session: str

    def ask(self, verb: str, within: float = 30, **arguments: Any) -> Mapping[str, Any]:
        __tracebackhide__ = True  # arguments may hold a password
        return self.wire.ask(verb, within, session=self.session, **arguments)
