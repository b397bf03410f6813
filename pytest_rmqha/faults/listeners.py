"""A broker that is down for proxies and new clients, but stays in the cluster and needs no boot afterwards."""

from __future__ import annotations

from pytest_rmqha.base import dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.stack.cluster import Node

# Calls suspend_listener or resume_listener on every listener of Ranch, the library that accepts a broker's connections.
FOR_EACH_LISTENER = "[ranch:{}_listener(Ref) || {{Ref, _}} <- ranch_server:get_listener_sups()]."


def ports_closed(node: Node) -> Fault:
    """Close all of the broker's client and HTTP ports, which then refuse connections as if it had been killed."""

    def probe() -> set[PortState]:
        endpoints = (node.services.amqp, node.services.management)
        return {dialling.probe(node.address, endpoint.port) for endpoint in endpoints}

    return Fault(
        title=f"ports of {node} closed",
        inject=lambda: node.evaluate(FOR_EACH_LISTENER.format("suspend")),
        heal=lambda: node.evaluate(FOR_EACH_LISTENER.format("resume")),
        in_effect=lambda: probe() == {PortState.REFUSED},
        is_gone=lambda: probe() == {PortState.OPEN} and node.answers(),
        targets=(node.service,),
    )
