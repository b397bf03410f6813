"""Compares the median time to steady state of the harness and of a baseline stack, in alternating rounds.

The harness's time includes work that the baseline does not need: reading the Compose file, finding images, removing the
leftovers of dead runs, attaching the load client and starting the watchers.
"""

from __future__ import annotations

import secrets
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.containers.backend import make_stack, resolve_series
from pytest_rmqha.backends.containers.docker.compose import read_config
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.importers.compose.topology_file import from_compose
from pytest_rmqha.settings.settings import Settings
from scripts.bench.bare_stack import BareStack
from scripts.bench.row import AT_MOST, Row

MAX_RATIO = 1.1


def new_stack(settings: Settings, reports: Path) -> Stack:
    """Return a stack for a new run, without starting it."""
    topology = from_compose(read_config(settings.topology_file, {}), settings.topology_name)
    settings = resolve_series(settings, topology)
    name = f"{datetime.now(UTC):%Y%m%d-%H%M%S}-{secrets.token_hex(2)}"
    return make_stack(settings, load_configuration(settings, topology), name, reports / name)


@contextmanager
def running_stack(settings: Settings, reports: Path) -> Iterator[tuple[Stack, float]]:
    """Yield a stack in steady state and its start-up time in seconds, and remove it afterwards."""
    began = time.monotonic()
    stack = new_stack(settings, reports)
    try:
        stack.start(settings)
        yield stack, time.monotonic() - began
    finally:
        stack.down()


@contextmanager
def running_baseline(settings: Settings, reports: Path) -> Iterator[tuple[BareStack, float]]:
    """Yield a baseline stack in steady state and its start-up time in seconds, and remove it afterwards."""
    bare = BareStack(new_stack(settings, reports))
    try:
        yield bare, bare.up()
    finally:
        bare.down()


def measure(settings: Settings, reports: Path, rounds: int, report: Callable[[str], None]) -> list[Row]:
    """Return one row, with the time of each step on both sides."""
    harness: list[float] = []
    bare: list[float] = []
    step_times: dict[str, list[str]] = {}
    for number in range(rounds):
        with running_stack(settings, reports) as (stack, duration):
            harness.append(duration)
            harness_steps = dict(stack.took)
        with running_baseline(settings, reports) as (baseline, duration):
            bare.append(duration)
            baseline_steps = dict(baseline.took)
        for label in harness_steps:
            step_times.setdefault(label, []).append(f"{harness_steps[label]:.1f}/{baseline_steps.get(label, 0):.1f}")
        report(f"bring-up {number + 1} of {rounds}: harness {harness[-1]:.1f} s, baseline {bare[-1]:.1f} s")
    return [row(harness, bare, step_times)]


def row(harness: list[float], bare: list[float], step_times: dict[str, list[str]]) -> Row:
    """Return the ratio of the median start-up times, with the time of each round as details."""
    detail = {"harness": _format_durations(harness), "baseline": _format_durations(bare)}
    for label, times in step_times.items():
        detail[f"{label} (harness/baseline)"] = " ".join(times)
    ratio = statistics.median(harness) / statistics.median(bare)
    return Row(
        what="bring-up to steady state, harness / baseline",
        measured=ratio,
        unit="",
        bound=AT_MOST,
        target=MAX_RATIO,
        detail=detail,
    )


def _format_durations(durations: list[float]) -> str:
    return " ".join(f"{duration:.1f}" for duration in durations) + " s"
