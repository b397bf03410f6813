"""The headline is the longest outage from a single failure, and an outage has one figure."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.execution.experiments.measurement import to_fault_outages
from pytest_rmqha.faults.combine import together
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.results.metrics.milestones import outages
from pytest_rmqha.results.migrations.chain import parse_manifest
from pytest_rmqha.results.model import Check, FaultOutage, Manifest, Phase, StackHost, StackLayout
from pytest_rmqha.results.runbook import RunbookStep
from pytest_rmqha.results.verdict.worst_outages import find_worst_outages
from pytest_rmqha.workload.history import History
from tests.support.summaries import make_record

KILL = make_record("N1", play="kill", outage=4.0)
FIRST = FaultOutage("a", 30.0, at="2026-01-01T00:00:00+00:00", lasted=10.0)
RESTART = FaultOutage("all", 30.0, (Phase("brokers start", 30.0),))


def make_manifest(*records: Any, **fields: Any) -> Manifest:
    return Manifest(run="r", settings={}, scenarios=list(records), left_out=[], **fields)


def find_figures(manifest: Manifest) -> list[tuple[float, str]]:
    worst = find_worst_outages(manifest)
    return [(outage.seconds, outage.disruption) for outage in (worst.single, worst.longer) if outage]


@pytest.mark.parametrize(
    ("name", "faults"),
    [
        ("X1", [RESTART]),
        ("X1", [replace(FIRST, is_combined=True)]),
        ("X1", [FIRST, FaultOutage("b", at="2026-01-01T00:00:05+00:00")]),
        ("B5", []),
        ("G20", []),
    ],
    ids=["cluster stopped", "combined", "overlapping", "chapter", "trait"],
)
def test_outage_of_several_failures_is_reported_separately(name: str, faults: list[FaultOutage]) -> None:
    manifest = make_manifest(KILL, make_record(name, play="x", outage=30.0), outages={"x": faults})

    assert find_figures(manifest) == [(4.0, "single_failure"), (30.0, "several_failures")]


def test_consecutive_faults_count_as_single_failures() -> None:
    faults = [FIRST, FaultOutage("b", at="2026-01-01T00:00:11+00:00")]
    manifest = make_manifest(KILL, make_record("X1", play="x", outage=30.0), outages={"x": faults})

    assert find_figures(manifest) == [(30.0, "single_failure")]


def test_stopping_the_only_broker_is_a_single_failure() -> None:
    layout = StackLayout((StackHost("mq", brokers=1),))
    manifest = make_manifest(make_record("B7", play="x", outage=30.0), outages={"x": [RESTART]}, layout=layout)

    assert find_figures(manifest) == [(30.0, "single_failure")]


def test_rollout_and_checks_without_a_fault_do_not_count_as_failures() -> None:
    rollout = replace(make_record("R7", play="x", outage=9.0), runbook=(RunbookStep("restart"),))

    assert find_figures(make_manifest(rollout, make_record("G3", outage=0.0))) == [(9.0, "planned_change")]


def test_combined_fault_is_recorded() -> None:
    fault = Fault(title="a", inject=lambda: None, heal=lambda: None, in_effect=lambda: True, is_gone=lambda: True)
    events = [Event(1, "fault.injected", "a"), Event(2, "fault.seen", "a", "", {"is_combined": True})]

    assert (together(fault).is_combined, together(fault, fault).is_combined) == (False, True)
    assert to_fault_outages(outages(History(()), events))[0].is_combined


@pytest.mark.parametrize(("is_current", "seconds"), [(False, 0.9), (True, 9.7)])
def test_stored_wait_after_the_load_is_read_as_the_judged_stall(is_current: bool, seconds: float) -> None:
    checks = (
        Check("publishing_stalls_for_at_most", "passed", "", 0.8, "s", 5),
        Check("delivery_stalls_for_at_most", "passed", "", 0.9, "s", 5),
    )
    record = replace(make_record("V1", play="x", outage=9.7), checks=checks)
    late = FaultOutage("keepalived stopped", 9.7, (Phase("first delivery", 9.7),))
    stored = make_manifest(record, outages={"x": [late]}, outages_under_load=is_current)

    manifest = parse_manifest(stored.as_dict())

    assert manifest.outages["x"][0].seconds == manifest.scenarios[0].measured.outage == seconds
