"""What two runs stood on, where it differs: settings, images, programs, tools, tests. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.runs import identity
from pytest_rmqha.runs.identity import CODE, Row, noted
from pytest_rmqha.runs.manifest import Manifest, setting

SETTINGS = (*(name for name in identity.SAME if name != "seed"), "config", "agreement")
"""Those that say what is judged and how. Each run draws a seed of its own."""
HOST = ("engine", "compose")


def differences(first: Manifest, other: Manifest) -> list[Row]:
    """(what it is, how it was, how it is now). Of a stack that never stood nothing is known but its settings."""
    rows = [*_settings(first, other), *identity.compared(first, other), *_tools(first, other)]
    return [row for row in rows if row[1] != row[2]]


def _settings(first: Manifest, other: Manifest) -> Iterator[Row]:
    for name in SETTINGS:
        yield f"the setting {name}", setting(first, name) or "not set", setting(other, name) or "not set"


def _tools(first: Manifest, other: Manifest) -> Iterator[Row]:
    here, there = noted(first, "stack"), noted(other, "stack")
    yield from ((f"docker {name}", here[name], there[name]) for name in HOST if name in here and name in there)
    here, there = noted(first, "versions"), noted(other, "versions")
    yield from ((name, here[name], there[name]) for name in here if name in there)


def changed_code(first: Manifest, other: Manifest) -> list[str]:
    """Names of tests and of what they import, where both runs have noted them."""
    return identity.changed(noted(first, CODE), noted(other, CODE))
