"""Counts a crowd of clients that reconnect at once, and checks that all of them have returned."""

from __future__ import annotations

import ipaddress
import math
import sys

from pytest_rmqha.base.waiting import Budget, poll_until, seconds, with_grace
from pytest_rmqha.checkers.time_limits import excuse_time_limit
from pytest_rmqha.errors import NoVerdict, UnsupportedSetting
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.rules.capacity.judging import explain_excess, locate_shortfalls
from pytest_rmqha.scenarios.checks import Count, check, check_time
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.testing.run import Run
from pytest_rmqha.workload.workload import Workload

ROLE = "storm"  # the name under which the workload runs the reconnecting clients
CLIENTS = 1000
OTHER_CLIENTS = 2  # at least the publisher and the consumer of the workload
COUNT_MATCHES = 'cat /proc/net/tcp* | grep -c -e "$1" || true'
"""Counts the kernel's TCP sockets that match the pattern $1. grep exits with 1 if there is none."""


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
    stage: Stage, workload: Workload, holder: Balancer, connections: frozenset[str], run: Run
) -> None:
    """Raise NoVerdict unless every client is connected. It names the lines that admit too few, if there are any."""
    served = min(count_listed(stage.cluster, connections), count_sessions(stage, holder))
    if served >= CLIENTS:
        return

    _, last_error = workload.census(ROLE)
    limits = run.client_limits
    needed = CLIENTS + OTHER_CLIENTS
    excess = explain_excess(limits, needed)
    cause = excess or "check maxconn, connection limits and the limits of open files"
    error_class = UnsupportedSetting if excess else NoVerdict
    error = error_class(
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
