"""Reads a folder of Allure's results."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from pytest_rmqha.report.allure.files import VERDICT


def read_test_results(folder: Path) -> list[dict[str, Any]]:
    return [result for result in _read_results(folder) if result["fullName"] != VERDICT]


def read_verdict(folder: Path) -> dict[str, Any]:
    """Return the result that stands for the run, of which there must be exactly one."""
    [verdict] = [result for result in _read_results(folder) if result["fullName"] == VERDICT]
    return verdict


def read_environment(folder: Path) -> dict[str, str]:
    lines = (folder / "environment.properties").read_text().splitlines()
    return dict(line.split("=", 1) for line in lines if not line.startswith("#"))


def _read_results(folder: Path) -> list[dict[str, Any]]:
    return [json.loads(file.read_text()) for file in folder.glob("*-result.json")]
