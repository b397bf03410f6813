"""Load: a large backlog, and many clients that reconnect at once."""

import math

import pytest

from pytest_rmqha.probes.clients import storm
from pytest_rmqha.probes.queues.log_indexes import await_log_index, read_log_indexes
from pytest_rmqha.probes.vip.vip_moves import takeover_time
from pytest_rmqha.probes.waits import count_confirmed, time_match
from pytest_rmqha.testing import (
    BALANCER_FAILOVER,
    COLD_START,
    REJOIN,
    Cluster,
    Node,
    Stage,
    Workload,
    balancer_host_killed,
    build_safety_checkers,
    check_time,
    clock,
    judge,
    killed,
    require,
    scenario,
    seconds,
    stopped_at_once,
    with_grace,
)
from pytest_rmqha.testing.run import Run

pytestmark = pytest.mark.rmq_requires("majority", "quorum")

QUEUE = "quorum.backlog"
MESSAGES = 100_000
MISSED = 2000  # messages that the killed broker has to catch up on
WINDOW = 2000  # messages that a client may have in flight
LIVE = "live"  # a publisher that runs throughout


@scenario(
    "L10",
    title="a backlog of 100,000 messages survives a leader kill and a cluster restart",
    situation="leader kill and restart with a large backlog",
    traits=["kills_broker"],
    profile="weekly",
    requires=["all_disc"],
    seconds=85,
    faults=[killed, stopped_at_once],
)
def test_a_large_backlog_survives_a_leader_kill_and_a_cluster_restart(rmq_stage):
    """The leader of 100,000 messages gets SIGKILL and must catch up on its return; then all nodes get SIGTERM at once.
    A quorum queue is used on every release series, because filling a mirrored one takes twice as long."""
    rmq_stage.tolerate_stopped_mirrors()
    cluster = rmq_stage.cluster
    leader = cluster.nodes[-1]
    workload = rmq_stage.workload(rmq_stage.quorum(QUEUE, home=leader), window=WINDOW)
    workload.prepare()
    depth = fill_backlog(cluster, workload, leader)
    require(cluster.leader_of(QUEUE) == leader, f"{leader} was not killed, because it no longer leads {QUEUE}")
    workload.publish(QUEUE, stream=LIVE, rate=20)
    workload.await_progress(within=seconds(20), deliveries=False, streams=[LIVE])

    synced_after = kill_and_time_catch_up(rmq_stage, workload, leader)
    booted_after = restart_and_time_confirm(rmq_stage, workload)
    workload.consume(QUEUE, prefetch=WINDOW, timed=False)
    history = workload.collect(settle=seconds(120))

    sync_limit = rmq_stage.budget.of(REJOIN, "recovery")
    boot_limit = rmq_stage.budget.of(COLD_START, "boot")
    held = f"the queue held {depth} messages"
    safety = [checker(history) for checker in build_safety_checkers(rmq_stage.diagnose)]
    judge(
        *safety,
        check_time("the_replica_catches_up", synced_after, sync_limit, "the killed broker", "catch up", detail=held),
        check_time(
            "the_backlog_boots", booted_after, boot_limit, "the cluster", "confirm again", detail=held, history=history
        ),
    )


def fill_backlog(cluster: Cluster, workload: Workload, leader: Node) -> int:
    """Fill the queue through its leader, and return its message count."""
    workload.publish_some(QUEUE, MESSAGES, stream="backlog", host=leader.address, within=seconds(120), patience=60)
    cluster.await_written(QUEUE)
    require_all_confirmed(workload, "backlog", MESSAGES)

    depth = cluster.settled_messages(QUEUE, leader)
    require(depth >= MESSAGES, f"{QUEUE} held {depth} of {MESSAGES} messages before the fault")
    return depth


def kill_and_time_catch_up(stage: Stage, workload: Workload, leader: Node) -> float:
    """Kill the leader and publish without it. Return the seconds from its restart until it had caught up."""
    cluster = stage.cluster
    with stage.chaos.inject(killed(cluster, leader)):
        successor = cluster.await_leader(QUEUE, other_than=leader, within=seconds(30))
        workload.publish_some(QUEUE, MISSED, stream="missed", host=successor.address, patience=60)
        require_all_confirmed(workload, "missed", MISSED)
        indexes = read_log_indexes(cluster, QUEUE)
        running = len(cluster.nodes) - 1
        require(len(indexes) == running, f"the log index of {QUEUE} could not be read on every running broker")
        started_at = clock.now()  # leaving the block starts the broker
    return await_log_index(stage, QUEUE, max(indexes)) - started_at


def restart_and_time_confirm(stage: Stage, workload: Workload) -> float:
    """Stop all brokers. Return the seconds from their restart until the live publisher's next confirm."""
    with stage.chaos.inject(stopped_at_once(stage.cluster)):
        confirmed = count_confirmed(workload, LIVE)
        started_at = clock.now()
    return await_confirm(stage, workload, confirmed) - started_at


def require_all_confirmed(workload: Workload, stream: str, sent: int) -> None:
    """Require a confirm for every message. ``publish_some`` also accepts a rejection, which leaves nothing to lose."""
    confirmed = count_confirmed(workload, stream)
    require(confirmed >= sent, f"{QUEUE} confirmed {confirmed} of the {sent} messages of stream {stream}; expected all")


def await_confirm(stage: Stage, workload: Workload, before: int) -> float:
    """Return the time at which the live publisher had more than ``before`` confirms, or infinity."""
    what = f"a confirm from {QUEUE}"
    within = with_grace(seconds(120))
    return time_match(stage, lambda: count_confirmed(workload, LIVE), lambda count: count > before, what, within=within)


@scenario(
    "L6",
    title="1,000 clients reconnect in time after the VIP moves",
    situation="VIP holder killed under 1,000 clients",
    traits=["drops_vip"],
    profile="nightly",
    requires=["vip", "vip_amqp", "two_balancers"],
    seconds=30,
    faults=[balancer_host_killed],
)
def test_a_thousand_clients_reconnect_after_the_vip_moves(pytestconfig, rmq_stage):
    """Kill the VIP holder's host, so that all its clients reconnect at once."""
    holder = rmq_stage.vip.holder()
    workload = rmq_stage.workload(rmq_stage.quorum("quorum.load"), quiet_clients=False).shorten_heartbeats()

    with workload.running():
        began = clock.now()
        workload.crowd(storm.ROLE, storm.CLIENTS)
        old_connections = storm.await_clients(workload, stale=frozenset())
        baseline = clock.now() - began
        storm.require_clients_through(rmq_stage, workload, holder, old_connections, Run(pytestconfig))
        old_connections |= storm.list_connections(workload)  # a client may have reconnected meanwhile

        with rmq_stage.chaos.inject(balancer_host_killed(holder, rmq_stage.vip)):
            successor = rmq_stage.vip.await_successor(holder, within=seconds(10))
            # The takeover time is infinity if the timeline does not show the move yet.
            moved_at = min(takeover_time(rmq_stage, successor, began), clock.now())
            new_connections = storm.await_clients(workload, stale=old_connections)
            all_returned = len(new_connections) == storm.CLIENTS
            took = clock.now() - moved_at if all_returned else math.inf
            _, error = workload.census(storm.ROLE)
            listed = storm.await_listed(
                rmq_stage.cluster, workload, stale=old_connections, expected=len(new_connections)
            )
            workload.stop(role=storm.ROLE)

    rmq_stage.verify_safety(workload.history)
    limit = rmq_stage.budget.of(BALANCER_FAILOVER, "recovery")
    judge(*storm.check_reconnection(successor, took, limit, listed=listed, baseline=baseline, error=error))
