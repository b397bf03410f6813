"""Finds the ports of the entry point that can be judged, and records the brokers that each of them depends on.

A port may refuse the test client on purpose, so one that does before any fault is listed as not tested if the files can
explain that.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from pytest_rmqha.base.waiting import Budget, seconds
from pytest_rmqha.deployment.copy.variable_gaps import VariableGap
from pytest_rmqha.model.client_protocols import ClientProtocol
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.objectives import BROKER_KILL
from pytest_rmqha.probes.ports.advertised_addresses import AdvertisedAddresses
from pytest_rmqha.probes.ports.amqp_ports import AmqpPort, list_amqp_ports, probe_port
from pytest_rmqha.probes.ports.plugin_ports import PluginPort
from pytest_rmqha.probes.ports.port_gaps import find_port_gaps
from pytest_rmqha.probes.ports.port_survey import PortSurvey, survey_ports
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.workload.workload import Workload

WATCH_SELECTIVE_PORT = seconds(3)
"""Used for a port that may refuse the test client on purpose."""


@dataclass(kw_only=True)
class EntryPorts:
    """What became of the AMQP ports, and in ``plugins`` of all others."""

    working: Sequence[AmqpPort]
    unreachable: Sequence[AmqpPort]
    """These served no client even before the faults."""
    needed_brokers: dict[AmqpPort, list[str]] = field(default_factory=dict)
    """By port, the brokers without which it serves no client."""
    notes: Sequence[Note]
    within: Budget
    plugins: PortSurvey
    amqp_gaps: Sequence[VariableGap] = ()
    """The ports with these gaps, and those with ``plugin_gaps``, are left out."""
    plugin_gaps: Sequence[VariableGap] = ()

    def record(self, node: Node, unserved: Sequence[AmqpPort], unanswered: Sequence[PluginPort]) -> None:
        """Record the AMQP ports and the other ports that have failed while this broker was down."""
        for port in unserved:
            self.needed_brokers.setdefault(port, []).append(str(node))
        self.plugins.record(node, unanswered)


def survey_entry_ports(stage: Stage, workload: Workload) -> EntryPorts:
    """Try every port without a fault, because one that fails then says nothing about failover."""
    within = seconds(stage.objectives(BROKER_KILL, "connecting"))
    all_ports, notes = list_amqp_ports(stage)
    ports = [port for port in all_ports if not find_port_gaps(stage, [port.endpoint.port])]

    unreachable = []
    for port in ports:
        timeout = WATCH_SELECTIVE_PORT if port.may_refuse else within
        if not probe_port(stage, workload, port, timeout):
            unreachable.append(port)
    working = [port for port in ports if port not in unreachable]
    survey = survey_ports(stage, within)
    plugin_gaps = _omit_ports_with_gaps(stage, survey)

    return EntryPorts(
        working=working,
        unreachable=unreachable,
        notes=notes,
        within=within,
        plugins=survey,
        amqp_gaps=find_port_gaps(stage, [port.endpoint.port for port in all_ports]),
        plugin_gaps=plugin_gaps,
    )


def _omit_ports_with_gaps(stage: Stage, survey: PortSurvey) -> Sequence[VariableGap]:
    """Remove the ports that cannot be judged from the survey. Return the gaps of those for messaging."""
    omitted = [port for port in (*survey.working, *survey.dead) if find_port_gaps(stage, [port.number])]
    survey.working = [port for port in survey.working if port not in omitted]
    survey.dead = {port: failure for port, failure in survey.dead.items() if port not in omitted}
    if any(port.protocol is ClientProtocol.STREAM for port in omitted):  # the brokers may advertise it
        survey.advertised = AdvertisedAddresses()
    return find_port_gaps(stage, [port.number for port in omitted if not port.is_management])
