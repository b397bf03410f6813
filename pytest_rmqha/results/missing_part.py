"""Something that the user's brokers run or read, and that the copy lacks. It rules out SAFE."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal

from pytest_rmqha.base.location import Location


@dataclass(frozen=True)
class MissingPart:
    """A plugin or file that a running broker of the copy did not have, and the line that asks for it."""

    kind: Literal["plugin", "file"]
    name: str
    version: str
    """The RabbitMQ version of that broker. An upgrade has several."""
    location: Location


def format_parts(parts: Iterable[MissingPart]) -> str:
    """Name each part once, with its line and its versions: ``my_plugin (enabled_plugins:1; RabbitMQ 4.2.5, 4.3.6)``."""
    versions_by_part: dict[tuple[str, str], list[str]] = {}
    for part in parts:
        versions_by_part.setdefault((part.name, part.location.position), []).append(part.version)

    texts = []
    for (name, position), versions in versions_by_part.items():
        texts.append(f"{name} ({position}; RabbitMQ {', '.join(dict.fromkeys(versions))})")
    return ", ".join(texts)
