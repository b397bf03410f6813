"""Compares the confirm rates of the load client and a plain pika script, through the VIP.

Both use the same container, route, queue type, window and message size. The load client's messages are also checked as
in a scenario, and a loss ends the measurement. If the brokers saturate the machine, they limit both clients and the
ratio is near 1.
"""

from __future__ import annotations

import json
import statistics
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.messages.delivery import (
    nothing_comes_from_nowhere,
    nothing_confirmed_is_lost,
    redeliveries_are_flagged,
)
from pytest_rmqha.checkers.verdict import verify
from pytest_rmqha.execution.leasing import lease
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.scenarios.stage import LOAD_USER, Stage
from pytest_rmqha.workload.workload import Workload
from scripts.bench.row import AT_LEAST, Row

MIN_RATIO = 0.9
EDGE = 1.0  # seconds that are ignored at each end of a load
ROUNDING = 1e-6
CLIENT = "rmqha-client"
SCRIPT = "/tmp/bare_client.py"  # noqa: S108  inside the container
OPTIONS = "/tmp/bare_client.json"  # noqa: S108  inside the container
Buckets = Sequence[tuple[float, int]]


@dataclass(frozen=True)
class Plan:
    """Each measurement is repeated ``rounds`` times, for ``length`` seconds with ``window`` unconfirmed messages.

    A client is faster on its queue's leader, and round robin would favour the same client in every round. The leader
    therefore rotates, and means are compared. It rotates backwards, because a round with consumers opens one more
    connection than there are brokers. Rounds vary by up to a third, so there are many short ones.
    """

    rounds: int = 9
    length: float = 6.0
    window: int = 1000


def rate_of(buckets: Buckets, bucket: float = 0.2, edge: float = EDGE) -> float:
    """Return messages per second, excluding the first and last ``edge`` seconds. Empty buckets count as time.

    ``buckets`` are (start, count) pairs, as in ``History.rates``. Raise ValueError if none lies between the edges.
    """
    if not buckets:
        raise ValueError("no messages were counted")
    began = buckets[0][0]
    ended = buckets[-1][0] + bucket

    starts = []
    messages = 0
    for start, count in buckets:
        if start >= began + edge - ROUNDING and start + bucket <= ended - edge + ROUNDING:
            starts.append(start)
            messages += count
    if not starts:
        raise ValueError(_explain_short_load(ended - began, edge))
    return messages / (starts[-1] + bucket - starts[0])


def rate_of_samples(samples: Sequence[Sequence[float]], column: int = 1, edge: float = EDGE) -> float:
    """Return messages per second from (time, totals...) samples, excluding the first and last ``edge`` seconds."""
    if len(samples) < 2:
        raise ValueError("the script exited before any messages were counted")
    began = samples[0][0]
    ended = samples[-1][0]

    inside = [sample for sample in samples if began + edge <= sample[0] <= ended - edge]
    if len(inside) < 2:
        raise ValueError(_explain_short_load(ended - began, edge))
    first, *_, last = inside
    messages = last[column] - first[column]
    duration = last[0] - first[0]
    return messages / duration


def _explain_short_load(duration: float, edge: float) -> str:
    return f"{duration:.1f} s of load is too short: the first and last {edge:g} s are excluded"


def measure(stack: Stack, plan: Plan, series: str) -> list[Row]:
    """Return a row for each queue type, without and with a consumer. The two clients alternate."""
    rows = []
    with lease(stack, "bench-rates", lambda: Chaos(stack.timeline)) as stage:
        kinds = ["quorum"]
        if Series(series).has_mirrors:
            kinds.append("mirrored")
        for kind in kinds:
            rows.append(_compare_clients(stack, stage, plan, kind, consume=False))
            rows.append(_compare_clients(stack, stage, plan, kind, consume=True))
    return rows


def _compare_clients(stack: Stack, stage: Stage, plan: Plan, kind: str, *, consume: bool) -> Row:
    declare = stage.quorum if kind == "quorum" else stage.mirrored
    mode = "both" if consume else "publish"
    client_rates = []
    script_rates = []
    for number in range(plan.rounds):
        prefix = f"bench.{kind}.{mode}.{number}"
        home = stage.cluster.nodes[-number % len(stage.cluster.nodes)]  # rotates backwards; see Plan
        queue = declare(f"{prefix}.harness", home=home)
        client_rates.append(measure_load_client(stage, queue, plan, consume))
        queue = declare(f"{prefix}.bare", home=home)
        script_rates.append(measure_script(stack, stage, queue, plan, consume))

    traffic = "published and consumed" if consume else "published"
    ratio = statistics.fmean(client_rates) / statistics.fmean(script_rates)
    detail = {"load client": format_rates(client_rates), "plain script": format_rates(script_rates)}
    return Row(
        what=f"rate, {kind} queue, {traffic}", measured=ratio, unit="", bound=AT_LEAST, target=MIN_RATIO, detail=detail
    )


def format_rates(rates: Sequence[float]) -> str:
    """Format the mean rate, followed by the rate of each round: ``150/s (100 200)``."""
    rounds = " ".join(f"{rate:.0f}" for rate in rates)
    return f"{statistics.fmean(rates):.0f}/s ({rounds})"


def measure_load_client(
    stage: Stage, queue: str, plan: Plan, consume: bool, *, host: str | None = None, warm_up: float = 0.0
) -> float:
    """Return the load client's confirms per second.

    Without a consumer, the messages are consumed and checked afterwards.
    """
    load = stage.workload(queue, host=host, rate=0, window=plan.window, quiet_clients=False)
    stream = Workload.stream_of(queue)
    consumer = f"c.{queue}"
    load.prepare()
    if consume:
        load.wire.ask("consume", role=consumer, queue=queue)
    load.wire.ask("publish", stream=stream, queue=queue, rate=0, window=plan.window)
    load.await_progress(within=seconds(20), deliveries=consume)
    time.sleep(warm_up + plan.length)
    load.wire.ask("stop", stream=stream, within=30)
    if not consume:
        load.wire.ask("consume", role=consumer, queue=queue)
    history = load.collect(settle=seconds(120))
    verify(history, nothing_confirmed_is_lost, nothing_comes_from_nowhere, redeliveries_are_flagged)
    buckets = history.rates["publish"]
    return rate_of([bucket for bucket in buckets if bucket[0] >= buckets[0][0] + warm_up])


def measure_script(stack: Stack, stage: Stage, queue: str, plan: Plan, consume: bool) -> float:
    """Return the confirms per second of bare_client.py. Its password is passed in a file, not as an argument."""
    options: dict[str, Any] = {
        "host": stack.front,
        "user": LOAD_USER,
        "password": stack.load_password,
        "vhost": stage.cluster.vhost,
        "queue": queue,
        "window": plan.window,
        "seconds": plan.length,
        "consume": consume,
    }
    script = (Path(__file__).parent / "bare_client.py").read_bytes()
    stack.engine.put(CLIENT, [FileToPut(SCRIPT, script), FileToPut(OPTIONS, json.dumps(options).encode(), 0o600)])
    samples = json.loads(stack.engine.must(CLIENT, "python3", SCRIPT, OPTIONS, within=plan.length + 60))
    return rate_of_samples(samples)
