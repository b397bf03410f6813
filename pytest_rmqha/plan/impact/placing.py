"""Compares two sets of parsed settings, and places those that differ."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import TypeVar

from pytest_rmqha.model.change_selection import Area

Key = TypeVar("Key")
Placement = Mapping[str, Collection[Area]]
"""The areas of the settings whose key matches a regular expression. The first match counts."""


def list_changed_keys(old: Mapping[Key, object], new: Mapping[Key, object]) -> set[Key]:
    """Return the keys that were added, removed or given another value."""
    return {key for key in old.keys() | new.keys() if old.get(key) != new.get(key)}


def place(key: str, placement: Placement, *, otherwise: Area) -> set[Area]:
    for pattern, areas in placement.items():
        if re.fullmatch(pattern, key):
            return set(areas)
    return {otherwise}


def mentions(text: str, name: str) -> bool:
    """Return whether a name or a port is in the text, and not only as a part of a longer one."""
    if not name or name not in text:  # compiling a pattern for each name is slow
        return False
    return re.search(rf"(?<![\w-]){re.escape(name)}(?![\w-])", text) is not None
