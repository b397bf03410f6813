"""Converts subclasses of ``str``, such as ``Lines``, for pytest-xdist, which can send only the built-in types."""

from __future__ import annotations

from typing import Any


def to_plain(value: Any) -> Any:
    """Return the value with each text in it as a plain string."""
    if isinstance(value, str):
        return "".join(value)
    if type(value) in (list, tuple):
        return type(value)(to_plain(item) for item in value)
    return value
