"""Reads the output and the manifests of a pytest session that a plugin test has run."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.results.model import name_outcome, worst
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.assessment import Assessment, assess


def read_single_manifest(pytester: pytest.Pytester) -> dict[str, Any]:
    (file,) = (pytester.path / "reports").glob("*/manifest.json")
    manifest: dict[str, Any] = json.loads(file.read_text())
    return manifest


def list_passed_letters(result: pytest.RunResult) -> set[str]:
    """Return the letter of each of ``LETTERED_SCENARIOS`` that passed in a verbose session."""
    return {line.split("::test_")[1][0] for line in result.outlines if "::test_" in line and " PASSED" in line}


def list_manifests(pytester: pytest.Pytester) -> list[Path]:
    """Return the manifests of all runs, oldest first."""
    return sorted((pytester.path / "reports").glob("*/manifest.json"), key=lambda path: path.stat().st_mtime_ns)


def read_newest_manifest(pytester: pytest.Pytester) -> dict[str, Any]:
    return dict(json.loads(list_manifests(pytester)[-1].read_text()))


def assess_newest_run(reports: Path = Path("reports")) -> Assessment:
    """Return what follows from the newest run, so that a test need not read it from the summary's sentences."""
    newest = max(reports.glob("*/manifest.json"), key=lambda path: path.stat().st_mtime_ns)
    return assess(read_manifest(newest.parent, asked_by="the test"))


def read_results(reports: Path = Path("reports")) -> dict[str, str]:
    """Return the result of each scenario of the newest run, as users see it."""
    outcomes_by_id: dict[str, list[str]] = {}
    for record in assess_newest_run(reports).manifest.scenarios:
        for name in record.ids:
            outcomes_by_id.setdefault(name, []).append(record.outcome)
    return {name: name_outcome(worst(outcomes)) for name, outcomes in outcomes_by_id.items()}


def list_planned_ids(result: pytest.RunResult) -> list[str]:
    """Return the scenario ids of each experiment in the plan, in order."""
    return [match[1] for line in result.outlines if (match := re.match(r" *\d+ ([A-Z]\d+(?: [A-Z]\d+)*)  ", line))]
