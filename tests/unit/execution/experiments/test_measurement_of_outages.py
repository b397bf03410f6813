"""An outage has no time that the run has added, and a loss is intended only as far as a scenario has declared it."""

from __future__ import annotations

import importlib
from dataclasses import replace

import pytest

from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.execution.experiments.measurement import measure
from pytest_rmqha.execution.experiments.observation import Observed
from pytest_rmqha.results.model import Check
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.workload.history import History, Stream, TrafficGap
from tests.support.stages import make_stage
from tests.support.summaries import LOSS, make_failed_record, make_record, summarise

SENT = Bitmap.first(200)
KEPT = Stream("load", "q", 200, confirmed=SENT, delivered=SENT)
UNREPLICATED = "they were in an unreplicated queue"


def observe(stage: Stage, *streams: Stream, waits: dict[str, float] | None = None) -> Observed:
    gaps = tuple(TrafficGap(role, "publish", 1.0, 1.0 + seconds) for role, seconds in (waits or {}).items())
    return replace(Observed.of(stage, None, None), history=History(streams, gaps=gaps, window=(0.0, 100.0)))


def test_wait_of_a_pinned_client_is_no_outage() -> None:
    observed = observe(make_stage(), KEPT, waits={"pinned": 20.5, "load": 11.25})

    assert measure(observed).outage == 11.25


def test_time_for_which_the_run_holds_a_fault_is_no_outage() -> None:
    stage = make_stage()
    importlib.import_module("pytest_rmqha.probes.waits").note_held(stage, 11.0)
    stall = Check("publishing_stalls_for_at_most(120 s)", "passed", "waited", 33.0, "s", 120)

    measured = measure(observe(stage, KEPT, waits={"load": 33.0}))
    lines = summarise(replace(make_record("B3"), measured=measured, checks=(stall,)))

    assert measured.outage == 22.0
    assert "22.0 s  passed" in lines[1]
    assert "outage (B3): without the 11.0 s for which the run kept the fault on purpose" in lines


@pytest.mark.parametrize(("losing", "reason"), [(["plain.1"], UNREPLICATED), (["plain.1", "load"], ""), ([], "")])
def test_loss_is_intended_only_if_all_of_it_was_declared(losing: list[str], reason: str) -> None:
    stage = make_stage()
    stage.expect_loss("plain.*", reason=UNREPLICATED)

    observed = observe(stage, *(Stream(name, name, 200, confirmed=SENT) for name in losing))

    assert measure(observed).why_intended == reason


def test_table_says_why_a_loss_is_intended_even_beside_another_failure() -> None:
    slow = Check("x", "failed", "too slow", 9.0, "s", 5)

    lines = summarise(make_failed_record("C4", slow, lost=200, why_intended=UNREPLICATED), width=200)

    assert any("200 (intended)" in line for line in lines)
    assert f"intended (C4): the scenario loses these messages on purpose: {UNREPLICATED}" in lines


def test_declared_loss_that_a_check_fails_for_is_not_intended() -> None:
    lines = summarise(make_failed_record("C17", LOSS, lost=54, why_intended="the check reports it"))

    assert not any("intended" in line for line in lines)
