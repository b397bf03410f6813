"""Finds the settings, images, programs and tools in which two runs differ."""

from __future__ import annotations

from pytest_rmqha.results.model import Manifest
from pytest_rmqha.runs.identity import SAME_SETTINGS, Row, compare_stacks

SETTINGS = (*(name for name in SAME_SETTINGS if name != "seed"), "deployment", "config", "app", "agreement")
"""The seed is omitted, because every run draws its own."""


def differences(first: Manifest, other: Manifest) -> list[Row]:
    """Return the rows that differ. For a stack that never started, only the settings and tools are known."""
    docker = [name for name in ("engine", "compose") if name in first.stack and name in other.stack]
    rows = [
        *((f"the setting {n}", first.setting(n) or "not set", other.setting(n) or "not set") for n in SETTINGS),
        *compare_stacks(first, other),
        *((f"docker {name}", first.stack[name], other.stack[name]) for name in docker),
        *((name, version, other.versions[name]) for name, version in first.versions.items() if name in other.versions),
    ]
    return [row for row in rows if row[1] != row[2]]
