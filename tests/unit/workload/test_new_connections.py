"""A workload can wait until new connections are served steadily."""

from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.workload.history import PROBER, Connect, History
from pytest_rmqha.workload.workload import Workload
from tests.support.doubles.fakes import FakeClock


@pytest.mark.parametrize(
    ("is_served", "waited"),
    [
        (lambda second: True, 0),
        (lambda second: second > 2, 8),
        (lambda second: second % 3 != 0, 20),
        (lambda second: False, 20),
    ],
    ids=["served", "recovers", "every third fails", "refused"],
)
def test_wait_lasts_until_no_probe_has_failed_for_a_while(monkeypatch, is_served, waited):
    fake_clock = FakeClock()
    fake_clock.hold(monkeypatch, "workload.workload")
    began = fake_clock.now()

    def read_dump(_dump):
        elapsed = fake_clock.now() - began
        probes = [Connect(PROBER, began + second, 0.0, is_served(second)) for second in range(int(elapsed) + 1)]
        return History((), connects=tuple(probes), window=(began - 9, began - 8))  # a backlog has ended it

    monkeypatch.setattr(History, "from_dump", read_dump)
    monkeypatch.setattr("pytest_rmqha.workload.workload.now", fake_clock.now)

    Workload(MagicMock(), MagicMock(), Mock(), ("q",)).await_new_connections(stable_for=5, within=seconds(20))

    assert fake_clock.now() - began == pytest.approx(waited, abs=1)
