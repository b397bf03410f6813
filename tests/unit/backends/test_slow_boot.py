"""A wait for a boot is extended, within a bound, only while the machine is starved and the log shows progress."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends import cpu, machine
from pytest_rmqha.backends.slow_boot import BootExtender
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.base.waiting import Budget, ExtensionRequest, await_match, seconds
from pytest_rmqha.errors import BudgetSpent, ToolFailed
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.fault import Fault, FaultKind

BEGUN = "[notice] <0.239.0> Logging: configured log handlers are now ACTIVE"
STEP = "[info] <0.239.0> Running boot step database defined by app rabbit"
RETRY = "[info] <0.254.0> Waiting for Mnesia tables for 30000 ms, 8 retries left"
ENDED = "start-broker: the broker ended with 1 by itself; restart 1 of 10 in 10 s"
COMPLETE = "[info] <0.1210.0> Server startup complete; 3 plugins started."
RUNNING = "[info] <0.832.0> rabbit on node rabbit@mq3 up"
STARVED = "some avg10=80.00 avg60=89.00 avg300=50.00 total=1"
CALM = "some avg10=80.00 avg60=40.00 avg300=95.00 total=1"


class Clock:
    at = 0.0

    def now(self) -> float:
        return self.at

    def sleep(self, duration: float) -> None:
        self.at += duration


def fake_proc(pressure: str, later_ticks: str = "101 0 0 0 0 0 0 0") -> Callable[[str], str]:
    readings = iter(["cpu 1 0 0 0 0 0 0 0", f"cpu {later_ticks}"])
    return lambda name: next(readings) if name == "stat" else pressure


@pytest.fixture(autouse=True)
def starved_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cpu, "SAMPLE_SECONDS", 0)
    monkeypatch.setattr(machine, "read_proc", fake_proc(STARVED))


def make_broker(lines_by_age: dict[int, str]) -> Mock:
    log = ""
    for age, text in lines_by_age.items():
        at = datetime.now(UTC) - timedelta(seconds=age)
        log += f"{at:%Y-%m-%dT%H:%M:%S.%f}123Z {text}\n"
    broker = Mock(service="mq3")
    broker.service_control.logs.return_value = log
    return broker


def is_extended(broker: Mock) -> bool:
    timeline = Timeline()
    is_granted = BootExtender([broker], timeline)(ExtensionRequest("a boot", now() - 60, 30))
    recorded = [event.data for event in timeline.events]
    assert recorded == ([{"extended_by": 30, "brokers": ["mq3"]}] if is_granted else [])
    return is_granted


@pytest.mark.parametrize(
    ("log", "expected"),
    [
        pytest.param({50: BEGUN, 5: STEP}, True, id="new step"),
        pytest.param({50: BEGUN, 5: COMPLETE}, True, id="just booted"),
        pytest.param({50: BEGUN, 40: ENDED, 5: BEGUN}, True, id="second attempt"),
        pytest.param({50: BEGUN, 40: STEP}, False, id="stuck"),
        pytest.param({50: BEGUN, 5: RETRY}, False, id="retry"),
        pytest.param({50: BEGUN, 40: "attempt 9", 5: "attempt 10"}, False, id="repetition"),
        pytest.param({9: BEGUN, 6: "BOOT FAILED", 5: "a stack trace"}, False, id="failed"),
        pytest.param({50: ENDED, 40: BEGUN, 20: ENDED, 5: BEGUN}, False, id="failed twice"),
        pytest.param({50: BEGUN, 40: COMPLETE, 5: RUNNING}, False, id="booted long ago"),
        pytest.param({5: RUNNING}, False, id="never stopped"),
    ],
)
def test_only_progress_extends_a_wait(log: dict[int, str], expected: bool) -> None:
    assert is_extended(make_broker(log)) is expected


@pytest.mark.parametrize(
    ("pressure", "ticks", "expected"),
    [
        pytest.param(CALM, "101 0 0 0 0 0 0 0", False, id="low pressure"),
        pytest.param(CALM, "51 0 0 0 0 0 0 50", True, id="stolen time"),
        pytest.param("", "101 0 0 0 0 0 0 0", True, id="exhausted"),
        pytest.param("", "91 0 0 10 0 0 0 0", False, id="partly idle"),
        pytest.param("", "", False, id="unreadable"),
    ],
)
def test_only_starvation_extends_a_wait(
    monkeypatch: pytest.MonkeyPatch, pressure: str, ticks: str, expected: bool
) -> None:
    monkeypatch.setattr(machine, "read_proc", fake_proc(pressure, ticks))
    assert is_extended(make_broker({5: STEP})) is expected


@pytest.mark.parametrize(
    ("state", "answers", "expected"), [("running", False, True), ("running", True, False), ("exited", False, False)]
)
def test_empty_log_extends_a_wait_only_for_a_starting_broker(state: str, answers: bool, expected: bool) -> None:
    broker = make_broker({})
    broker.state.return_value = state
    broker.answers.return_value = answers
    assert is_extended(broker) is expected


def test_unreadable_log_extends_nothing() -> None:
    broker = make_broker({})
    broker.service_control.logs.side_effect = ToolFailed("no log")
    assert not is_extended(broker)


@pytest.mark.parametrize(
    ("budget", "answers", "lasted"),
    [
        (seconds(60), [True] * 9, 180),
        (seconds(10), [True] * 9, 30),
        (seconds(60), [True, False], 90),
        (seconds(0), [], 0),
        (Budget(60, "boot"), [], 60),
    ],
)
def test_extensions_are_bounded_and_spare_service_levels(budget: Budget, answers: list[bool], lasted: int) -> None:
    clock = Clock()
    extend = Mock(side_effect=answers)
    with pytest.raises(BudgetSpent):
        await_match(
            lambda: False, bool, what="a boot", within=budget, clock=clock.now, sleep=clock.sleep, extend=extend
        )
    assert clock.at == pytest.approx(lasted)


@pytest.mark.parametrize(
    ("kind", "duration", "error", "most_polls", "extensions"),
    [
        (FaultKind.BROKER, 0.55, 0.1, 7, 0),
        (FaultKind.BROKER, 10, 0.5, 40, 0),
        (FaultKind.BROKER, 71, 0.5, 165, 1),
        (FaultKind.LINKS, 10.05, 0.1, 102, 0),
    ],
)
def test_chaos_records_the_whole_recovery(
    kind: FaultKind, duration: float, error: float, most_polls: int, extensions: int
) -> None:
    clock = Clock()
    timeline = Timeline()
    extend = Mock(return_value=True)
    is_gone = Mock(side_effect=lambda: clock.at >= duration)
    in_effect = Mock(side_effect=[False, True])
    fault = Fault(title="a fault", inject=Mock(), heal=Mock(), in_effect=in_effect, is_gone=is_gone, kinds=(kind,))

    with Chaos(timeline, clock=clock.now, sleep=clock.sleep, extend_recovery=extend).inject(fault):
        pass

    [gone] = [event for event in timeline.events if event.kind == EventKind.FAULT_GONE]
    assert duration <= gone.at <= duration + error
    assert is_gone.call_count <= most_polls
    assert extend.call_count == extensions
