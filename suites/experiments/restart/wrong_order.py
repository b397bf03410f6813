"""Cluster restarts in the wrong order.

Only the broker that was stopped last has the latest state, so the others wait for it ten times for 30 s. Their boot
then fails, and the service manager starts them again.
"""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Sequence
from dataclasses import dataclass

from experiments.probes.logs import lines_since
from experiments.restart.start_alone import WAITING, PeerWait, client_ports, listening_ports, watch_waiting
from experiments.restart.whole_cluster import restart_under_load
from pytest_rmqha import clock
from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import BudgetSpent, ToolFailed
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.cluster import start_in_order, stopped_whole
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History

TRIES = 2  # the retry limit that compose/variants/short-wait configures
FAILED, REMEDY = "Timeout contacting cluster nodes", "rabbitmqctl force_boot"
"""The cause and the remedy that a failed boot logs (rabbit_prelaunch_errors.erl, v3.10.8)."""
MAX_WATCH = seconds(90)


@dataclass(frozen=True)
class FailedBoot:
    """Observations of a broker that was started alone until its boot failed."""

    tries: int = 0  # how often it logged that it was waiting
    logged_failure: bool = False  # whether it logged the cause and the remedy
    served: frozenset[int] = frozenset()  # client ports that it listened on at any poll
    lasted: float = 0.0

    def __str__(self) -> str:
        ports = ", ".join(map(str, sorted(self.served))) or "no port"
        outcome = "logged why its boot failed" if self.logged_failure else "did not log a boot failure"
        waits = format_count(self.tries, "time")
        return f"started alone for {self.lasted:.0f} s, it waited {waits}, {outcome}, and accepted clients on {ports}"


@dataclass(frozen=True)
class WrongOrderRestart:
    """The failed boot, and the actual and expected messages in each parked queue after the restart."""

    history: History
    gave_up: FailedBoot
    left: dict[str, int]
    expected: dict[str, int]


@dataclass(frozen=True)
class SequentialRestart:
    """Observations of brokers that were started one at a time, in the order in which they stopped."""

    history: History
    waits: tuple[PeerWait, ...]  # for each broker but the last
    served_together: frozenset[int]  # the first broker's client ports once the second had started
    left: dict[str, int]
    expected: dict[str, int]
    healthy_after: float  # seconds from the last start until the cluster was healthy


@experiment(seconds=120)
def the_first_stopped_starts_alone_and_gives_up(stage: Stage) -> WrongOrderRestart:
    a, b, c = stage.cluster.nodes
    seen: list[FailedBoot] = []
    stop_all = stopped_whole(stage.cluster, stop=(a, b, c), start=(a, c, b))

    def start_the_first_until_it_gives_up() -> None:
        started = clock.now()
        start_in_order((a,))
        try:
            seen.append(watch_failing_boot(a, started))
        finally:
            start_in_order((c, b))
            start_stopped_nodes((a,), c)

    title = "cluster stopped in the order 1, 2, 3; node 1 started alone until its boot fails, then 3 and 2"
    fault = dataclasses.replace(stop_all, title=title, heal=start_the_first_until_it_gives_up)
    workload, expected, left, _ = restart_under_load(stage, fault)
    return WrongOrderRestart(workload.history, seen[0], left, expected)


@experiment(seconds=145, symptoms=[Symptom.FORMED])
def each_start_is_waited_for_in_the_order_of_the_stop(stage: Stage) -> SequentialRestart:
    a, b, c = stage.cluster.nodes
    waits: list[PeerWait] = []
    together: list[frozenset[int]] = []
    stop_all = stopped_whole(stage.cluster, stop=(a, b, c), start=(a, b, c))

    def start_one_by_one() -> None:
        try:
            for node in (a, b):
                started = clock.now()
                start_in_order((node,))
                waits.append(watch_waiting(node, started, stage.line))
            together.append(client_ports(listening_ports(a)))
        finally:
            start_in_order((a, b, c))

    title = "cluster stopped in the order 1, 2, 3 and started one node at a time in the same order"
    fault = dataclasses.replace(stop_all, title=title, heal=start_one_by_one)
    workload, expected, left, healthy_after = restart_under_load(stage, fault)
    return SequentialRestart(workload.history, tuple(waits), together[0], left, expected, healthy_after)


def watch_failing_boot(node: Node, since: float, *, failed: str = FAILED, remedy: str = REMEDY) -> FailedBoot:
    """Watch a broker, started at ``since``, until it logs ``failed`` and ``remedy``, serves, or 90 s have passed."""
    seen = FailedBoot()

    def poll() -> FailedBoot:
        nonlocal seen
        served = seen.served
        with contextlib.suppress(ToolFailed):  # the container may exit with the broker
            served |= client_ports(listening_ports(node))
        before, why, after = "\n".join(lines_since(node.containers, node.service, since)).partition(failed)
        seen = FailedBoot(before.count(WAITING), bool(why) and remedy in after, served, clock.now() - since)
        return seen

    try:
        return await_match(
            poll,
            lambda now: now.logged_failure or bool(now.served),
            what=f"the boot of {node} to fail",
            within=MAX_WATCH,
            every=0.5,
        )
    except BudgetSpent:
        return seen


def start_stopped_nodes(nodes: Sequence[Node], needed: Node) -> None:
    """Start the stopped nodes once ``needed`` answers. Nothing else may restart a node whose boot has failed."""
    if all(node.state() == "running" for node in nodes):
        return
    with contextlib.suppress(BudgetSpent):
        await_match(needed.answers, bool, what=f"{needed} to answer", within=MAX_WATCH)
    start_in_order(nodes)
