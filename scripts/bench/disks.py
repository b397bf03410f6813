"""Compares the confirm rate of a quorum queue on the disks for power cuts with the rate without them.

New stacks with and without disks alternate, so that a change in the machine's speed affects both alike. They cannot
run side by side, because a process has only one tunnel.
"""

from __future__ import annotations

import statistics
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.execution.leasing import lease
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.settings.settings import Settings
from scripts.bench.bring_up import running_stack
from scripts.bench.rates import Plan, format_rates, measure_load_client
from scripts.bench.row import AT_LEAST, Row

MIN_RATIO = 0.8


def measure(settings: Settings, reports: Path, rounds: int, plan: Plan, report: Callable[[str], None]) -> list[Row]:
    """Return one row, or none if the engine cannot give the brokers disks."""
    rates_with = []
    rates_without = []
    for number in range(rounds):
        report(f"disks: round {number + 1} of {rounds}")
        with running_stack(replace(settings, disks="auto"), reports) as (stack, _):
            if obstacle := stack.cluster.nodes[0].without_disk:
                report(f"disks: skipped, because {obstacle}")
                return []
            rates_with += _measure_each_leader(stack, plan)
        with running_stack(replace(settings, disks="off"), reports) as (stack, _):
            rates_without += _measure_each_leader(stack, plan)

    ratio = statistics.fmean(rates_with) / statistics.fmean(rates_without)
    detail = {"with disks": format_rates(rates_with), "without": format_rates(rates_without)}
    return [Row(what="rate with disks", measured=ratio, unit="", bound=AT_LEAST, target=MIN_RATIO, detail=detail)]


def _measure_each_leader(stack: Stack, plan: Plan) -> list[float]:
    """Return a rate for each broker as the queue's leader. The leader rotates backwards, as ``Plan`` explains."""
    rates = []
    with lease(stack, "bench-disks", lambda: Chaos(stack.timeline)) as stage:
        for home in reversed(stage.cluster.nodes):
            queue = stage.quorum(f"bench.disks.{home}", home=home)
            rates.append(measure_load_client(stage, queue, plan, consume=True))
    return rates
