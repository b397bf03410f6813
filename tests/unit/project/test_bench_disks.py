"""The benchmark of the disks compares two stacks that really differ."""

from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_rmqha.settings.settings import resolve
from scripts.bench import disks
from scripts.bench.rates import Plan


@pytest.fixture
def measure(monkeypatch, tmp_path):
    """Run the benchmark with RMQ_DISKS=off, on imitated stacks where disks halve the rate."""

    def run(obstacle):
        @contextmanager
        def running_stack(settings, _reports):
            node = SimpleNamespace(without_disk=obstacle)
            rate = 100 if settings.disks == "off" else 50
            yield SimpleNamespace(cluster=SimpleNamespace(nodes=[node]), rate=rate), 0

        monkeypatch.setattr(disks, "running_stack", running_stack)
        monkeypatch.setattr(disks, "_measure_each_leader", lambda stack, _plan: [stack.rate])
        settings = resolve(lambda _: None, {"RMQ_DISKS": "off"}, lambda _: None, here=Path(), beside_ini=Path())
        messages = []
        return disks.measure(settings, tmp_path, 3, Plan(), messages.append), messages

    return run


def test_slow_disks_miss_the_target(measure):
    (row,), _ = measure("")

    assert row.measured == 0.5
    assert not row.kept


def test_engine_without_disks_gives_no_result(measure):
    rows, messages = measure("there is no loop device")

    assert rows == []
    assert messages[-1] == "disks: skipped, because there is no loop device"
