"""Logins at the AMQP ports of the entry point, while a broker is down."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from limits import check

from experiments.probes.amqp_ports import AmqpPort
from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.checkers.verdict import Verdict
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import HarnessError, ToolFailed
from pytest_rmqha.faults.listeners import ports_closed
from pytest_rmqha.faults.node import killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.location import Diagnosis
from pytest_rmqha.waiting import Budget, matches_in_time, seconds
from pytest_rmqha.workload.workload import Workload

NOTICED_WITHIN = seconds(30)


def find_unserved_without(
    stage: Stage, node: Node, workload: Workload, ports: Sequence[AmqpPort], within: Budget
) -> list[AmqpPort]:
    """Close the broker's ports, which is quick. Kill it instead where that is not known to be the same to the proxies."""
    if len(stage.entry_proxies) == len(stage.balancers):
        with stage.chaos.inject(ports_closed(node)):
            is_noticed = _await_health_checks(stage, node)
            unserved = [port for port in ports if not is_served(stage, workload, port, within)]
        if is_noticed or not unserved:
            return unserved
    with stage.chaos.inject(killed(stage.cluster, node)):
        _await_health_checks(stage, node)
        return [port for port in ports if not is_served(stage, workload, port, within)]


def _await_health_checks(stage: Stage, down: Node) -> bool:
    """Wait until HAProxy has noticed the fault, and the end of the previous one. Only then does it route as in an outage."""

    def is_settled() -> bool:
        for balancer in stage.balancers:
            states = balancer.in_service()
            gone = balancer.servers_of(down)
            up = {server for server, state in states.items() if state.startswith("UP")}
            checked = {server for server, state in states.items() if state != "no check"}
            if up & gone or checked - gone - up:
                return False
        return True

    what = f"the balancers to notice that {down} is down"
    with stage.timeline.waiting(what):
        return matches_in_time(is_settled, bool, what=what, within=NOTICED_WITHIN, every=0.1, ignore=(HarnessError,))


def is_served(stage: Stage, workload: Workload, port: AmqpPort, within: Budget) -> bool:
    """Return whether one login per broker succeeds in a row. A single one could miss the broker that is down."""
    workload.access = replace(workload.access, host=port.host, port=port.endpoint.port, tls=port.endpoint.tls)
    workload.open()

    def log_in() -> bool:
        try:
            for _ in stage.cluster.nodes:
                workload.declare([], within=60)
        except ToolFailed:
            workload.status()  # raises if the load client has failed, and not the login
            return False
        return True

    return matches_in_time(log_in, bool, what=f"logins at {port}", within=within, every=0.2)


def check_ports(
    ports: Sequence[AmqpPort], dead: Sequence[AmqpPort], unserved: Mapping[AmqpPort, Sequence[str]], within: Budget
) -> Verdict:
    """``ports`` served clients before the faults, and ``dead`` did not. ``unserved`` names the brokers that a port needs."""
    found = [f"{port} did not serve clients although every broker was up" for port in dead]
    found += [
        f"{port} did not serve clients within {within} while {' or '.join(brokers)} was down"
        for port, brokers in unserved.items()
    ]
    reason = format_list(found, 3, "; ") or f"{format_list(ports)} served clients while each broker was down"
    lines = dict.fromkeys(line for port in (*dead, *unserved) for line in port.locations)
    # A slow machine does not explain a port that fails beside one that served its clients throughout.
    has_control = any(port not in unserved for port in ports)
    return check("every_port_outlives_each_broker", not found, reason, Diagnosis(tuple(lines)), timed=not has_control)
