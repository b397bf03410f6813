"""Names a thing outside the stack that a fault reaches, so that the operator can consent to it.

Users keep these names in their commands, so they must not change. The names of queues and exchanges are
percent-encoded, as in the management API: ``exchange:%2F/audit``.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

UNSAFE_IN_NAME = re.compile(r"[^A-Za-z0-9_.@:-]")
"""Matches a character that would break a list on a command line, such as a comma or a space."""


@dataclass(frozen=True, order=True)
class Affected:
    """Something outside the stack. The operator consents to its interruption by ``name``, such as ``vrrp:database``."""

    name: str
    description: str

    def __str__(self) -> str:
        return f"{self.name} ({self.description})"


def make_affected(kind: str, name: str, description: str) -> Affected:
    safe_name = UNSAFE_IN_NAME.sub("_", name)
    return Affected(f"{kind}:{safe_name}", description)


def name_unit(unit: str, description: str) -> Affected:
    """Return ``service:worker`` for ``worker.service``, and ``service:report.timer`` for another type of unit."""
    return make_affected("service", unit.removesuffix(".service"), description)
