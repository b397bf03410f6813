"""Cores, memory, CPU pressure and the clock are those of the engine's machine."""

import platform
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends import machine
from pytest_rmqha.backends.containers import backend
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.base import clock
from pytest_rmqha.execution import overload
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.plugin.parallel import sizing
from tests.support.stages import make_stage


@pytest.fixture
def engine():
    files = {}

    def spend(busy, idle):
        files["/proc/stat"] = f"cpu {busy} 0 0 {idle} 0 0 0 0\n" + "".join(f"cpu{n} 0\n" for n in range(37))

    def exec_often(_service, _program, path):
        return SimpleNamespace(out=files.get(path, ""))

    spend(0, 10**6)
    yield SimpleNamespace(exec_often=exec_often, clock=clock.RemoteClock(), spend=spend)
    machine.use(None)


def test_monitor_measures_the_engine_from_the_start_of_the_stack(engine):
    monitor = overload.CpuMonitor(2)
    machine.use(as_machine(engine))
    engine.spend(99, 10**6 + 1)

    assert "its 37 cores were 99% busy" in monitor.describe_overload()


@pytest.mark.parametrize(("before", "during", "expected"), [(0, 0, []), (60, 0, []), (0, 60, [Outcome.UNDECIDED])])
def test_clock_step_during_a_lease_leaves_it_undecided(engine, before, during, expected):
    offsets = [5000]

    def read():
        sent = clock.now()
        engine.clock.add(sent, [clock.now() + sum(offsets)] * 3, clock.now())

    engine.clock.synchronise = read
    machine.use(as_machine(engine))
    read()
    offsets.append(before)

    with overload.watch_for_overload(nullcontext(make_stage()), 2) as stage:
        offsets.append(during)

    assert [verdict.outcome for verdict in stage.lease.safety] == expected
    assert ("stepped" in stage.lease.overload) == bool(during)


@pytest.mark.parametrize(
    ("info", "stacks"),
    [
        ({"NCPU": 2, "MemTotal": 32 * 2**30, "KernelVersion": "linuxkit"}, 2),
        ({"NCPU": 8, "MemTotal": 4 * 2**30, "KernelVersion": platform.release()}, 2),
        ({"NCPU": 8, "MemTotal": 64 * 2**30, "KernelVersion": platform.release()}, 4),
        ({}, 4),
    ],
    ids=["few cores", "little memory", "this machine", "no engine"],
)
def test_stacks_are_counted_for_the_engine(monkeypatch, info, stacks):
    monkeypatch.setattr(sizing, "_read_memory", {"MemTotal": 64 * 2**30, "MemAvailable": 6 * 2**30}.get)
    monkeypatch.setattr("os.sched_getaffinity", lambda _: range(16), raising=False)
    monkeypatch.setattr(backend.endpoint, "connect", lambda _: Mock(info=lambda: info))

    assert sizing.count_stacks("4.3", *sizing.find_resources(backend.measure_machine())) == stacks


def as_machine(engine):
    stack = object.__new__(Stack)
    stack.engine = engine
    return stack
