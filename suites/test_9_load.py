"""Chapter 9, load: a large backlog, and many clients that reconnect at once."""

import ipaddress
import math
import re
import sys

import pytest
from experiments.balancers.failover import takeover_time
from experiments.waits import count_confirmed, time_match

from pytest_rmqha.config.diagnosis.capacity.judging import explain_excess, locate_shortfalls
from pytest_rmqha.config.diagnosis.capacity.stack import ClientLimits
from pytest_rmqha.execution.overload import excuse_time_limit
from pytest_rmqha.session.capacity import get_client_limits
from pytest_rmqha.testing import (
    ALLOW_FAILED_BOOT,
    BALANCER_FAILOVER,
    COLD_START,
    REJOIN,
    Balancer,
    Budget,
    Cluster,
    Count,
    HarnessError,
    Node,
    NoVerdict,
    Stage,
    Verdict,
    Workload,
    balancer_host_killed,
    build_safety_checkers,
    check,
    check_time,
    clock,
    experiment,
    judge,
    killed,
    poll_until,
    require,
    seconds,
    stopped_at_once,
    verify,
    with_grace,
)

pytestmark = [pytest.mark.rmq_safety_checks, pytest.mark.rmq_requires("majority", "quorum")]

QUEUE = "quorum.backlog"
MESSAGES = 100_000
MISSED = 2000  # messages that the killed broker has to catch up on
WINDOW = 2000  # messages that a client may have in flight
LIVE = "live"  # a publisher that runs throughout
LOG_INDEX = re.compile(r'Log Index">>,\s*(\d+)')  # {<<"Last Log Index">>,102003}

ROLE = "storm"  # the name under which the workload runs the reconnecting clients
CLIENTS = 1000
OTHER_CLIENTS = 2  # at least the publisher and the consumer of the workload
COUNT_MATCHES = 'cat /proc/net/tcp* | grep -c -e "$1" || true'
"""Counts the kernel's TCP sockets that match the pattern $1. grep exits with 1 if there is none."""


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario(
    "L10",
    title="a backlog of 100,000 messages survives a leader kill and a cluster restart",
    situation="leader kill and restart with a large backlog",
)
@pytest.mark.rmq_requires("all_disc")
@experiment(seconds=85)
def test_a_large_backlog_survives_a_leader_kill_and_a_cluster_restart(rmq_stage, rmq_budget, rmq_diagnose):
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

    sync_limit = rmq_budget.of(REJOIN, "recovery")
    boot_limit = rmq_budget.of(COLD_START, "boot")
    held = f"the queue held {depth} messages"
    safety = [checker(history) for checker in build_safety_checkers(rmq_diagnose)]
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
        indexes = read_log_indexes(cluster)
        running = len(cluster.nodes) - 1
        require(len(indexes) == running, f"the log index of {QUEUE} could not be read on every running broker")
        started_at = clock.now()  # leaving the block starts the broker
    return await_replicas(stage, max(indexes)) - started_at


def restart_and_time_confirm(stage: Stage, workload: Workload) -> float:
    """Stop all brokers. Return the seconds from their restart until the live publisher's next confirm."""
    with stage.chaos.inject(stopped_at_once(stage.cluster)):
        confirmed = count_confirmed(workload, LIVE)
        started_at = clock.now()
    return await_confirm(stage, workload, confirmed) - started_at


def read_log_indexes(cluster: Cluster) -> list[int]:
    """Return the last log index of each running replica. The management API calls one online while it is behind."""
    status = cluster.any_answering().evaluate(f'rabbit_quorum_queue:status(<<"{cluster.vhost}">>, <<"{QUEUE}">>).')
    return [int(index) for index in LOG_INDEX.findall(status)]


def require_all_confirmed(workload: Workload, stream: str, sent: int) -> None:
    """Require a confirm for every message. ``publish_some`` also accepts a rejection, which leaves nothing to lose."""
    confirmed = count_confirmed(workload, stream)
    require(confirmed >= sent, f"{QUEUE} confirmed {confirmed} of the {sent} messages of stream {stream}; expected all")


def await_replicas(stage: Stage, last: int) -> float:
    """Return the time at which every replica's log had reached the index ``last``, or infinity."""

    def is_synced() -> bool:
        caught_up = [index for index in read_log_indexes(stage.cluster) if index >= last]
        return len(caught_up) == len(stage.cluster.nodes)

    what = f"every replica of {QUEUE} to catch up"
    return time_match(stage, is_synced, bool, what, within=with_grace(seconds(60)), ignore=(HarnessError,))


def await_confirm(stage: Stage, workload: Workload, before: int) -> float:
    """Return the time at which the live publisher had more than ``before`` confirms, or infinity."""
    what = f"a confirm from {QUEUE}"
    within = with_grace(seconds(120))
    return time_match(stage, lambda: count_confirmed(workload, LIVE), lambda count: count > before, what, within=within)


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario(
    "L6", title="1,000 clients reconnect in time after the VIP moves", situation="VIP holder killed under 1,000 clients"
)
@pytest.mark.rmq_requires("vip", "vip_amqp", "two_balancers")
@experiment(seconds=30)
def test_a_thousand_clients_reconnect_after_the_vip_moves(pytestconfig, rmq_stage, rmq_budget, rmq_diagnose):
    """Kill the VIP holder's host, so that all its clients reconnect at once."""
    limits = get_client_limits(pytestconfig)
    holder = rmq_stage.vip.holder()
    successor = rmq_stage.vip.other(holder)
    workload = rmq_stage.workload(rmq_stage.quorum("quorum.load"), quiet_clients=False).shorten_heartbeats()

    with workload.running():
        began = clock.now()
        workload.crowd(ROLE, CLIENTS)
        old_connections = await_clients(workload, stale=frozenset())
        baseline = clock.now() - began
        require_clients_through(rmq_stage, workload, holder, old_connections, limits)
        old_connections |= list_connections(workload)  # a client may have reconnected meanwhile

        with rmq_stage.chaos.inject(balancer_host_killed(holder, rmq_stage.vip)):
            rmq_stage.vip.await_holder(successor, within=seconds(10))
            # The takeover time is infinity if the timeline does not show the move yet.
            moved_at = min(takeover_time(rmq_stage, successor, began), clock.now())
            new_connections = await_clients(workload, stale=old_connections)
            all_returned = len(new_connections) == CLIENTS
            took = clock.now() - moved_at if all_returned else math.inf
            _, error = workload.census(ROLE)
            listed = await_listed(rmq_stage.cluster, workload, stale=old_connections, expected=len(new_connections))
            workload.stop(role=ROLE)

    verify(workload.history, *build_safety_checkers(rmq_diagnose))
    limit = rmq_budget.of(BALANCER_FAILOVER, "recovery")
    judge(*check_reconnection(successor, took, limit, listed=listed, baseline=baseline, error=error))


def check_reconnection(
    successor: Balancer, took: float, limit: Budget, *, listed: int, baseline: float, error: str
) -> tuple[Verdict, ...]:
    """Check that all clients returned in time. A late return is undecided if connecting was slow without a fault.

    ``took`` is infinity if some client never returned, and ``error`` is the clients' last one. ``listed`` counts the
    new connections on the brokers. ``baseline`` is the seconds that all clients needed to connect before the fault.
    """
    subject = f"{CLIENTS} clients"
    action = f"reconnect through {successor}"
    detail = "" if math.isfinite(took) else f"last error: {error or 'none'}"
    in_time = check_time("all_clients_reconnect", took, limit, subject, action, detail=detail)
    reason = f"the brokers listed a new connection for {listed} of {subject}; all are required"
    count = Count(listed, "connections", CLIENTS, is_minimum=True)
    counted = check("the_brokers_list_every_client", listed == CLIENTS, reason, count=count, timed=True)

    is_machine_fast_enough = baseline < limit.seconds / 2
    if is_machine_fast_enough:
        return in_time, counted

    slow = f"this machine needed {baseline:.1f} s to connect {subject} without a fault"
    excused = excuse_time_limit(in_time, slow)
    if math.isfinite(took):
        return excused, counted
    return (excused,)  # clients that are still connecting cannot be listed


def list_connections(workload: Workload) -> frozenset[str]:
    """Return the names of the clients' open connections. A name changes with each reconnection."""
    names, _ = workload.census(ROLE)
    return names


def count_listed(cluster: Cluster, connections: frozenset[str]) -> int:
    """Count those of the connections that the brokers list."""
    return len(connections & cluster.clients().keys())


def await_listed(cluster: Cluster, workload: Workload, *, stale: frozenset[str], expected: int) -> int:
    """Return how many new connections the brokers list, once there are enough or the wait has ended."""
    return poll_until(
        lambda: count_listed(cluster, list_connections(workload) - stale),
        lambda count: count >= expected,
        what="the brokers to list the new connections",
        within=seconds(5),
    )


def require_clients_through(
    stage: Stage, workload: Workload, holder: Balancer, connections: frozenset[str], limits: ClientLimits
) -> None:
    """Raise NoVerdict unless every client is connected. It names the lines that admit too few, if there are any."""
    served = min(count_listed(stage.cluster, connections), count_sessions(stage, holder))
    if served >= CLIENTS:
        return

    _, last_error = workload.census(ROLE)
    needed = CLIENTS + OTHER_CLIENTS
    cause = explain_excess(limits, needed) or "check maxconn, connection limits and the limits of open files"
    error = NoVerdict(
        f"precondition not met: only {served} of {CLIENTS} clients were connected through {holder} before the fault "
        f"(last error: {last_error or 'none'}); {cause}"
    )
    error.locations = locate_shortfalls(limits.network, needed)
    raise error


def count_sessions(stage: Stage, balancer: Balancer) -> int:
    """Count the established connections to the VIP's AMQP port in the kernel of the balancer's host."""
    address = int.from_bytes(ipaddress.IPv4Address(stage.vip.address).packed, sys.byteorder)
    # The local address, the remote address and the state, as in "640012C6:1628 020012C6:D431 01 ".
    established = f"{address:08X}:{stage.services.front.port:04X} [0-9A-F:]* 01 "
    return int(balancer.run("sh", "-c", COUNT_MATCHES, "sh", established))


def await_clients(workload: Workload, stale: frozenset[str]) -> frozenset[str]:
    """Return the names of the connections that are not ``stale``, once every client has one or the wait has ended."""
    what = f"{CLIENTS} clients to connect"
    with workload.timeline.waiting(what):
        return poll_until(
            lambda: list_connections(workload) - stale,
            lambda names: len(names) == CLIENTS,
            what=what,
            within=with_grace(seconds(20)),
        )
