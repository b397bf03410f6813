"""Compares health checks: which one takes an isolated broker out of rotation, and no other?

All candidates check the same brokers at the same time. ``RMQHA_MINUTES`` is the duration of the full load. The table is
written to ``reports/candidates.md``.
"""

from __future__ import annotations

import math
import os
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import requests
from candidates import candidates, configuration

from pytest_rmqha.backends.clients.haproxy import parse
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.network import isolated
from pytest_rmqha.faults.node import frozen, killed
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node

pytestmark = [pytest.mark.rmq_scenario("P16"), pytest.mark.rmq_requires("khepri"), pytest.mark.timeout(0)]
PAGE, TABLE = 19999, Path("reports/candidates.md")
MINUTES = float(os.environ.get("RMQHA_MINUTES", "1"))
RECOMMENDED, HELD, CPU = "write", 25.0, 15.0
LONGEST_LOAD = 4.0
"""Minutes. A publisher ends after two million messages, which quick cores send in less than twelve."""
MOST_WAITING = 20_000
CANDIDATE = "candidate"
STRIKES: tuple[tuple[str, Callable[[Stage, Node], Fault], str], ...] = (
    ("cut off", lambda stage, node: isolated(stage.cluster, stage.links, node), "metadata leader"),
    (
        "silently cut off",
        lambda stage, node: isolated(stage.cluster, stage.links, node, silently=True),
        "metadata leader",
    ),
    ("cut off", lambda stage, node: isolated(stage.cluster, stage.links, node), "follower"),
    ("silently cut off", lambda stage, node: isolated(stage.cluster, stage.links, node, silently=True), "follower"),
    ("killed", lambda stage, node: killed(stage.cluster, node), "metadata leader"),
    ("killed", lambda stage, node: killed(stage.cluster, node), "queue leader"),
    ("frozen", lambda stage, node: frozen(stage.cluster, node), "metadata leader"),
    ("frozen", lambda stage, node: frozen(stage.cluster, node), "queue leader"),
)
"""Each fault and its target. A check that needs a leader fails on every broker until there is another."""
USED = (
    "cat /sys/fs/cgroup/cpuacct/cpuacct.usage 2>/dev/null || "
    "awk '/^usage_usec/ {print $2 * 1000}' /sys/fs/cgroup/cpu.stat"
)
"""Prints the CPU time in nanoseconds, from cgroup v1 or else from cgroup v2."""


@dataclass
class Watched:
    """What HAProxy reported about the candidates.

    ``downs`` has the monotonic time, the candidate and the broker of each change to DOWN. ``durations`` has the
    milliseconds of each candidate's latest checks.
    """

    address: str
    downs: list[tuple[float, str, str]] = field(default_factory=list)
    durations: dict[str, list[int]] = field(default_factory=dict)
    finished: threading.Event = field(default_factory=threading.Event)

    def states(self, column: str = "status") -> dict[str, str]:
        text = requests.get(f"http://{self.address}:{PAGE}/;csv", timeout=3).text
        return {name: state for name, state in parse(text, column).items() if not name.startswith("page/")}

    def watch(self) -> None:
        before: dict[str, str] = {}
        while not self.finished.wait(0.2):
            try:
                now, durations = self.states(), self.states("check_duration")
            except requests.RequestException:
                continue
            for server, state in now.items():
                candidate, broker = server.split("/")
                if state == "DOWN" and before.get(server, "UP") != "DOWN":
                    self.downs.append((time.monotonic(), candidate, broker))
                self.durations.setdefault(candidate, []).append(int(durations.get(server) or 0))
            before = now


@pytest.fixture
def watched(rmq_stage: Stage) -> Iterator[Watched]:
    stage, lb = rmq_stage, rmq_stage.balancers[1]
    queue = stage.quorum(CANDIDATE, home=stage.cluster.nodes[0])
    workload = stage.workload(queue)
    stage.cluster.any_answering().api.put_user(workload.access.user, workload.access.password, tags="administrator")
    text = configuration(
        candidates(workload.access, queue), {node.service: node.address for node in stage.cluster.nodes}, PAGE
    )
    lb.service_control.must(
        lb.service, "sh", "-c", f"cat >/tmp/candidates.cfg <<'END'\n{text}END\nhaproxy -D -f /tmp/candidates.cfg"
    )
    observations = Watched(lb.address)
    await_match(
        lambda: set(observations.states().values()),
        lambda states: states == {"UP"},
        what="every candidate UP",
        within=seconds(20),
    )
    thread = threading.Thread(target=observations.watch, daemon=True)
    thread.start()
    yield observations
    observations.finished.set()
    lb.service_control.must(lb.service, "pkill", "-f", "candidates.cfg")


def read_cpu_seconds(stage: Stage) -> float:
    """Return the CPU time that the brokers have used."""
    return sum(int(node.service_control.must(node.service, "sh", "-c", USED)) for node in stage.cluster.nodes) / 1e9


def measure_costs(stage: Stage, watched: Watched, names: list[str]) -> dict[str, float]:
    """Return the milliseconds of CPU time per second that each candidate costs the brokers."""
    lb = stage.balancers[1]

    def used(name_filter: str) -> float:
        for name in names:
            act = "enable" if name == name_filter else "disable"
            orders = "".join(f"{act} health {name}/{node.service}\n" for node in stage.cluster.nodes)
            for order in orders.splitlines():
                lb.service_control.must(lb.service, "sh", "-c", f"echo '{order}' | socat - /tmp/candidates.sock")
        time.sleep(1)
        before, at = read_cpu_seconds(stage), time.monotonic()
        time.sleep(CPU)
        return 1000 * (read_cpu_seconds(stage) - before) / (time.monotonic() - at)

    idle = used("")
    costs = {name: used(name) - idle for name in names}
    for name in names:
        for node in stage.cluster.nodes:
            lb.service_control.must(
                lb.service, "sh", "-c", f"echo 'enable health {name}/{node.service}' | socat - /tmp/candidates.sock"
            )
    return costs


def test_recommended_check_drains_only_the_isolated_broker(rmq_stage: Stage, watched: Watched) -> None:
    from pytest_rmqha.probes.brokers.metadata_leader import metadata_leader

    stage = rmq_stage
    names = sorted({server.split("/")[0] for server in watched.states()})
    costs = measure_costs(stage, watched, names)

    watched.downs.clear()
    confirmed = run_full_load(stage, MINUTES)
    false_alarms = {name: sum(candidate == name for _, candidate, _ in watched.downs) for name in names}
    TABLE.parent.mkdir(exist_ok=True)
    TABLE.write_text(f"{confirmed} confirms, false drains: {false_alarms}; costs: {costs}\n", encoding="utf-8")

    rows: dict[str, dict[str, str]] = {name: {} for name in names}
    for head, fault, target in STRIKES:
        leader = metadata_leader(stage.cluster)
        victim = {
            "metadata leader": leader,
            "follower": stage.cluster.others(leader)[0],
            "queue leader": stage.cluster.leader_of(CANDIDATE),
        }[target]
        watched.downs.clear()
        started_at = time.monotonic()
        with stage.chaos.inject(fault(stage, victim)):
            time.sleep(max(0.0, HELD - (time.monotonic() - started_at)))
            downs = list(watched.downs)
        for name in names:
            rows[name][f"{target} {head}"] = format_downs(downs, name, victim.service, started_at)
        await_match(
            lambda: set(watched.states().values()),
            lambda states: states == {"UP"},
            what="all UP again",
            within=seconds(60),
        )
    write_table(rows, costs, false_alarms, watched, confirmed)
    judge(
        observed(
            "nobody_else_is_drained",
            not false_alarms[RECOMMENDED] and all("!" not in cell for cell in rows[RECOMMENDED].values()),
            str(rows[RECOMMENDED]),
        ),
        observed(
            "who_is_cut_off_is_drained",
            all("DOWN" in cell for cell in rows[RECOMMENDED].values()),
            str(rows[RECOMMENDED]),
        ),
    )


def run_full_load(stage: Stage, minutes: float) -> int:
    """Return the number of confirmed messages. A load ends by itself, so a long one consists of several.

    The client publishes twice as fast as it consumes, and the queues drop the surplus.
    """
    stage.cluster.policy("short", r"^full\.", max_length=MOST_WAITING)
    queues = [stage.quorum(f"full.{n}", home=node) for n, node in enumerate(stage.cluster.nodes)]
    confirmed = 0
    for part in range(math.ceil(minutes / LONGEST_LOAD)):
        workload = stage.workload(*queues, rate=0)
        with workload.running():
            time.sleep(60 * min(LONGEST_LOAD, minutes - part * LONGEST_LOAD))
        confirmed += sum(stream.confirmed.count() for stream in workload.history.streams)
    return confirmed


def format_downs(downs: list[tuple[float, str, str]], name: str, victim: str, started_at: float) -> str:
    """Format when the victim went DOWN, followed by ``!`` and any other broker that did."""
    own_downs = [(at - started_at, broker) for at, candidate, broker in downs if candidate == name]
    drained = next((f"DOWN after {after:.0f} s" for after, broker in own_downs if broker == victim), "stays UP")
    others = sorted({broker for _, broker in own_downs if broker != victim})
    return drained + (f" ! and {len(others)} healthy" if others else "")


def write_table(
    rows: Any, costs: dict[str, float], false_alarms: dict[str, int], watched: Watched, confirmed: int
) -> None:
    heads = list(next(iter(rows.values())))
    lines = [
        f"{MINUTES:g} minutes of full load, {confirmed / MINUTES / 60:,.0f} confirms a second",
        "",
        f"| check | {' | '.join(heads)} | false drains | ms a check | CPU ms a second |",
        "|---" * (len(heads) + 4) + "|",
    ]
    for name, cells in rows.items():
        durations = sorted(watched.durations.get(name, [0]))
        median = durations[len(durations) // 2]
        columns = " | ".join(cells[head] for head in heads)
        lines.append(f"| {name} | {columns} | {false_alarms[name]} | {median} | {costs[name]:.0f} |")
    TABLE.parent.mkdir(exist_ok=True)
    TABLE.write_text("\n".join(lines) + "\n", encoding="utf-8")
