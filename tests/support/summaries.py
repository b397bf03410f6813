"""Scenario records, their manifest, and its terminal summary."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.report.terminal.summary import format_summary
from pytest_rmqha.results.model import FAILED, PASSED, Check, Error, Manifest, Measured, ScenarioRecord
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.scenarios.catalogue import PROMISE

LIMIT = Location("my stack/topology.json", 21, '"x-delivery-limit": 0', "a redelivery drops the message", "remove it")
LOSS = Check(
    "nothing_confirmed_is_lost",
    "failed",
    "54 were lost",
    locations=(LIMIT,),
    findings=("rmq1 logged x",),
    severity=Severity.LOSS,
)


def make_record(name: str, kind: str = PROMISE, **measured: Any) -> ScenarioRecord:
    return ScenarioRecord((name,), f"t.py::test_{name}", kind, PASSED, 1.0, Measured(**measured))


def make_failed_record(name: str, *checks: Check, exception: Error | None = None, **measured: Any) -> ScenarioRecord:
    return replace(make_record(name, **measured), outcome=FAILED, checks=checks, exception=exception)


def make_manifest(*records: ScenarioRecord, **fields: Any) -> Manifest:
    return Manifest(**{"run": "r", "settings": {}, "scenarios": list(records), "left_out": [], **fields})


def summarise(*records: ScenarioRecord, width: int = 100, verbose: bool = False, **more: Any) -> list[str]:
    manifest = make_manifest(*records, **more)
    return format_summary(assess(manifest), Path("reports/r/verdict.html"), width, verbose=verbose)


def read_first_row(lines: list[str]) -> str:
    """Return the first row of a summary's table of faults."""
    heading = next(index for index, line in enumerate(lines) if line.startswith("fault  "))
    return lines[heading + 1]
