"""A broker is killed while it boots, twice, and started again: as with a service manager that loses patience."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from experiments.probes.logs import lines_since
from experiments.probes.stored_state import await_written
from experiments.restart.cold_starts import since_the_start
from experiments.restart.start_alone import DISTRIBUTION, WAITING, listens_on, served_on
from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History

Ports = frozenset[int]
Moment = Callable[[Node, float], bool]
"""Has the broker that was started at that time come so far?"""
AGAIN = 3
"""How often a boot that was faster than anybody looked is begun anew: the last of its moments lasts 0.7 s."""


@dataclass(frozen=True)
class Interrupted:
    """``served``: at each kill, the ports beside those of the cluster that the broker had opened; none while it boots.

    ``whole_after``: seconds from the last start until everybody saw everybody.
    """

    history: History
    victim: str
    served: tuple[Ports, ...]
    whole_after: float


@experiment(seconds=55)
def a_broker_is_killed_twice_while_it_boots(stage: Stage) -> Interrupted:
    keeper, victim, *_ = stage.cluster.nodes
    workload = stage.workload(stage.replicated("ha.load", home=keeper), stage.quorum("quorum.load", home=keeper))
    moments = (_is_reachable, _is_reachable if stage.line.metadata_needs_majority else _loads_tables)
    served: list[Ports] = []

    with workload.running():
        await_written(stage.cluster, "quorum.load")
        with stage.chaos.inject(_killed_while_it_boots(stage.cluster, victim, moments, served)):
            workload.await_progress(within=seconds(15))
        whole = since_the_start(stage)
    return Interrupted(workload.history, str(victim), tuple(served), whole)


def _killed_while_it_boots(cluster: Cluster, node: Node, moments: Sequence[Moment], served: list[Ports]) -> Fault:
    """Killed, started, and killed again at each of the moments. What it had opened by then is added to ``served``."""

    def inject() -> None:
        node.kill()
        served.extend(_killed_in_the_middle(node, has_come) for has_come in moments)

    title = f"{node} killed, and {len(moments)} times again while it boots"
    return dataclasses.replace(killed(cluster, node), title=title, inject=inject)


def _killed_in_the_middle(node: Node, has_come: Moment) -> Ports:
    """Started and killed; returns what it had opened by then, which is nothing unless every try came too late."""
    served: Ports = frozenset()
    for _ in range(AGAIN):
        started = clock.now()
        node.start()
        served = _await_boot(node, started, has_come)
        node.kill()
        if not served:
            break
    return served


def _await_boot(node: Node, since: float, has_come: Moment) -> Ports:
    """What it has opened when it has come so far: nothing, or it went on faster than anybody looked."""

    def look() -> tuple[bool, Ports]:
        ports = listens_on(node)
        return DISTRIBUTION in ports and has_come(node, since), served_on(ports)

    _, served = await_match(
        look,
        lambda seen: seen[0] or bool(seen[1]),
        what=f"{node} in the middle of its boot",
        within=seconds(30),
        every=0.05,
        ignore=(ToolFailed,),
    )
    return served


def _is_reachable(_node: Node, _since: float) -> bool:
    """Its distribution port listens, which is asked before."""
    return True


def _loads_tables(node: Node, since: float) -> bool:
    return any(WAITING in line for line in lines_since(node.containers, node.service, since))
