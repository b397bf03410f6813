"""A fault whose injection failed halfway excuses what it may have caused, and proves nothing."""

import pytest

from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.checkers.availability.patience import find_excused_periods
from pytest_rmqha.errors import FaultNotInjected, ToolFailed
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.plugin.output.failure_evidence import describe_faults_and_logs
from pytest_rmqha.results.metrics.milestones import outages
from pytest_rmqha.workload.history import History


def inject_partly(timeline):
    def inject():
        timeline.add(EventKind.CLIENT, "idle", "disconnected")
        raise ToolFailed("the second broker could not be stopped")

    chaos = Chaos(timeline)
    fault = Fault(title="stop", inject=inject, heal=lambda: None, in_effect=lambda: False, is_gone=lambda: True)
    with pytest.raises(FaultNotInjected), chaos.inject(fault):
        pytest.fail("the block must not run")
    return chaos


def test_partial_injection_excuses_a_disconnection():
    timeline = Timeline()
    inject_partly(timeline)

    [(start, end)] = find_excused_periods(timeline.events)

    assert start <= timeline.last(EventKind.CLIENT).at <= end
    assert end == timeline.last(EventKind.FAULT_GONE).at


def test_partial_injection_is_no_evidence_of_the_fault(tmp_path):
    timeline = Timeline()
    chaos = inject_partly(timeline)

    assert chaos.confirmed == ()
    assert chaos.missed == ("stop",)
    assert timeline.last(EventKind.FAULT_SEEN) is None
    assert outages(History(()), timeline.events) == ()
    assert "injection failed: stop" in describe_faults_and_logs(tmp_path, "test", timeline.events, began=0)
