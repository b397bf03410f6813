"""Compares the confirm rates of the load client and a plain pika script, through the VIP.

Both use the same container, route, queue type, window and message size. The load client's messages are also checked as in a
scenario, and a loss ends the measurement. If the brokers saturate the machine, they limit both clients and the ratio is near 1.
"""

from __future__ import annotations

import json
import statistics
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pytest_rmqha.backends.containers.adapters.engine import FileToPut
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.checkers.delivery import nothing_comes_from_nowhere, nothing_confirmed_is_lost, repeats_say_so
from pytest_rmqha.checkers.verdict import verify
from pytest_rmqha.cluster import Node
from pytest_rmqha.execution.leasing import lease
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.lease import LOAD_USER, Stage
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.workload import Workload
from scripts.bench.row import AT_LEAST, Row

LEAST = 0.9
EDGE = 1.0
CLIENT = "rmqha-client"
SCRIPT, OPTIONS = "/tmp/bare_client.py", "/tmp/bare_client.json"  # noqa: S108  inside the container
Buckets = Sequence[tuple[float, int]]


@dataclass(frozen=True)
class Plan:
    """Each measurement is repeated ``rounds`` times, for ``length`` seconds with ``window`` unconfirmed messages.

    A client is faster on its queue's leader, and round robin would favour the same client in every round. The leader therefore
    rotates, and means are compared. It rotates backwards, because a round with consumers opens one more connection than there are
    brokers. Rounds vary by up to a third, so there are many short ones.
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
    first, last = buckets[0][0] + edge, buckets[-1][0] + bucket - edge
    inside = [(start, count) for start, count in buckets if start >= first - 1e-6 and start + bucket <= last + 1e-6]
    if not inside:
        raise ValueError(
            f"{last - first + 2 * edge:.1f} s of load is too short: the first and last {edge:g} s are excluded"
        )
    return sum(count for _, count in inside) / (inside[-1][0] + bucket - inside[0][0])


def rate_of_samples(samples: Sequence[Sequence[float]], column: int = 1, edge: float = EDGE) -> float:
    """Return messages per second from (time, totals...) samples, excluding the first and last ``edge`` seconds."""
    if len(samples) < 2:
        raise ValueError("the script exited before any messages were counted")
    inside = [s for s in samples if samples[0][0] + edge <= s[0] <= samples[-1][0] - edge]
    if len(inside) < 2:
        raise ValueError(
            f"{samples[-1][0] - samples[0][0]:.1f} s of load is too short: the first and last {edge:g} s are excluded"
        )
    return (inside[-1][column] - inside[0][column]) / (inside[-1][0] - inside[0][0])


def measure(stack: Stack, plan: Plan, series: str) -> list[Row]:
    """Return a row for each queue type, without and with a consumer. The two clients alternate."""
    rows = []
    with lease(stack, "bench-rates", lambda: Chaos(stack.timeline)) as stage:
        kinds: dict[str, Callable[[str, Node], str]] = {"quorum": lambda name, home: stage.quorum(name, home=home)}
        if Line(series).has_mirrors:
            kinds["mirrored"] = lambda name, home: stage.mirrored(name, home=home)
        for kind, declare in kinds.items():
            for consume in (False, True):
                harness, bare = [], []
                for number in range(plan.rounds):
                    name = f"bench.{kind}.{'both' if consume else 'publish'}.{number}"
                    home = stage.cluster.nodes[-number % len(stage.cluster.nodes)]
                    harness.append(measure_load_client(stage, declare(f"{name}.harness", home), plan, consume))
                    bare.append(measure_script(stack, stage, declare(f"{name}.bare", home), plan, consume))
                rows.append(
                    _row(f"{kind} queue, {'published and consumed' if consume else 'published'}", harness, bare)
                )
    return rows


def _row(what: str, harness: Sequence[float], bare: Sequence[float]) -> Row:
    a, b = statistics.fmean(harness), statistics.fmean(bare)
    detail = {"load client": f"{a:.0f}/s ({_all(harness)})", "plain script": f"{b:.0f}/s ({_all(bare)})"}
    return Row(f"rate, {what}", a / b, "", AT_LEAST, LEAST, detail)


def _all(rates: Sequence[float]) -> str:
    return " ".join(f"{rate:.0f}" for rate in rates)


def measure_load_client(
    stage: Stage, queue: str, plan: Plan, consume: bool, *, host: str | None = None, warm_up: float = 0.0
) -> float:
    """Return the load client's confirms per second. Without a consumer, the messages are consumed and checked afterwards."""
    load = stage.workload(queue, host=host, rate=0, window=plan.window, quiet_clients=False)
    stream, consumer = Workload.stream_of(queue), f"c.{queue}"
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
    verify(history, nothing_confirmed_is_lost, nothing_comes_from_nowhere, repeats_say_so)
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
