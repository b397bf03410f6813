"""Promises about the ports of the entry point while each broker is down in turn. Both tests share those faults."""

from __future__ import annotations

import pytest

from pytest_rmqha.probes.ports.amqp_ports import check_ports
from pytest_rmqha.probes.ports.port_gaps import require_no_gap
from pytest_rmqha.probes.ports.port_survey import check_survey, list_coverage, list_limits
from pytest_rmqha.testing import (
    NOT_TESTED,
    TESTED,
    Note,
    judge,
    require_testable,
    scenario,
)
from pytest_rmqha.testing.run import deselect

from .entry_ports import try_ports_without_each_broker

pytestmark = pytest.mark.rmq_requires("two_nodes")

REFUSAL_NOTE = "it did not serve the test client, and may select its clients by address, server name or certificate"


@scenario(
    "G22",
    title="every MQTT, STOMP and stream port answers while any one broker is down",
    situation="each broker's ports closed in turn",
    runs_with="balancers",
    traits=["plugin_ports", "kills_broker"],
    observes=[try_ports_without_each_broker],
)
def test_every_plugin_port_answers_while_each_broker_is_down(request, rmq_observe, rmq_note):
    """Each broker is taken down in turn, while a client greets every MQTT, STOMP, WebSocket and stream port.
    The address that each broker advertises to stream clients must not be a loopback one, and must answer."""
    ports = rmq_observe(try_ports_without_each_broker)
    survey = ports.plugins
    notes = [*list_limits(survey), *list_coverage(survey)]
    verdicts = check_survey(survey)
    if not verdicts:
        require_no_gap(ports.plugin_gaps)
        deselect(request.node, "requires an MQTT, STOMP or stream port that the test client can use", notes)

    rmq_note(*notes)
    judge(*verdicts)
    require_no_gap(ports.plugin_gaps)


@scenario(
    "G16",
    title="every AMQP port of the entry point serves clients while any one broker is down",
    situation="each broker's ports closed in turn",
    runs_with="balancers",
    traits=["kills_broker"],
    observes=[try_ports_without_each_broker],
)
def test_every_amqp_port_serves_clients_while_each_broker_is_down(rmq_observe, rmq_note):
    """Each broker is taken down in turn, while a client logs in at every AMQP port of the entry point."""
    ports = rmq_observe(try_ports_without_each_broker)

    rmq_note(*ports.notes)
    rmq_note(*(Note(NOT_TESTED, REFUSAL_NOTE, (str(port),)) for port in ports.unreachable if port.may_refuse))
    rmq_note(*(Note(TESTED, "tried while each broker was down", (str(port),)) for port in ports.working))
    rmq_note(*list_limits(ports.plugins))  # G22 has no record to hold them if it has nothing to judge
    broken = [port for port in ports.unreachable if not port.may_refuse]
    if ports.working or broken:
        judge(check_ports(ports.working, broken, ports.needed_brokers, ports.within))
    require_no_gap(ports.amqp_gaps)
    reason = "no AMQP port of the entry point serves the test client, even without a fault"
    require_testable(ports.working or broken, reason)
