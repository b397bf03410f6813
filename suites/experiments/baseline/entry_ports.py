"""Take each broker down in turn, and log in at every AMQP port of the entry point meanwhile."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from experiments.probes.amqp_ports import AmqpPort, list_amqp_ports
from experiments.probes.polling import matches_in_time
from pytest_rmqha.checkers.notes import NOT_TESTED, TESTED, Note
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import HarnessError, ToolFailed
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.listeners import ports_closed
from pytest_rmqha.faults.node import killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.objectives import BROKER_KILL
from pytest_rmqha.waiting import Budget, seconds
from pytest_rmqha.workload.workload import Workload

NOTICED_WITHIN = seconds(30)
REFUSED = "it did not serve the test client, and may select its clients by address, server name or certificate"


@dataclass(frozen=True)
class EntryPorts:
    """``unserved`` maps a port to the brokers without which it served no clients. ``dead`` ports served none before."""

    ports: tuple[AmqpPort, ...]
    dead: tuple[AmqpPort, ...]
    unserved: Mapping[AmqpPort, Sequence[str]]
    within: Budget
    notes: tuple[Note, ...]


@experiment(seconds=11, symptoms=[Symptom.CONNECTIONS_SERVED])
def take_down_each_broker(stage: Stage) -> EntryPorts:
    workload, within = stage.workload(), seconds(stage.objectives(BROKER_KILL, "connecting"))
    workload.prepare()
    ports, notes = list_amqp_ports(stage)
    dead = [port for port in ports if not _is_served(stage, workload, port, seconds(3) if port.may_refuse else within)]
    working = [port for port in ports if port not in dead]
    unserved: dict[AmqpPort, list[str]] = {}
    for node in stage.cluster.nodes:
        for port in _find_unserved(stage, node, working, lambda port: _is_served(stage, workload, port, within)):
            unserved.setdefault(port, []).append(str(node))
    notes += [Note(NOT_TESTED, REFUSED, (str(port),)) for port in dead if port.may_refuse]
    notes += [Note(TESTED, "tried while each broker was down", (str(port),)) for port in working]
    return EntryPorts(
        tuple(working), tuple(port for port in dead if not port.may_refuse), unserved, within, tuple(notes)
    )


def _find_unserved(
    stage: Stage, node: Node, ports: Sequence[AmqpPort], is_served: Callable[[AmqpPort], bool]
) -> list[AmqpPort]:
    """Close the broker's ports, which is quick. Kill it instead where that is not known to be the same to the proxies."""
    if len(stage.entry_proxies) == len(stage.balancers):
        with stage.chaos.inject(ports_closed(node)):
            is_noticed = _await_health_checks(stage, node)
            unserved = [port for port in ports if not is_served(port)]
        if is_noticed or not unserved:
            return unserved
    with stage.chaos.inject(killed(stage.cluster, node)):
        _await_health_checks(stage, node)
        return [port for port in ports if not is_served(port)]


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


def _is_served(stage: Stage, workload: Workload, port: AmqpPort, within: Budget) -> bool:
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
