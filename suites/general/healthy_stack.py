"""Observes the stack without a fault: queues, connections, unauthenticated endpoints and certificates."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.probes.clients.connection_sample import ConnectionSample, describe_unready, sample_connections
from pytest_rmqha.probes.definitions.judged_queues import JudgedQueues, read_judged_queues
from pytest_rmqha.probes.ports.certificates import TlsPort, read_tls_ports
from pytest_rmqha.probes.ports.open_endpoints import EndpointFindings, probe_endpoints
from pytest_rmqha.probes.vip.vip_members import list_untried_standbys
from pytest_rmqha.testing import Note, Stage, Symptom, experiment


@dataclass(frozen=True, kw_only=True)
class HealthyStack:
    """Observations of the stack before any fault."""

    connections: ConnectionSample
    queues: JudgedQueues
    endpoints: EndpointFindings
    not_ready: tuple[str, ...]  # one message per broker without clients that a balancer does not have UP
    holders: tuple[str, ...]  # the balancers that clients reach
    untried_standbys: tuple[Note, ...]
    tls_ports: tuple[TlsPort, ...]


@experiment(
    seconds=6,
    faults=[],
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.CONNECTIONS_SPREAD, Symptom.MARKED_DOWN, Symptom.OPEN_ENDPOINTS],
)
def inspect_healthy_stack(stage: Stage) -> HealthyStack:
    """Open connections, read the user's queues, and probe the endpoints and their certificates."""
    connections = sample_connections(stage)
    unused_brokers = [node for node in stage.cluster.nodes if not connections.by_broker[node.name]]
    return HealthyStack(
        connections=connections,
        queues=read_judged_queues(stage),
        endpoints=probe_endpoints(stage),
        not_ready=describe_unready(stage, unused_brokers),
        holders=tuple(map(str, stage.find_serving_balancers())),
        untried_standbys=tuple(list_untried_standbys(stage, "the spread of clients")),
        tls_ports=read_tls_ports(stage),
    )
