"""Each backlog waits without consumers for the whole absence, and no longer than necessary."""

from unittest.mock import Mock

import pytest

from pytest_rmqha.model.queues.plan import ABSENCE
from pytest_rmqha.probes.queues import round_load
from tests.support.doubles.fakes import FakeClock
from tests.support.stages import make_stage


@pytest.mark.parametrize(
    ("left", "are_available", "backlog_at"),
    [(12, True, 0), (12, False, 12), (2, True, 2)],
    ids=["overlapping", "a backlog may take long", "the older backlog is nearly due"],
)
def test_absences_overlap_unless_an_older_backlog_could_age(monkeypatch, left, are_available, backlog_at):
    clock = FakeClock()
    clock.install(monkeypatch)
    began = clock.now()
    times = {}
    load = Mock()
    load.leave_backlog.side_effect = lambda _targets: times.update(backlog=clock.now() - began)
    load.resume_consumers.side_effect = lambda _targets: times.update(resumed=clock.now() - began)

    round_load._sit_out_absence(make_stage(), load, ["served"], ["unserved"], began + left, are_available=are_available)

    assert times == pytest.approx({"backlog": backlog_at, "resumed": left}, abs=0.3)
    assert clock.now() - began == pytest.approx(backlog_at + ABSENCE, abs=0.5)
