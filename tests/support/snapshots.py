"""Compares output with its file in ``tests/snapshots``. ``make snapshots`` writes those files again."""

import difflib
import os
from pathlib import Path

import pytest

FOLDER = Path(__file__).parents[1] / "snapshots"
RENEW = "RENEW_SNAPSHOTS"


def check_snapshot(name, sections):
    """Fail unless the file has exactly these sections, which map a heading to a text."""
    file = FOLDER / f"{name}.txt"
    actual = "\n".join(_format_section(heading, text) for heading, text in sections.items())
    if os.environ.get(RENEW):
        file.write_text(actual, encoding="utf-8")

    stored = file.read_text(encoding="utf-8") if file.exists() else ""
    if actual != stored:
        diff = difflib.unified_diff(stored.splitlines(), actual.splitlines(), file.name, "the output", lineterm="")
        pytest.fail("\n".join([*diff, "", "If this change is intended, run 'make snapshots'."]), pytrace=False)


def _format_section(heading, text):
    lines = [line.rstrip() for line in text.strip("\n").splitlines()]
    return "\n".join([f"======== {heading} ========", *lines, ""])
