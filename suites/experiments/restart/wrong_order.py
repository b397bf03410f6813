"""The whole cluster is stopped and the wrong broker starts first: one that gives up, and starts that wait for each other.

The broker that was stopped last knows what the others missed, so those wait for it: ten times 30 s, and then their boot fails.
The service manager starts them again, and it begins anew.
"""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Sequence
from dataclasses import dataclass

from experiments.probes.logs import lines_since
from experiments.restart.start_alone import WAITING, Lonely, listens_on, served_on, watched_alone
from experiments.restart.whole_cluster import through
from pytest_rmqha import clock
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import BudgetSpent, ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.cluster import start_in_order, stopped_whole
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History

TRIES = 2
"""How often compose/variants/short-wait has the first broker look for its peers."""
FAILED, REMEDY = "Timeout contacting cluster nodes", "rabbitmqctl force_boot"
"""What a failed boot says (rabbit_prelaunch_errors.erl of v3.10.8): why, and what would force it."""
MOST = seconds(90)


@dataclass(frozen=True)
class GivenUp:
    """A broker that was started alone. ``tries``: how often it said that it waits, until its boot had failed.

    ``said``: its log has why, and the remedy. ``served``: ports beside those of the cluster that it listened on, at any look.
    """

    tries: int = 0
    said: bool = False
    served: frozenset[int] = frozenset()
    lasted: float = 0.0

    def __str__(self) -> str:
        ports = ", ".join(map(str, sorted(self.served))) or "nothing"
        said = "said why its boot failed" if self.said else "did not say that its boot failed"
        return f"started alone for {self.lasted:.0f} s it waited {self.tries} times, {said}, and served on {ports}"


@dataclass(frozen=True)
class OneGaveUp:
    """``left`` and ``owed``: messages by parked queue after the restart, and how many each had to have."""

    history: History
    gave_up: GivenUp
    left: dict[str, int]
    owed: dict[str, int]


@dataclass(frozen=True)
class OneByOne:
    """``waits``: how each broker but the last one waited, in the order of the starts. ``served_together``: what the first served on
    when the second was there as well. ``whole_after``: seconds from the last start to a whole cluster.
    """

    history: History
    waits: tuple[Lonely, ...]
    served_together: frozenset[int]
    left: dict[str, int]
    owed: dict[str, int]
    whole_after: float


@experiment(seconds=120)
def the_first_stopped_starts_alone_and_gives_up(stage: Stage) -> OneGaveUp:
    a, b, c = stage.cluster.nodes
    seen: list[GivenUp] = []
    whole_stop = stopped_whole(stage.cluster, stop=(a, b, c), start=(a, c, b))

    def start_the_first_until_it_gives_up() -> None:
        started = clock.now()
        start_in_order((a,))
        try:
            seen.append(watched_until_it_gives_up(a, started))
        finally:
            start_in_order((c, b))
            start_where_nobody_does((a,), c)

    title = "whole cluster stopped in the order 123, first 1 started alone until it gives up, then 3 and 2"
    fault = dataclasses.replace(whole_stop, title=title, heal=start_the_first_until_it_gives_up)
    workload, owed, left, _ = through(stage, fault)
    return OneGaveUp(workload.history, seen[0], left, owed)


@experiment(seconds=145)
def each_start_is_waited_for_in_the_order_of_the_stop(stage: Stage) -> OneByOne:
    a, b, c = stage.cluster.nodes
    waits: list[Lonely] = []
    together: list[frozenset[int]] = []
    whole_stop = stopped_whole(stage.cluster, stop=(a, b, c), start=(a, b, c))

    def start_one_by_one() -> None:
        try:
            for node in (a, b):
                started = clock.now()
                start_in_order((node,))
                waits.append(watched_alone(node, started, stage.line))
            together.append(served_on(listens_on(a)))
        finally:
            start_in_order((a, b, c))

    title = "whole cluster stopped in the order 123 and started in the same order, each start waited for"
    workload, owed, left, whole = through(stage, dataclasses.replace(whole_stop, title=title, heal=start_one_by_one))
    return OneByOne(workload.history, tuple(waits), together[0], left, owed, whole)


def watched_until_it_gives_up(node: Node, since: float, *, failed: str = FAILED, remedy: str = REMEDY) -> GivenUp:
    """Watch a broker that was asked to start at ``since`` (monotonic seconds) until its log says that its boot ``failed``, and then the
    ``remedy``, it serves, or 90 s are over.
    """
    seen = GivenUp()

    def look() -> GivenUp:
        nonlocal seen
        served = seen.served
        with contextlib.suppress(ToolFailed):  # its container may end with it
            served |= served_on(listens_on(node))
        before, why, after = "\n".join(lines_since(node.containers, node.service, since)).partition(failed)
        seen = GivenUp(before.count(WAITING), bool(why) and remedy in after, served, clock.now() - since)
        return seen

    try:
        return await_match(
            look, lambda now: now.said or bool(now.served), what=f"{node} giving up", within=MOST, every=0.5
        )
    except BudgetSpent:
        return seen


def start_where_nobody_does(nodes: Sequence[Node], needed: Node) -> None:
    """Those that do not run are started once the one that they need serves: nobody would start again one that gave up."""
    if all(node.state() == "running" for node in nodes):
        return
    with contextlib.suppress(BudgetSpent):
        await_match(needed.answers, bool, what=f"{needed} answering", within=MOST)
    start_in_order(nodes)
