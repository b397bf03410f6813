"""Something that the user's brokers or balancers run or read, and that the copy lacks. It rules out SAFE."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal

from pytest_rmqha.base.text.location import Location

MissingKind = Literal["plugin", "file", "check", "program", "variable"]

_WORDING_ON_BALANCERS = {"check": "what the check {} needs", "variable": "the variable {}"}


@dataclass(frozen=True)
class MissingPart:
    """Something that a running member of the copy did not have, and the line that asks for it."""

    kind: MissingKind
    name: str
    version: str
    """The RabbitMQ version of that broker, of which an upgrade has several. It is empty for a balancer."""
    location: Location

    @property
    def is_on_balancer(self) -> bool:
        return not self.version


def format_parts(parts: Iterable[MissingPart]) -> str:
    """Name each part once, with its line and its versions: ``my_plugin (enabled_plugins:1; RabbitMQ 4.2.5, 4.3.6)``."""
    versions_by_part: dict[tuple[str, str], list[str]] = {}
    positions_on_balancers: dict[str, list[str]] = {}
    for part in parts:
        if part.is_on_balancer:
            name = _WORDING_ON_BALANCERS.get(part.kind, "{}").format(part.name)
            positions_on_balancers.setdefault(name, []).append(part.location.position)
        else:
            versions_by_part.setdefault((part.name, part.location.position), []).append(part.version)

    texts = []
    for (name, position), versions in versions_by_part.items():
        texts.append(f"{name} ({position}; RabbitMQ {', '.join(dict.fromkeys(versions))})")
    for name, positions in positions_on_balancers.items():
        texts.append(f"{name} ({', '.join(dict.fromkeys(positions))})")
    return ", ".join(texts)
