"""Kill the VIP holder's host while many clients are connected through it, so that all of them reconnect at once."""

from __future__ import annotations

import ipaddress
import math
import sys
from dataclasses import dataclass

from experiments.balancers.failover import takeover_time
from experiments.probes.polling import poll_until
from experiments.workloads.short_heartbeats import shorten_heartbeats
from pytest_rmqha import clock
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.vip import host_killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds, with_grace
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

ROLE, CLIENTS = "storm", 1000
COUNT_MATCHES = 'cat /proc/net/tcp* | grep -c -e "$1" || true'


@dataclass(frozen=True)
class Storm:
    """Observations of a connection storm."""

    history: History
    clients: int
    connected_after: float  # seconds that all clients needed to connect without a fault
    successor: str
    back_after: float  # seconds from the move of the VIP until every client had a new connection; infinite on a timeout
    at_brokers: int  # new connections that the brokers listed then
    error: str  # of the last connection that failed


@experiment(seconds=30)
def the_vip_moves_under_a_thousand_clients(stage: Stage) -> Storm:
    holder = stage.vip.holder()
    successor = stage.vip.other(holder)
    workload = shorten_heartbeats(stage.workload(stage.quorum("quorum.load"), quiet_clients=False))

    with workload.running():
        began = clock.now()
        workload.crowd(ROLE, CLIENTS)
        before = _await_clients(workload, frozenset())
        connected_after = clock.now() - began
        served = min(len(before & stage.cluster.clients().keys()), count_sessions(stage, holder))
        if served < CLIENTS:
            raise NoVerdict(
                f"only {served} of {CLIENTS} clients were connected through {holder} before the fault (last error: "
                f"{workload.census(ROLE)[1] or 'none'}); check maxconn, connection limits and the limits of open files"
            )
        before |= workload.census(ROLE)[0]  # a client may have reconnected meanwhile
        with stage.chaos.inject(host_killed(holder, stage.vip)):
            stage.vip.await_holder(successor, within=seconds(10))
            moved_at = min(takeover_time(stage, successor, began), clock.now())
            after = _await_clients(workload, before)
            back_after = clock.now() - moved_at if len(after) == CLIENTS else math.inf
            error = workload.census(ROLE)[1]
            at_brokers = poll_until(
                lambda: len((workload.census(ROLE)[0] - before) & stage.cluster.clients().keys()),
                lambda count: count >= len(after),
                what="the brokers to list the new connections",
                within=seconds(5),
            )
            workload.stop(role=ROLE)
    return Storm(workload.history, CLIENTS, connected_after, str(successor), back_after, at_brokers, error)


def count_sessions(stage: Stage, balancer: Balancer) -> int:
    """Count the established connections to the VIP's AMQP port in the kernel of the balancer's host."""
    address = int.from_bytes(ipaddress.IPv4Address(stage.vip.address).packed, sys.byteorder)
    established = f"{address:08X}:{stage.services.front.port:04X} [0-9A-F:]* 01 "
    return int(balancer.containers.must(balancer.service, "sh", "-c", COUNT_MATCHES, "sh", established))


def _await_clients(workload: Workload, stale: frozenset[str]) -> frozenset[str]:
    """Return the names of the connections that are not ``stale``, once every client has one or the wait has ended."""
    what = f"{CLIENTS} clients to connect"
    with workload.timeline.waiting(what):
        return poll_until(
            lambda: workload.census(ROLE)[0] - stale,
            lambda names: len(names) == CLIENTS,
            what=what,
            within=with_grace(seconds(20)),
        )
