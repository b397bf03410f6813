"""Planned maintenance: moving from mirrored queues to quorum queues (docs/upgrading.md)."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from urllib.parse import quote

import pytest

from pytest_rmqha.probes.brokers.shovel_plugin import shovel_plugin_enabled
from pytest_rmqha.probes.queues.message_counts import await_empty
from pytest_rmqha.testing import (
    BROKER_KILL,
    Cluster,
    Count,
    History,
    InvariantNotUpheld,
    Node,
    Replicas,
    ToolFailed,
    Verdict,
    Workload,
    await_match,
    check,
    check_vip_stays,
    count_confirmed,
    count_lost,
    find_stream,
    format_count,
    format_names,
    judge,
    require,
    scenario,
    seconds,
)

pytestmark = pytest.mark.rmq_requires("majority", "quorum", "mirroring_policy")


BACKLOG = "backlog"  # the stream of messages that wait in the old queue when the shovel starts
MESSAGES = 2000  # in that stream
RATE = 150  # messages per second

OLD = "orders.mirrored"
NEW = "orders.quorum"
OLD_CONSUMER = f"c.{OLD}"  # the name that the workload gives to the consumer of that queue
SHOVEL = "old-to-new"


@scenario(
    "R8",
    title="a shovel migrates a mirrored queue to a quorum queue under load without message loss",
    situation="queue migrated to a quorum queue",
    profile="weekly",
    seconds=90,
    faults=[],
)
def test_a_mirrored_queue_moves_to_a_quorum_queue_under_load_and_loses_nothing(rmq_stage):
    """Consumers move first, a shovel forwards the backlog, publishers follow, and the old queue is deleted."""
    cluster = rmq_stage.cluster
    home, other, *_ = cluster.nodes
    rmq_stage.mirrored(OLD, home=home)
    workload = rmq_stage.workload(rmq_stage.quorum("quorum.load", home=other))
    old_replicas = cluster.replicas(OLD)
    holder = rmq_stage.find_vip_holder()

    rmq_stage.begin_disturbance()
    with workload.running(), shovel_plugin_enabled(cluster) as plugin_started:
        start_clients_of_old_queue(workload)
        rmq_stage.quorum(NEW, home=other)
        move_consumer(workload)
        old_depth = drain_old_queue(cluster, workload)
        start_publisher_of_new_queue(workload)
        new_replicas = cluster.replicas(NEW)
        undeleted = delete_old_queue(cluster)
        remaining_streams = [workload.stream_of(queue) for queue in (NEW, *workload.queues)]
        workload.await_progress(within=seconds(15), streams=remaining_streams)
    moves = rmq_stage.count_vip_moves()
    holders = (holder, rmq_stage.find_vip_holder())

    reason = f"{OLD} was not mirrored: it was only on {format_names(old_replicas.members)}"
    require(len(old_replicas.members) > 1, reason)

    deletion_reason = f"{OLD} and its policy must be deleted; remaining: {format_names(undeleted)}"
    plugin_verdicts = [check_plugin(plugin_started)] if plugin_started else []  # none if it was already enabled
    judge(
        *plugin_verdicts,
        check("the_old_queue_is_empty", old_depth == 0, f"{OLD} must be empty; its message count is {old_depth}"),
        check_messages(workload.history),
        check_replicas(new_replicas, len(old_replicas.members)),
        check("the_old_queue_is_gone", not undeleted, deletion_reason),
        *check_vip_stays(holders, moves),
    )
    rmq_stage.verify_service(workload.history, situation=BROKER_KILL)


def start_clients_of_old_queue(workload: Workload) -> None:
    workload.publish(OLD, rate=RATE)
    workload.consume(OLD)
    workload.await_progress(within=seconds(15), streams=[workload.stream_of(OLD)])


def move_consumer(workload: Workload) -> None:
    """Move the consumer to the new queue, and leave a backlog in the old one for the shovel."""
    workload.stop(role=OLD_CONSUMER)
    workload.publish_some(OLD, MESSAGES, stream=BACKLOG)
    workload.consume(NEW)


def drain_old_queue(cluster: Cluster, workload: Workload) -> int:
    """Shovel the old queue into the new one, and stop its publisher meanwhile. Return its final message count."""
    old_publisher = workload.stream_of(OLD)
    with shovel_running(cluster):
        workload.await_progress(within=seconds(30), streams=[old_publisher])
        workload.stop(stream=old_publisher)
        return await_empty(cluster, OLD)


def start_publisher_of_new_queue(workload: Workload) -> None:
    workload.publish(NEW, rate=RATE)
    workload.await_progress(within=seconds(15), streams=[workload.stream_of(NEW)])


def check_plugin(started: Mapping[str, bool]) -> Verdict:
    failed = [node for node, is_running in started.items() if not is_running]
    reason = f"the shovel plugin must start without a broker restart; failed on: {format_names(failed)}"
    return check("the_shovel_needs_no_restart", not failed, reason)


def check_messages(history: History) -> Verdict:
    """Check that the backlog and the publishers of both queues lost no confirmed message."""
    stream_names = (BACKLOG, Workload.stream_of(OLD), Workload.stream_of(NEW))
    confirmed = count_confirmed(history, *stream_names)

    backlog_size = confirmed.get(BACKLOG, 0)
    require(backlog_size == MESSAGES, f"{backlog_size} of {MESSAGES} messages were confirmed")

    all_have_confirms = all(confirmed.get(name) for name in stream_names)
    reason = f"{len(stream_names)} streams need confirms: {format_names(confirmed)}"
    require(all_have_confirms, reason)

    lost = {}
    for name in stream_names:
        count = count_lost(find_stream(history, name))
        if count:
            lost[name] = count
    reason = f"confirmed messages: {format_names(confirmed)}; lost: {format_names(lost)} (limit 0)"
    return check("all_messages_reach_the_new_queue", not lost, reason, count=Count(sum(lost.values()), "messages"))


def check_replicas(new: Replicas, required: int) -> Verdict:
    reason = f"{NEW} has {format_count(len(new.in_sync), 'synchronised member')}; required: {required}"
    may_be_catching_up = len(new.members) >= required
    return check("the_new_queue_is_replicated", len(new.in_sync) >= required, reason, timed=may_be_catching_up)


@contextlib.contextmanager
def shovel_running(cluster: Cluster) -> Iterator[None]:
    """Run a shovel from the old queue to the new one. A URI without a host bypasses balancers and logins."""
    vhost = quote(cluster.vhost, safe="")
    path = f"parameters/shovel/{vhost}/{SHOVEL}"
    local_uri = f"amqp:///{vhost}"
    value = {
        "src-protocol": "amqp091",
        "src-uri": local_uri,
        "src-queue": OLD,
        "dest-protocol": "amqp091",
        "dest-uri": local_uri,
        "dest-queue": NEW,
        "ack-mode": "on-confirm",
    }
    cluster.any_answering().api.ask("PUT", path, {"value": value}, timeout=15)
    try:
        yield
    finally:
        cluster.any_answering().api.ask("DELETE", path, timeout=15)


def delete_old_queue(cluster: Cluster) -> tuple[str, ...]:
    """Delete the empty old queue and its policy. Return what any broker still lists of them."""
    vhost = quote(cluster.vhost, safe="")
    queue = f"queues/{vhost}/{OLD}"
    policy = f"policies/{vhost}/for-{OLD}"
    api = cluster.any_answering().api
    api.ask("DELETE", f"{queue}?if-empty=true", timeout=15)
    api.ask("DELETE", policy, timeout=15)

    def list_remains() -> tuple[str, ...]:
        remains = []
        for node in cluster.nodes:
            remains += [f"{path} on {node}" for path in (queue, policy) if _exists_on(node, path)]
        return tuple(remains)

    return await_match(
        list_remains,
        lambda remains: not remains,
        what=f"{OLD} and its policy to be deleted on every broker",
        within=seconds(10),
        ignore=(ToolFailed,),
        error=InvariantNotUpheld,
    )


def _exists_on(node: Node, path: str) -> bool:
    try:
        node.api.get(path)
    except KeyError:  # HTTP 404
        return False
    return True
