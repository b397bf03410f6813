"""Interprets the kernel's CPU counters, and tells whether the stack's machine is starved at this moment."""

from __future__ import annotations

import re
import time
from typing import NamedTuple

from pytest_rmqha.backends import machine

STARVED = 0.85
"""The share of time in which tasks waited for a core, or the hypervisor withheld it.

It lies above the pressure that one sound stack normally causes on two cores.
"""
EXHAUSTED = 0.97
"""The share of busy time that counts as an overload on a kernel that does not report pressure."""
CPU_COLUMNS = ("user", "nice", "system", "idle", "iowait", "irq", "softirq", "steal")
"""The numbers in the first line of /proc/stat."""
SAMPLE_SECONDS = 0.5
PRESSURE_AVERAGES = re.compile(r"some avg10=([\d.]+) avg60=([\d.]+)")  # "some avg10=91.20 avg60=88.75 avg300=..."


class CpuTimes(NamedTuple):
    """Clock ticks since boot. ``busy`` includes the ticks that the hypervisor has ``stolen``."""

    busy: int
    stolen: int
    total: int


def count_ticks_between(start: CpuTimes, end: CpuTimes) -> CpuTimes:
    differences = [later - earlier for earlier, later in zip(start, end, strict=True)]
    return CpuTimes(*differences)


def parse_cpu_times(stat: str) -> CpuTimes:
    """Return the times of all cores together from the text of /proc/stat, or zeros if it has none."""
    words = stat.split()[1:]
    ticks = {column: int(word) for column, word in zip(CPU_COLUMNS, words, strict=False) if word.isdigit()}
    if len(ticks) < len(CPU_COLUMNS):
        return CpuTimes(0, 0, 0)
    total = sum(ticks.values())
    return CpuTimes(busy=total - ticks["idle"] - ticks["iowait"], stolen=ticks["steal"], total=total)


def add_stolen_share(waiting_share: float, stolen_share: float) -> float:
    """Return the share of time in which a task had no core, or the hypervisor did not let that core run."""
    unhindered_share = max(0.0, 1 - waiting_share) * (1 - stolen_share)
    return 1 - unhindered_share


def describe_current_starvation() -> str:
    """Return the evidence that the machine is starved, or an empty string.

    It needs no earlier reading: it uses the kernel's moving averages, and a sample that takes ``SAMPLE_SECONDS``.
    """
    before = parse_cpu_times(machine.read_proc("stat"))
    if not before.total:
        return ""
    time.sleep(SAMPLE_SECONDS)
    ticks = count_ticks_between(before, parse_cpu_times(machine.read_proc("stat")))
    if ticks.total <= 0:
        return ""

    averages = PRESSURE_AVERAGES.match(machine.read_proc("pressure/cpu"))
    if averages is None:
        busy_share = ticks.busy / ticks.total
        return f"the cores are {busy_share:.0%} busy" if busy_share >= EXHAUSTED else ""
    percentage = max(float(average) for average in averages.groups())
    waiting_share = add_stolen_share(percentage / 100, ticks.stolen / ticks.total)
    return f"tasks wait for a core {waiting_share:.0%} of the time" if waiting_share >= STARVED else ""
