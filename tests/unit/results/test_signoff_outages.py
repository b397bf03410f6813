"""Outages read from a manifest equal those read from the ledger of an older run."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.execution.experiments.measurement import to_fault_outages
from pytest_rmqha.report.terminal.ledger import format_ledger
from pytest_rmqha.results.metrics.milestones import outages
from pytest_rmqha.results.migrations.legacy import parse_ledger
from pytest_rmqha.results.model import FaultOutage, Phase
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.workload.history import History, Stream, TrafficGap
from tests.support.run_folders import EXPERIMENT, LEDGER, old_manifest, write_run

EVENTS = [
    Event(100, "scenario.begin", "kill"),
    Event(110, "fault.injected", "rmq2 “killed”"),
    Event(111, "leader", "q", "rmq1"),
    Event(114, "fault.healed", "rmq2 “killed”"),
    Event(116, "fault.gone", "rmq2 “killed”"),
    Event(140, "fault.injected", "lb1 killed"),
]
HISTORY = History((Stream("p.q", "q", 1),), gaps=(TrafficGap("p.q", "publish", 110, 113.5),), window=(100, 150))


def test_ledger_and_manifest_give_the_same_outages() -> None:
    fault_outages = outages(HISTORY, EVENTS)
    manifest_outages = to_fault_outages(fault_outages)
    ledger_outages = parse_ledger(format_ledger(HISTORY, EVENTS))

    assert [(outage.fault, outage.seconds, outage.phases, outage.lasted) for outage in manifest_outages] == [
        ("rmq2 “killed”", 3.5, (Phase("new leader", 1.0), Phase("first confirm", 2.5)), 4.0),
        ("lb1 killed", 0.0, (), None),
    ]
    assert [(outage.fault, outage.seconds, outage.phases, outage.lasted) for outage in ledger_outages] == [
        (outage.fault, outage.seconds, outage.phases, outage.lasted) for outage in manifest_outages
    ]
    assert manifest_outages[0].at and not ledger_outages[0].at


def test_an_older_run_has_its_outages_in_its_ledgers(tmp_path: Path) -> None:
    phases = (Phase("new leader", 5.54), Phase("first confirm", 0.78))
    wanted = [FaultOutage("rmq3 killed", 6.32, phases, lasted=5.99), FaultOutage("lb1 killed")]
    struck = ("2025-01-01T00:10:03.620+00:00", "2025-01-01T00:10:20.000+00:00")
    assert parse_ledger(LEDGER) == wanted
    stored_outages = read_manifest(write_run(tmp_path, old_manifest()), asked_by="x").outages
    assert stored_outages == {EXPERIMENT: [replace(outage, at=at) for outage, at in zip(wanted, struck, strict=True)]}
    assert wanted[0].longest == Phase("new leader", 5.54)


def test_a_merge_has_the_outages_of_all_its_runs(tmp_path: Path) -> None:
    runs = [read_manifest(write_run(tmp_path, old_manifest(name)), asked_by="x") for name in ("one", "two")]
    later = [replace(outage, at="2025-01-01T01:00:00.000+00:00") for outage in runs[1].outages[EXPERIMENT]]
    runs[1] = runs[1].model_copy(update={"outages": {EXPERIMENT: later}})
    fault_outages = merge(runs, "whole").outages[EXPERIMENT]
    assert [outage.seconds for outage in fault_outages] == pytest.approx([6.32, 0.0, 6.32, 0.0])
