"""A frozen broker, as the balancers and their clients see it."""

import dataclasses
import math
from collections.abc import Mapping

from pytest_rmqha import clock
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import NoVerdict, ToolFailed
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import frozen
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import matches_in_time, poll_until, seconds, with_grace

DOWN_WITHIN = seconds(15)
MOVED_WITHIN = seconds(2)


def freeze_broker(stage: Stage, victim: Node) -> Fault:
    """Freeze a broker, and restart it if it resumes as a separate partition.

    With slow health checks it stays frozen until its peers consider it down. With Mnesia it then remains partitioned
    under any strategy (docs/known-behaviour.md). Do not query the peers during the freeze: their management API would
    block and prolong it.
    """
    fault, peers = frozen(stage.cluster, victim), stage.cluster.others(victim)
    restarted = False

    def is_gone() -> bool:
        nonlocal restarted
        if fault.is_gone():
            return True
        if not restarted and any(seen.get("partitions") for peer in peers for seen in peer.view().values()):
            restarted = True
            stage.timeline.add("note", str(victim), "restarted because it resumed as a separate partition")
            victim.kill()
            victim.start()
        return False

    return dataclasses.replace(fault, is_gone=is_gone)


def amqp_servers(balancer: Balancer, broker: Node) -> frozenset[str]:
    """Return "backend/server" for each server on the broker's AMQP port, or on any port if there is none."""
    found = balancer.servers_of(broker, broker.services.amqp.port) or balancer.servers_of(broker)
    if not found:
        raise NoVerdict(f"{balancer} has no server at {broker.address}, so its health check cannot be observed")
    return found


def list_other_servers(stage: Stage, victim: Node) -> set[str]:
    """Return the other brokers' AMQP servers. One that a balancer does not list cannot be marked DOWN there."""
    return {
        f"{balancer}/{server}"
        for balancer in stage.balancers
        for node in stage.cluster.others(victim)
        for server in balancer.servers_of(node, node.services.amqp.port)
    }


def read_states(balancer: Balancer, servers: frozenset[str]) -> frozenset[str]:
    states = balancer.backends()
    return frozenset(states.get(server, "gone") for server in servers)


def await_down(servers: Mapping[Balancer, frozenset[str]], since: float) -> dict[str, float]:
    """Return the seconds until each balancer had marked all these servers DOWN, or infinity."""
    down: dict[str, float] = {}

    def ask() -> dict[str, float]:
        for balancer, own in servers.items():
            if read_states(balancer, own) == {"DOWN"}:
                down.setdefault(str(balancer), clock.now() - since)
        return down

    what, within = "the frozen broker to be marked DOWN on every balancer", with_grace(DOWN_WITHIN)
    matches_in_time(
        ask, lambda seen: len(seen) == len(servers), what=what, within=within, every=0.1, ignore=(ToolFailed,)
    )
    return {str(balancer): down.get(str(balancer), math.inf) for balancer in servers}


def await_reconnected(stage: Stage, clients: tuple[str, ...], since: float) -> set[str]:
    """Return the clients that have reconnected by ``MOVED_WITHIN`` from now."""

    def ask() -> set[str]:
        new = {e.subject for e in stage.events if e.kind == "client" and e.text == "connected" and e.at > since}
        return new & set(clients)

    what = f"clients of the frozen broker ({', '.join(clients)}) to reconnect"
    return poll_until(ask, lambda names: len(names) == len(clients), what=what, within=MOVED_WITHIN, every=0.05)
