"""Distinguishes a machine that is too slow from a configuration that is too slow.

All members share the cores of one machine. A time limit that is missed while they are starved of CPU says nothing about
the user's servers, so it is undecided. A lost message or a split brain fails regardless.

If that machine's clock has stepped, no time can be trusted, so a pass is undecided too.

The machine is *starved* if one of these holds over the experiment:

- Tasks waited for a core 85 % of the time, by Linux's CPU pressure and the time that a hypervisor withholds. That is
  above the pressure that one sound stack normally causes on two cores.
- The cores were 97 % busy, on a kernel without CPU pressure.
- The cores were 85 % busy, with more than 100 queues or a stated load.

Its clock has stepped if it and pytest's move apart by more than 0.5 s, as after a suspend.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from pytest_rmqha.backends import machine
from pytest_rmqha.backends.cpu import (
    EXHAUSTED,
    STARVED,
    CpuTimes,
    add_stolen_share,
    count_ticks_between,
    parse_cpu_times,
)
from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import is_timeout
from pytest_rmqha.checkers.time_limits import explain_overload
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, NoVerdict
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.protocols import MemoryKills
from pytest_rmqha.model.queues.size import MANY_QUEUES
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.node import Node
from pytest_rmqha.workload.history import History

SATURATED = 0.85
"""The share of busy time that counts as an overload with many queues or a stated load."""
CLOCKS = "the_clocks_agree"


class CpuPressure(NamedTuple):
    """The seconds since boot in which some task has ``waited`` for a core, and the time of the reading."""

    waited: float
    at: float


class CpuMonitor:
    """Measures the CPU use and pressure of the stack's machine, and watches its clock, from its creation on."""

    def __init__(self, queues: int, is_loaded: bool = False, describe_kills: Callable[[], str] = str) -> None:
        self._describe_kills = describe_kills
        self._queues = queues
        self._is_loaded = is_loaded
        self._begin()
        machine.defer_until_readable(self._begin)  # begin again if the machine cannot be read yet

    def _begin(self) -> None:
        machine.get_clock().synchronise()  # an earlier step does not count
        self._began = clock.now()
        self._start = read_cpu_times()
        self._pressure = read_pressure()

    def describe_clock_doubt(self) -> str:
        return machine.get_clock().describe_doubt(self._began)

    def describe_overload(self) -> str:
        """Return why time limits cannot be judged, or an empty string."""
        return self._describe_kills() or self.describe_clock_doubt() or self._describe_starvation()

    def _describe_starvation(self) -> str:
        ticks = count_ticks_between(self._start, read_cpu_times())
        if ticks.total <= 0:
            return ""
        busy_share = ticks.busy / ticks.total
        cores = f"its {machine.count_cores()} cores"

        is_burdened = self._queues > MANY_QUEUES or self._is_loaded
        if is_burdened and busy_share >= SATURATED:
            burden = "the stated load" if self._is_loaded else f"{self._queues} queues"
            return (
                f"this machine is too slow for {burden} ({cores} were {busy_share:.0%} busy); "
                "use more cores, or allow more time, as with --rmq-budget-scale=2"
            )

        waiting = self._measure_waiting(stolen_share=ticks.stolen / ticks.total)
        if waiting is not None and waiting >= STARVED:
            evidence = f"tasks waited for one of {cores} {waiting:.0%} of the time"
        elif waiting is None and busy_share >= EXHAUSTED:
            evidence = f"{cores} were {busy_share:.0%} busy"
        else:
            return ""
        return f"this machine was starved of CPU ({evidence}); stop other jobs, or use fewer workers (-n)"

    def _measure_waiting(self, stolen_share: float) -> float | None:
        """Return the share of time in which a task waited for a core, or None if the kernel does not report it."""
        if not self._pressure:
            return None
        pressure = read_pressure()
        if not pressure:
            return None
        waited = pressure.waited - self._pressure.waited
        elapsed = pressure.at - self._pressure.at
        return add_stolen_share(waited / elapsed, stolen_share)


def read_cpu_times() -> CpuTimes:
    """Return the times of all cores together, or zeros without /proc."""
    return parse_cpu_times(machine.read_proc("stat"))


def read_pressure() -> CpuPressure | None:
    """Return the kernel's pressure stall information for the CPU, or None if it reports none."""
    try:
        first_line = machine.read_proc("pressure/cpu").splitlines()[0]  # "some avg10=0.00 ... total=123456"
        _, _, microseconds = first_line.partition("total=")
        return CpuPressure(waited=int(microseconds) / 1e6, at=clock.now())
    except (ValueError, IndexError):
        return None


@contextlib.contextmanager
def watch_for_overload(
    lease: contextlib.AbstractContextManager[Stage],
    queues: int,
    *,
    is_loaded: bool = False,
    describe_kills: Callable[[], str] = str,
) -> Iterator[Stage]:
    """Record an overload on the stage. An experiment that then timed out is undecided, unless it had lost messages."""
    monitor = CpuMonitor(queues, is_loaded, describe_kills)
    stage = None
    try:
        with lease as stage:
            stage.lease.measure_overload = monitor.describe_overload
            yield stage
    except InvariantNotUpheld as error:
        if _may_be_due_to_overload(error, stage):
            overload = monitor.describe_overload()
            if overload:
                undecided = NoVerdict(explain_overload(overload, error.args[0]))
                undecided.blames_machine = True
                raise undecided from error
        raise
    finally:
        if stage is not None:
            _record_overload(stage, monitor)


def _may_be_due_to_overload(error: InvariantNotUpheld, stage: Stage | None) -> bool:
    """Return whether a wait merely timed out, without a failed check or a lost message."""
    if not is_timeout(error) or error.verdicts:
        return False
    return stage is None or not has_lost(stage.histories)


def _record_overload(stage: Stage, monitor: CpuMonitor) -> None:
    stage.lease.overload = monitor.describe_overload()
    if doubt := monitor.describe_clock_doubt():  # as a safety verdict, it makes even a pass undecided
        stage.lease.safety += (Verdict(Outcome.UNDECIDED, CLOCKS, f"not measured: {doubt}", blames_machine=True),)


def describe_overload_so_far(stage: Stage) -> str:
    """Return why the running scenario's time limits cannot be judged, or an empty string.

    After a loss, nothing is excused: an undecided time limit would end the scenario before it reports the loss.
    """
    return "" if has_lost(stage.histories) else stage.lease.measure_overload()


def has_lost(histories: Iterable[History]) -> bool:
    return any(stream.lost.count() for history in histories for stream in history.streams)


class MemoryKillWatch:
    """Remembers during one experiment that the machine has killed a broker. The engine forgets that at a restart."""

    def __init__(self, stack: ManagedStack) -> None:
        self._stack = stack
        self._description = ""

    def describe(self) -> str:
        if not self._description:
            self._description = describe_memory_kills(self._stack.cluster.nodes)
        if self._description:
            self._stack.needs_rebuild = True  # until then the engine reports the kill, which must excuse nothing later
        return self._description


def describe_memory_kills(nodes: Iterable[Node]) -> str:
    """Return which brokers the machine has killed for lack of memory, or an empty string."""
    killed = []
    for node in nodes:
        control = node.service_control
        with contextlib.suppress(HarnessError):  # a broker that was never created
            if isinstance(control, MemoryKills) and control.was_killed_by_machine(node.service):
                killed.append(node.service)
    if not killed:
        return ""
    return f"this machine ran out of memory, and killed {', '.join(killed)}; give the engine more memory"


def raise_if_out_of_memory(nodes: Iterable[Node], error: Exception) -> None:
    """Raise NoVerdict in place of the error if the machine has killed a broker for lack of memory."""
    if reason := describe_memory_kills(nodes):
        undecided = NoVerdict(explain_overload(reason, error.args[0]))
        undecided.blames_machine = True
        raise undecided from error
