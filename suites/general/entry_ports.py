"""Takes each broker down in turn, while clients log in at the AMQP ports of the entry point and greet its others.

A broker is taken down by closing its ports, which needs no boot. It is killed instead if the health checks do not
notice. Each port of the entry point must then answer as often in a row as there are brokers.
"""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.probes.ports.amqp_ports import AmqpPort, await_health_checks, find_unserved
from pytest_rmqha.probes.ports.entry_survey import EntryPorts, survey_entry_ports
from pytest_rmqha.probes.ports.plugin_ports import PluginPort
from pytest_rmqha.probes.ports.port_survey import PortSurvey
from pytest_rmqha.testing import Node, Stage, Symptom, Workload, experiment, killed, ports_closed


@experiment(seconds=12, faults=[ports_closed, killed], symptoms=[Symptom.CONNECTIONS_SERVED])
def try_ports_without_each_broker(stage: Stage) -> EntryPorts:
    """Try every port of the entry point without a fault, and then while each broker is down."""
    workload = stage.workload()
    workload.prepare()
    ports = survey_entry_ports(stage, workload)

    for node in stage.cluster.nodes:
        unserved, unanswered = _try_ports_without(stage, node, workload, ports.working, ports.plugins)
        ports.record(node, unserved, unanswered)
    return ports


def _try_ports_without(
    stage: Stage, node: Node, workload: Workload, amqp_ports: Sequence[AmqpPort], survey: PortSurvey
) -> tuple[list[AmqpPort], list[PluginPort]]:
    """Return the AMQP ports and the other ports that fail while this broker is down.

    Closing the broker's ports is quicker than killing it, so that is tried first. The broker is killed if a port fails
    while HAProxy's health checks have not noticed, or if there is another proxy, whose checks cannot be read.
    """
    unserved = None  # until a fault has been conclusive
    unanswered = None
    has_only_haproxy = len(stage.entry_proxies) == len(stage.balancers)
    if has_only_haproxy:
        with stage.chaos.inject(ports_closed(node)):
            is_noticed = await_health_checks(stage, node)
            unserved = find_unserved(stage, workload, amqp_ports, survey.within)
            if survey.are_listeners_closed(node):
                unanswered = survey.find_unanswered_without(stage, node)
        if unserved and not is_noticed:
            unserved = None
        if unanswered and not is_noticed:
            unanswered = None

    if unserved is None or unanswered is None:
        with stage.chaos.inject(killed(stage.cluster, node)):
            await_health_checks(stage, node)
            if unserved is None:
                unserved = find_unserved(stage, workload, amqp_ports, survey.within)
            if unanswered is None:
                unanswered = survey.find_unanswered_without(stage, node)
    return unserved, unanswered
