"""A rolling upgrade: enable feature flags, upgrade each broker in turn, then enable the new flags.

See https://www.rabbitmq.com/docs/rolling-upgrade, https://www.rabbitmq.com/docs/upgrade and
docs/from-mirrored-to-quorum.md.
"""

from __future__ import annotations

from dataclasses import dataclass

from experiments.probes.effective_policies import EFFECTIVE_POLICY
from experiments.probes.entry_point import count_vip_moves, find_holder
from experiments.workloads.user_queues import with_policies
from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, NoVerdict
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.upgrade import upgraded
from pytest_rmqha.lease import Stage
from pytest_rmqha.steady import VHOST_PREFIX
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History

QUORUM, MIRRORED, PARKED = "upgrade.quorum", "upgrade.mirrored", "upgrade.parked"
MESSAGES = 500


@dataclass(frozen=True)
class UpgradeResult:
    """Observations of a rolling upgrade."""

    history: History
    versions: dict[str, tuple[str, str]]  # broker -> the version that it reported before and after
    target: str  # the target release series
    parked: int  # messages left in an unreplicated queue after the upgrade
    holders: tuple[str, str]  # of the VIP, at the start and at the end; empty without a VIP
    vip_moves: int


@experiment(seconds=180)
def every_broker_is_upgraded_in_turn(stage: Stage) -> UpgradeResult:
    cluster, target = stage.cluster, stage.upgrade_line
    home, other, *_ = cluster.nodes
    if stage.line.has_mirrors and not target.has_mirrors:
        refuse_mirrors(stage)
    queues = [stage.quorum(QUORUM, home=home)]
    queues += [stage.mirrored(MIRRORED, home=other)] if stage.line.has_mirrors and target.has_mirrors else []
    cluster.declare(PARKED, home=home)
    workload = stage.workload(*queues)
    workload.prepare()
    workload.publish_some(PARKED, MESSAGES, stream=PARKED)
    before, holder = {str(node): node.version for node in cluster.nodes}, find_holder(stage)

    with workload.running():
        enable_feature_flags(home)
        for node in cluster.nodes:
            await_quorum_without(stage, node)
            with stage.chaos.inject(upgraded(cluster, node, stage.upgrade)):
                workload.await_progress(within=seconds(30))
            await_healthy(stage)
        enable_feature_flags(home)
        await_healthy(stage)
        after = {str(node): node.version for node in cluster.nodes}
        parked = cluster.settled_messages(PARKED, home)
        workload.consume(PARKED)

    moves = count_vip_moves(stage)
    versions = {name: (version, after[name]) for name, version in before.items()}
    holders = (holder, find_holder(stage))
    return UpgradeResult(workload.history, versions, target.name, parked, holders, moves)


def refuse_mirrors(stage: Stage) -> None:
    """Raise InvariantNotUpheld if a user queue is mirrored: the upgrade would leave it with a single replica."""
    queues = with_policies(stage.cluster, lambda queue: not queue["vhost"].startswith(VHOST_PREFIX))
    if unknown := [queue["name"] for queue in queues if EFFECTIVE_POLICY not in queue]:
        raise NoVerdict(
            f"cannot determine whether queues are mirrored: no broker reported the policies of {format_list(unknown)}"
        )
    mirrored = [f"{q['name']} in {q['vhost']}" for q in queues if "ha-mode" in (q[EFFECTIVE_POLICY] or {})]
    if mirrored:
        raise InvariantNotUpheld(
            f"RabbitMQ {stage.upgrade_line.name} has no mirrored queues and would leave a single copy of "
            f"{format_list(mirrored)}: move them to quorum queues first (docs/from-mirrored-to-quorum.md)"
        )


def enable_feature_flags(node: Node) -> None:
    """Enable all stable feature flags in the cluster."""
    node.containers.must(node.service, "rabbitmqctl", "enable_feature_flag", "all")


def await_quorum_without(stage: Stage, node: Node) -> None:
    """Wait until stopping ``node`` would cost no quorum queue its majority, if the image has ``rabbitmq-upgrade``."""
    if node.containers.exec(node.service, "sh", "-c", "command -v rabbitmq-upgrade").code != 0:
        stage.timeline.add(
            "note", str(node), "rabbitmq-upgrade is not on the image's PATH; only the queues were checked"
        )
        return
    result = node.containers.exec(node.service, "rabbitmq-upgrade", "await_online_quorum_plus_one")
    if result.code != 0:
        raise InvariantNotUpheld(
            f"stopping {node} would leave a queue without a majority: {(result.err or result.out).strip()[-300:]}"
        )


def await_healthy(stage: Stage) -> None:
    """Wait until every broker is a member, all replicas are synchronised and the balancers have all brokers UP."""
    what = "all brokers and queues to be healthy before the next step"
    with stage.timeline.waiting(what):
        await_match(
            lambda: stage.stack.steady.problems(metadata=False),
            lambda problems: not problems,
            what=what,
            within=seconds(120),
            every=0.5,
            ignore=(HarnessError,),
            error=InvariantNotUpheld,
        )
