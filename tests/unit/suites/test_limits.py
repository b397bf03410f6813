"""Limits on metrics: the message of a failed check, and that a passed one names no suspect lines."""

from __future__ import annotations

import importlib
import math
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.location import Diagnosis, Location
from pytest_rmqha.stack.stack import Stack
from pytest_rmqha.waiting import seconds
from tests.mutation.scenarios import SUITES

LINES = Diagnosis((Location("haproxy.cfg", 3, "check"),), ("on lb1, nothing listens",))


@pytest.fixture
def limits(monkeypatch: pytest.MonkeyPatch) -> Any:
    monkeypatch.syspath_prepend(str(SUITES))
    return importlib.import_module("limits")


@pytest.mark.parametrize(
    ("value", "outcome", "said"),
    [
        (3.44, Outcome.HELD, "the VIP moved after 3.4 s, budget 10 s"),
        (10.0, Outcome.BROKEN, "the VIP moved after 10.0 s, budget 10 s"),
        (math.inf, Outcome.BROKEN, "timed out waiting until the VIP moved, budget 10 s"),
    ],
)
def test_a_red_line_names_measure_value_budget_and_place(
    limits: Any, value: float, outcome: Outcome, said: str
) -> None:
    for budget in (seconds(10), 10.0):
        verdict = limits.within("taken_over", value, budget, "the VIP moved", LINES)

        assert (verdict.outcome, verdict.checker, verdict.reason) == (outcome, "taken_over", said)
        assert (verdict.measured, verdict.budget, verdict.unit) == (value, 10.0, "s")
        assert verdict.locations == (LINES.locations if outcome is Outcome.BROKEN else ())


def test_suspects_follow_only_what_is_red(limits: Any) -> None:
    assert str(limits.kept("a", True, "as it has to be", LINES)) == "HELD a: as it has to be"
    assert (
        str(limits.kept("a", False, "3 of 4", LINES))
        == "BROKEN a: 3 of 4; on lb1, nothing listens; see haproxy.cfg:3: check"
    )
    for outcome in Outcome:
        verdict = limits.blame(Verdict(outcome, "a", "x"), LINES)
        assert verdict.reason == "x"
        assert Diagnosis(verdict.locations, verdict.findings) == (LINES if outcome is Outcome.BROKEN else Diagnosis())


@pytest.mark.parametrize(("line", "is_blamed"), [("3.13", True), ("4.3", False)])
def test_only_what_the_line_under_test_has_is_blamed(limits: Any, line: str, is_blamed: bool) -> None:
    conf = ConfigFile("rabbitmq.conf", Path("rabbitmq.conf"), "", b"net_ticktime = 8\n", 0o644)
    stack = SimpleNamespace(config_files={"rmq1": [conf]}, imported=None, line=Line(line))
    stack.suspects = lambda symptoms: Stack.suspects(stack, symptoms)

    assert ("cluster_partition_handling" in str(limits.blamed.__wrapped__(stack)("partition"))) is is_blamed


def test_a_named_host_is_diagnosed(limits: Any) -> None:
    stack = SimpleNamespace(config_files={}, imported=None, diagnose=lambda measures, hosts: f"{measures} {hosts}")

    assert limits.blamed.__wrapped__(stack)("take-over", host="lb2") == "['take-over'] ['lb2']"
