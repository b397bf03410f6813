"""Looks up the areas of a setting."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from pytest_rmqha.model.change_selection import Area

Placement = Mapping[str, Collection[Area]]
"""The areas of the settings whose key matches a regular expression. The first match counts."""


def place(key: str, placement: Placement, *, otherwise: Area) -> set[Area]:
    for pattern, areas in placement.items():
        if re.fullmatch(pattern, key, re.DOTALL):
            return set(areas)
    return {otherwise}
