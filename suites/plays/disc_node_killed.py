"""A disc node is killed under load, and everything is declared anew while it is away; perhaps it was the only one."""

from __future__ import annotations

from dataclasses import dataclass

from plays.leader_killed import declare_everything, exported
from plays.node_types import DISC, RAM, of_type, types
from plays.remaining import await_written
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.faults.node import killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History

Names = dict[str, frozenset[str]]


@dataclass(frozen=True)
class WithoutIt:
    """``types``: of every broker. ``declared``: by kind, through a RAM node while the disc node was away; ``refused``: what that
    said instead. ``exports``: what each node exported once all were back.
    """

    history: History
    victim: str
    types: dict[str, str]
    declared: Names
    refused: str
    exports: dict[str, Names]


def a_disc_node_is_killed(stage: Stage) -> WithoutIt:
    cluster = stage.cluster
    victim, keeper = of_type(cluster, DISC)[0], of_type(cluster, RAM)[0]
    told = types(cluster)
    workload = stage.workload(stage.replicated("ha.load", home=victim), stage.quorum("quorum.load", home=victim))
    declared: Names = {}
    refused = ""

    with workload.running():
        await_written(cluster, "quorum.load")
        with stage.chaos.inject(killed(cluster, victim)):
            workload.await_progress(within=seconds(15))
            try:
                declared = declare_everything(cluster, keeper, f"during.{stage.started:.0f}")
            except ToolFailed as error:
                refused = str(error)
    exports = {str(node): exported(node, cluster.vhost) for node in cluster.nodes}
    return WithoutIt(workload.history, str(victim), told, declared, refused, exports)
