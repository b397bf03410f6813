"""Takes each broker down in turn, while clients log in at the AMQP ports of the entry point and greet its others.

A broker is taken down by closing its ports, which needs no boot. It is killed instead if the health checks do not
notice. Each port of the entry point must then answer as often in a row as there are brokers.

A port may refuse the test client on purpose, so one that does before any fault is listed as not tested if the files can
explain that.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.probes.ports.advertised_addresses import AdvertisedAddresses
from pytest_rmqha.probes.ports.amqp_ports import (
    AmqpPort,
    await_health_checks,
    find_unserved,
    list_amqp_ports,
    probe_port,
)
from pytest_rmqha.probes.ports.plugin_ports import PluginPort
from pytest_rmqha.probes.ports.port_gaps import find_port_gaps
from pytest_rmqha.probes.ports.port_survey import PortSurvey, survey_ports
from pytest_rmqha.testing import (
    BROKER_KILL,
    Budget,
    Node,
    Note,
    Stage,
    Symptom,
    Workload,
    experiment,
    killed,
    ports_closed,
    seconds,
)
from pytest_rmqha.testing.files import VariableGap
from pytest_rmqha.testing.stack import ClientProtocol

WATCH_SELECTIVE_PORT = seconds(3)
"""Used for a port that may refuse the test client on purpose."""


@dataclass(frozen=True, kw_only=True)
class EntryPorts:
    """What became of the AMQP ports, and in ``plugins`` of all others."""

    working: Sequence[AmqpPort]
    unreachable: Sequence[AmqpPort]
    """These served no client even before the faults."""
    needed_brokers: Mapping[AmqpPort, Sequence[str]]
    """By port, the brokers without which it serves no client."""
    notes: Sequence[Note]
    within: Budget
    plugins: PortSurvey
    amqp_gaps: Sequence[VariableGap] = ()
    """The ports with these gaps, and those with ``plugin_gaps``, are left out."""
    plugin_gaps: Sequence[VariableGap] = ()


@experiment(seconds=12, faults=[ports_closed, killed], symptoms=[Symptom.CONNECTIONS_SERVED])
def try_ports_without_each_broker(stage: Stage) -> EntryPorts:
    """Try every port of the entry point without a fault, and then while each broker is down."""
    workload = stage.workload()
    within = seconds(stage.objectives(BROKER_KILL, "connecting"))
    workload.prepare()
    all_ports, notes = list_amqp_ports(stage)
    ports = [port for port in all_ports if not find_port_gaps(stage, [port.endpoint.port])]

    # First without a fault: a port that fails now says nothing about failover.
    unreachable = []
    for port in ports:
        timeout = WATCH_SELECTIVE_PORT if port.may_refuse else within
        if not probe_port(stage, workload, port, timeout):
            unreachable.append(port)
    working = [port for port in ports if port not in unreachable]
    survey = survey_ports(stage, within)
    plugin_gaps = _omit_ports_with_gaps(stage, survey)

    needed_brokers = defaultdict(list)
    for node in stage.cluster.nodes:
        unserved, unanswered = _try_ports_without(stage, node, workload, working, survey)
        for port in unserved:
            needed_brokers[port].append(str(node))
        survey.record(node, unanswered)

    return EntryPorts(
        working=working,
        unreachable=unreachable,
        needed_brokers=needed_brokers,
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
