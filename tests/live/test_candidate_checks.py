"""Which health check takes a broker without its peers out of rotation, and nobody else (``RMQHA_MINUTES``: of full load).

All candidates look at the same brokers at the same time. The table goes to ``reports/candidates.md``.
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

from pytest_rmqha.adapters.haproxy import parse
from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.cluster import Node
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.network import isolated
from pytest_rmqha.faults.node import frozen, killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds

pytestmark = [pytest.mark.rmq_scenario("P16"), pytest.mark.rmq_requires("khepri"), pytest.mark.timeout(0)]
SUITES = Path(__file__).parents[2] / "suites"
PAGE, TABLE = 19999, Path("reports/candidates.md")
MINUTES = float(os.environ.get("RMQHA_MINUTES", "1"))
OURS, HELD, CPU = "write", 25.0, 15.0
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
"""What is done to whom. A check that needs a leader fails on every broker until there is another."""
USED = "cat /sys/fs/cgroup/cpuacct/cpuacct.usage 2>/dev/null || awk '/^usage_usec/ {print $2 * 1000}' /sys/fs/cgroup/cpu.stat"
"""Nanoseconds: control groups of version 1, then of version 2."""


@dataclass
class Watched:
    """``downs``: (monotonic seconds, candidate, broker) of each change to DOWN. ``took``: candidate -> ms of its last checks."""

    address: str
    downs: list[tuple[float, str, str]] = field(default_factory=list)
    took: dict[str, list[int]] = field(default_factory=dict)
    over: threading.Event = field(default_factory=threading.Event)

    def states(self, column: str = "status") -> dict[str, str]:
        text = requests.get(f"http://{self.address}:{PAGE}/;csv", timeout=3).text
        return {name: state for name, state in parse(text, column).items() if not name.startswith("page/")}

    def watch(self) -> None:
        before: dict[str, str] = {}
        while not self.over.wait(0.2):
            try:
                now, took = self.states(), self.states("check_duration")
            except requests.RequestException:
                continue
            for server, state in now.items():
                candidate, broker = server.split("/")
                if state == "DOWN" and before.get(server, "UP") != "DOWN":
                    self.downs.append((time.monotonic(), candidate, broker))
                self.took.setdefault(candidate, []).append(int(took.get(server) or 0))
            before = now


@pytest.fixture
def watched(rmq_stage: Stage) -> Iterator[Watched]:
    stage, lb = rmq_stage, rmq_stage.balancers[1]
    queue = stage.quorum(CANDIDATE, home=stage.cluster.nodes[0])
    workload = stage.workload(queue)
    stage.cluster.any_answering().api.put_user(workload.access.user, workload.access.password, tags="administrator")
    text = configuration(candidates(workload.access, queue), {n.service: n.address for n in stage.cluster.nodes}, PAGE)
    lb.containers.must(
        lb.service, "sh", "-c", f"cat >/tmp/candidates.cfg <<'END'\n{text}END\nhaproxy -D -f /tmp/candidates.cfg"
    )
    found = Watched(lb.address)
    await_match(
        lambda: set(found.states().values()), lambda s: s == {"UP"}, what="every candidate UP", within=seconds(20)
    )
    thread = threading.Thread(target=found.watch, daemon=True)
    thread.start()
    yield found
    found.over.set()
    lb.containers.must(lb.service, "pkill", "-f", "candidates.cfg")


def cpu(stage: Stage) -> float:
    """Seconds of processor that the brokers have used."""
    return sum(int(n.containers.must(n.service, "sh", "-c", USED)) for n in stage.cluster.nodes) / 1e9


def cost(stage: Stage, watched: Watched, names: list[str]) -> dict[str, float]:
    """Candidate -> ms of the brokers' processors a second, beyond what they use with no check of ours."""
    lb = stage.balancers[1]

    def used(only: str) -> float:
        for name in names:
            act = "enable" if name == only else "disable"
            orders = "".join(f"{act} health {name}/{n.service}\n" for n in stage.cluster.nodes)
            for order in orders.splitlines():
                lb.containers.must(lb.service, "sh", "-c", f"echo '{order}' | socat - /tmp/candidates.sock")
        time.sleep(1)
        before, at = cpu(stage), time.monotonic()
        time.sleep(CPU)
        return 1000 * (cpu(stage) - before) / (time.monotonic() - at)

    idle = used("")
    found = {name: used(name) - idle for name in names}
    for name in names:
        for node in stage.cluster.nodes:
            lb.containers.must(
                lb.service, "sh", "-c", f"echo 'enable health {name}/{node.service}' | socat - /tmp/candidates.sock"
            )
    return found


def test_the_check_that_we_advise_drains_who_is_cut_off_and_nobody_else(
    rmq_stage: Stage, watched: Watched, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.syspath_prepend(str(SUITES))
    from experiments.partitions.isolated_backend import metadata_leader  # type: ignore[import-not-found]

    stage = rmq_stage
    names = sorted({server.split("/")[0] for server in watched.states()})
    costs = cost(stage, watched, names)

    watched.downs.clear()
    confirmed = under_full_load(stage, MINUTES)
    false = {name: sum(one == name for _, one, _ in watched.downs) for name in names}
    TABLE.parent.mkdir(exist_ok=True)
    TABLE.write_text(f"{confirmed} confirms, false drains: {false}; costs: {costs}\n", encoding="utf-8")

    rows: dict[str, dict[str, str]] = {name: {} for name in names}
    for head, fault, whom in STRIKES:
        leader = metadata_leader(stage.cluster)
        victim = {
            "metadata leader": leader,
            "follower": stage.cluster.others(leader)[0],
            "queue leader": stage.cluster.leader_of(CANDIDATE),
        }[whom]
        watched.downs.clear()
        began = time.monotonic()
        with stage.chaos.inject(fault(stage, victim)):
            time.sleep(max(0.0, HELD - (time.monotonic() - began)))
            seen = list(watched.downs)
        for name in names:
            rows[name][f"{whom} {head}"] = told(seen, name, victim.service, began)
        await_match(
            lambda: set(watched.states().values()), lambda s: s == {"UP"}, what="all UP again", within=seconds(60)
        )
    write(rows, costs, false, watched, confirmed)
    judge(
        observed(
            "nobody_else_is_drained",
            not false[OURS] and all("!" not in cell for cell in rows[OURS].values()),
            str(rows[OURS]),
        ),
        observed("who_is_cut_off_is_drained", all("DOWN" in cell for cell in rows[OURS].values()), str(rows[OURS])),
    )


def under_full_load(stage: Stage, minutes: float) -> int:
    """Messages that were confirmed. A load ends by itself, so a long one is of several.

    The client publishes twice as fast as it consumes: the queues drop what it can't catch up with.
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


def told(downs: list[tuple[float, str, str]], name: str, victim: str, began: float) -> str:
    """When the victim went DOWN, and after a ``!`` who else did."""
    mine = [(at - began, broker) for at, one, broker in downs if one == name]
    drained = next((f"DOWN after {after:.0f} s" for after, broker in mine if broker == victim), "stays UP")
    others = sorted({broker for _, broker in mine if broker != victim})
    return drained + (f" ! and {len(others)} healthy" if others else "")


def write(rows: Any, costs: dict[str, float], false: dict[str, int], watched: Watched, confirmed: int) -> None:
    heads = list(next(iter(rows.values())))
    lines = [
        f"{MINUTES:g} minutes of full load, {confirmed / MINUTES / 60:,.0f} confirms a second",
        "",
        f"| check | {' | '.join(heads)} | false drains | ms a check | CPU ms a second |",
        "|---" * (len(heads) + 4) + "|",
    ]
    for name, cells in rows.items():
        took = sorted(watched.took.get(name, [0]))
        middle = took[len(took) // 2]
        lines.append(
            f"| {name} | {' | '.join(cells[h] for h in heads)} | {false[name]} | {middle} | {costs[name]:.0f} |"
        )
    TABLE.parent.mkdir(exist_ok=True)
    TABLE.write_text("\n".join(lines) + "\n", encoding="utf-8")
