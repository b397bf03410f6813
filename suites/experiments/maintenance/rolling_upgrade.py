"""A rolling upgrade as RabbitMQ's guide has it: feature flags first, then broker by broker, and the new flags at the end.

Sources: https://www.rabbitmq.com/docs/rolling-upgrade and https://www.rabbitmq.com/docs/upgrade. docs/from-mirrored-to-quorum.md
has the same steps for an operator.
"""

from __future__ import annotations

from dataclasses import dataclass

from experiments.probes.effective_policies import IN_FORCE
from experiments.workloads.user_queues import with_policies
from pytest_rmqha import clock
from pytest_rmqha.checkers.vip import interruptions, stretches
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, NoVerdict
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.upgrade import upgraded
from pytest_rmqha.lease import Stage
from pytest_rmqha.steady import OURS
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History

QUORUM, MIRRORED, PARKED = "upgrade.quorum", "upgrade.mirrored", "upgrade.parked"
MESSAGES = 500


@dataclass(frozen=True)
class Upgraded:
    """``versions``: broker -> its version before and after, as it says itself. ``wished``: the line that was asked for.

    ``parked``: messages of a queue with one copy that were left when its broker was upgraded. ``holders``: who had the VIP, at first and
    at last; ``vip_moves``: how often it was interrupted.
    """

    history: History
    versions: dict[str, tuple[str, str]]
    wished: str
    parked: int
    holders: tuple[str, str]
    vip_moves: int


@experiment(seconds=180)
def every_broker_is_upgraded_in_turn(stage: Stage) -> Upgraded:
    cluster, wished = stage.cluster, stage.upgrade_line
    home, other, *_ = cluster.nodes
    if stage.line.has_mirrors and not wished.has_mirrors:
        refuse_mirrors(stage)
    queues = [stage.quorum(QUORUM, home=home)]
    queues += [stage.mirrored(MIRRORED, home=other)] if stage.line.has_mirrors and wished.has_mirrors else []
    cluster.declare(PARKED, home=home)
    workload = stage.workload(*queues)
    workload.prepare()
    workload.publish_some(PARKED, MESSAGES, stream=PARKED)
    before, holder = {str(node): node.version for node in cluster.nodes}, str(stage.vip.holder())

    with workload.running():
        enable_feature_flags(home)
        for node in cluster.nodes:
            await_quorum_without(stage, node)
            with stage.chaos.inject(upgraded(cluster, node, stage.upgrade)):
                workload.await_progress(within=seconds(30))
            await_whole(stage)
        enable_feature_flags(home)
        await_whole(stage)
        after = {str(node): node.version for node in cluster.nodes}
        parked = cluster.settled_messages(PARKED, home)
        workload.consume(PARKED)

    held = stretches(stage.timeline.events, stage.vip.address, (stage.started, clock.now()))
    versions = {name: (version, after[name]) for name, version in before.items()}
    holders = (holder, str(stage.vip.holder()))
    return Upgraded(workload.history, versions, wished.name, parked, holders, interruptions(held))


def refuse_mirrors(stage: Stage) -> None:
    """InvariantNotUpheld before anything is done: the next version leaves a mirrored queue with a single copy."""
    theirs = with_policies(stage.cluster, lambda queue: not queue["vhost"].startswith(OURS))
    if untold := [queue["name"] for queue in theirs if IN_FORCE not in queue]:
        raise NoVerdict(
            f"no broker tells the policies of {', '.join(untold[:3])}: whether it is mirrored can't be said"
        )
    mirrored = [f"{q['name']} in {q['vhost']}" for q in theirs if "ha-mode" in (q[IN_FORCE] or {})]
    if mirrored:
        more = f" and {len(mirrored) - 3} more" if len(mirrored) > 3 else ""
        raise InvariantNotUpheld(
            f"RabbitMQ {stage.upgrade_line.name} has no mirrored queues and would leave a single copy of "
            f"{', '.join(mirrored[:3])}{more}: move them to quorum queues first (docs/from-mirrored-to-quorum.md)"
        )


def enable_feature_flags(node: Node) -> None:
    """All that are stable, for the whole cluster."""
    node.containers.must(node.service, "rabbitmqctl", "enable_feature_flag", "all")


def await_quorum_without(stage: Stage, node: Node) -> None:
    """The broker's own tool waits until no quorum queue loses its majority by the stop. An image may lack it."""
    if node.containers.exec(node.service, "sh", "-c", "command -v rabbitmq-upgrade").code != 0:
        stage.timeline.add(
            "note", str(node), "its image has no rabbitmq-upgrade on its path: the queues alone were asked"
        )
        return
    said = node.containers.exec(node.service, "rabbitmq-upgrade", "await_online_quorum_plus_one")
    if said.code != 0:
        raise InvariantNotUpheld(
            f"{node} can't be stopped without taking a queue's majority: {(said.err or said.out).strip()[-300:]}"
        )


def await_whole(stage: Stage) -> None:
    """Every broker a full member, every queue's replicas in sync, every balancer with all of them in service."""
    what = "every broker and queue whole again, before the upgrade goes on"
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
