"""Finds out how the entry point spreads new clients over the brokers.

It opens 12 connections, and up to 72 if they are uneven, because ``balance random`` can miss a broker by chance.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.base.waiting import poll_until, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.formats.config_file import join_haproxy_configs
from pytest_rmqha.formats.haproxy.parser import read_sections
from pytest_rmqha.model.protocols import ClientWire
from pytest_rmqha.probes.ports.amqp_ports import list_listeners
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.workload.workload import Workload

CONNECTIONS = 12
BUSIEST_SHARE = 67  # per cent of the connections that one broker may receive
MAX_BATCHES = 6
"""A balancer that draws at random misses one of three brokers in 2 % of batches; in six, one of seven in 0.01 %."""
SERVED_WITHIN = seconds(10)


@dataclass(frozen=True, kw_only=True)
class ConnectionSample:
    """Where idle clients of the entry point have landed."""

    brokers: tuple[str, ...]  # the node names of all brokers
    served: int  # connections opened through the entry point, out of CONNECTIONS
    by_broker: Counter[str]
    is_reachable: bool  # whether any connection succeeded, through the entry point or directly

    @property
    def imbalance(self) -> tuple[str, ...]:
        """A description of each broker with too few or too many connections."""
        return _describe_imbalance(self.by_broker, self.brokers)


def sample_connections(stage: Stage) -> ConnectionSample:
    """Connect idle clients through the entry point. If it serves none, try whether a broker does."""
    workload = stage.workload()
    workload.prepare()
    served, by_broker = _sample_through_entry_point(stage, workload)
    is_reachable = served > 0
    if not is_reachable:
        is_reachable = _connect_idle_clients(workload.wire, {"direct": stage.cluster.nodes[0].address}) > 0
    workload.stop(role="*", within=30)
    brokers = tuple(node.name for node in stage.cluster.nodes)
    return ConnectionSample(brokers=brokers, served=served, by_broker=by_broker, is_reachable=is_reachable)


def _describe_imbalance(by_broker: Mapping[str, int], brokers: Sequence[str]) -> tuple[str, ...]:
    problems = [f"{broker} received no connections" for broker in brokers if not by_broker.get(broker)]
    total = max(sum(by_broker.values()), CONNECTIONS)
    for broker, count in by_broker.items():
        share = round(100 * count / total)
        if share > BUSIEST_SHARE and len(brokers) > 1:
            problems.append(f"{broker} received {share} % of the connections (limit {BUSIEST_SHARE} %)")
    return tuple(problems)


def describe_unready(stage: Stage, brokers: Sequence[Node]) -> tuple[str, ...]:
    """Describe each of these brokers that a balancer could not route clients to. That includes the standbys."""
    problems = []
    for node in brokers:
        amqp_ports = {listener.port for listener in list_listeners(stage.stack)}
        for balancer in stage.balancers:
            all_states = balancer.backends()
            servers: set[str] = set()
            for port in amqp_ports:
                servers |= balancer.servers_of(node, port)
            states = {all_states[server] for server in servers}
            if states != {"UP"}:
                problems.append(f"{balancer} reports {node} as {', '.join(sorted(states)) or 'missing or disabled'}")
            elif servers <= _list_servers_without_weight(stage, balancer):
                problems.append(f"{balancer} gives {node} the weight 0")
    return tuple(problems)


def _list_servers_without_weight(stage: Stage, balancer: Balancer) -> set[str]:
    """Return each "backend/server" with ``weight 0``, which HAProxy reports as UP but never chooses."""
    names: set[str] = set()
    for file in join_haproxy_configs(stage.stack.config_files[balancer.service]):
        for section in read_sections(file):
            weightless = [server for server in section.servers if server.value_of("weight") == "0"]
            names.update(f"{section.name}/{server.words[1]}" for server in weightless)
    return names


def _sample_through_entry_point(stage: Stage, workload: Workload) -> tuple[int, Counter[str]]:
    """Return how many connections of the last batch opened, and the connections of all batches by broker.

    An uneven sample grows until chance cannot explain it: from 3.3 on, HAProxy's default algorithm is ``random``.
    """
    brokers = [node.name for node in stage.cluster.nodes]
    by_broker: Counter[str] = Counter()
    for batch in range(MAX_BATCHES):
        prefix = f"fan.{batch}."
        served = _connect_idle_clients(workload.wire, {f"{prefix}{number}": None for number in range(CONNECTIONS)})
        by_broker.update(_count_by_broker(stage, prefix, served))
        workload.stop(role="*", within=30)
        if served < CONNECTIONS or not _describe_imbalance(by_broker, brokers):
            break
    return served, by_broker


def _connect_idle_clients(wire: ClientWire, roles: Mapping[str, str | None]) -> int:
    """Connect an idle client per role to its host (None: the entry point). Return how many connected in time."""
    for role, host in roles.items():
        options: dict[str, Any] = {"host": host} if host else {}
        wire.ask("idle", role=role, **options)

    def count_connected() -> int:
        states = wire.ask("progress", within=10)["roles"]
        return len([role for role in roles if states[role]["connected"]])

    what = "idle clients to connect"
    return poll_until(count_connected, lambda count: count == len(roles), what=what, within=SERVED_WITHIN)


def _count_by_broker(stage: Stage, prefix: str, served: int) -> Mapping[str, int]:
    """Return the connections per broker, waiting until the API lists all of them."""

    def count_connections() -> Counter[str]:
        return Counter(node for name, node in stage.cluster.clients().items() if name.startswith(prefix))

    return poll_until(
        count_connections,
        lambda counts: counts.total() >= served,
        what=f"{served} connections in the API",
        within=seconds(8),
        ignore=(ToolFailed,),
    )
