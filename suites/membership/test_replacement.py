"""Membership: a dead broker is replaced by a blank one under load."""

from collections.abc import Mapping
from dataclasses import replace

from pytest_rmqha.testing import (
    REJOIN,
    Cluster,
    Count,
    EventKind,
    InvariantNotUpheld,
    Node,
    PortState,
    Replicas,
    Stage,
    ToolFailed,
    Verdict,
    await_match,
    check,
    check_time,
    clock,
    count_confirmed,
    dialling,
    format_names,
    grow_replicas,
    join_by_hand,
    judge,
    killed,
    poll_until,
    require_confirmed,
    scenario,
    seconds,
)

from ..restart.lost_disk import WIPE

BACKLOG = "quorum.backlog"
MESSAGES = 500


@scenario(
    "C5",
    title="a blank broker replaces a dead one under load, and every queue regains its replicas",
    situation="dead broker replaced by a blank one",
    traits=["kills_broker"],
    profile="nightly",
    requires=["three_nodes", "links", "quorum", "all_disc", "disposable"],
    seconds=35,
    faults=[killed],
)
def test_a_blank_broker_replaces_a_dead_one_and_gets_a_replica_of_every_queue(rmq_stage):
    """A killed broker is forgotten, a blank one starts under its name, and the quorum queues are grown onto it."""
    cluster = rmq_stage.cluster
    keeper, *_, dead = cluster.nodes
    brokers = frozenset(node.name for node in cluster.nodes)
    loses_data = _holds_irreplaceable_queues(dead)
    workload = rmq_stage.workload_led_by(dead)
    queues = (*workload.queues, rmq_stage.quorum(BACKLOG, home=dead))
    workload.prepare()
    workload.publish_some(BACKLOG, MESSAGES, stream=BACKLOG)
    # A blank broker joins only if it has peer discovery or a start script, so the fault is gone once it has booted.
    kill = replace(killed(cluster, dead), is_gone=lambda: _has_booted(dead), gone_within=seconds(120))

    rmq_stage.request_rebuild()  # until the broker is a full member again
    with workload.running():
        with rmq_stage.chaos.inject(kill):
            for queue in queues:
                cluster.await_leader(queue, other_than=dead, within=seconds(15))
            workload.await_progress(within=seconds(20))
            _forget(rmq_stage, dead, keeper, queues)
            dead.offline("sh", "-c", WIPE)
            workload.await_progress(within=seconds(20))

        booted_at = clock.now()
        _join_unless_member(rmq_stage, dead, keeper)
        grow_replicas(dead, keeper)
        in_sync = _await_replicas(cluster, keeper, queues, brokers)
        complete_after = clock.now() - booted_at
        workload.consume(BACKLOG)
    if not loses_data:
        rmq_stage.cancel_rebuild()

    require_confirmed(count_confirmed(workload.history, BACKLOG), MESSAGES)
    judge(check_replicas(in_sync, brokers))

    limit = rmq_stage.budget.of(REJOIN, "recovery")
    judge(check_time("joined_again", complete_after, limit, "the blank broker", "get its replicas"))
    rmq_stage.verify_service(workload.history)


def check_replicas(in_sync: Mapping[str, frozenset[str]], brokers: frozenset[str]) -> Verdict:
    missing = {queue: brokers - nodes for queue, nodes in in_sync.items() if brokers - nodes}
    reason = f"every queue must have a synchronised replica on every broker; missing: {format_names(missing)}"
    count = Count(len(missing), "queues")
    return check("the_replicas_are_complete_again", not missing, reason, count=count, timed=True)


def _holds_irreplaceable_queues(node: Node) -> bool:
    """Return whether the node has a queue's only replica, or a stream: ``rabbitmq-queues grow`` restores neither."""
    queues = node.api.queues()
    return any(queue.get("type") == "stream" or Replicas.of(queue).members == {node.name} for queue in queues)


def _has_booted(node: Node) -> bool:
    return dialling.probe(node.address, node.services.amqp.port) == PortState.OPEN and not node.runs_start_script()


def _forget(stage: Stage, dead: Node, keeper: Node, queues: tuple[str, ...]) -> None:
    """Remove the broker's replicas and membership, and confirm both: ``shrink`` exits with 0 even if a queue fails."""

    def list_traces() -> list[str]:
        traces = [queue for queue in queues if dead.name in stage.cluster.replicas(queue, keeper).members]
        for peer in stage.cluster.others(dead):
            if dead.name in peer.view():
                traces.append(f"the members that {peer} lists")
        return traces

    with stage.timeline.waiting(f"{dead} to be forgotten"):
        # 4.3 refuses to shrink on a stopped node; there, forgetting the node removes its replicas.
        keeper.try_run("rabbitmq-queues", "shrink", dead.name)
        keeper.run("rabbitmqctl", "forget_cluster_node", dead.name)
        await_match(
            list_traces,
            lambda traces: not traces,
            what=f"{dead} to be removed from the cluster and its queues",
            within=seconds(15),
            ignore=(ToolFailed,),
            error=InvariantNotUpheld,
        )


def _join_unless_member(stage: Stage, blank: Node, keeper: Node) -> None:
    if blank.name not in keeper.view():
        text = "the blank broker did not join by itself, so it is joined by hand"
        stage.timeline.add(EventKind.NOTE, str(blank), text)
        join_by_hand(stage.links, blank, through=keeper)


def _await_replicas(
    cluster: Cluster, keeper: Node, queues: tuple[str, ...], brokers: frozenset[str]
) -> dict[str, frozenset[str]]:
    """Return each queue's synchronised replicas, once all brokers have one or the wait has ended."""
    return poll_until(
        lambda: {queue: cluster.replicas(queue, keeper).in_sync for queue in queues},
        lambda by_queue: all(nodes == brokers for nodes in by_queue.values()),
        what="a synchronised replica of every queue on every broker",
        within=seconds(30),
        ignore=(ToolFailed,),
    )
