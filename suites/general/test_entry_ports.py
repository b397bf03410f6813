"""The promise about the ports of the entry point for protocols other than AMQP. It shares the faults of G16."""

from __future__ import annotations

import pytest

from pytest_rmqha.testing import judge, observes
from pytest_rmqha.testing.run import deselect

from ..shared.port_gaps import require_no_gap
from .ports.entry_ports import try_ports_without_each_broker
from .ports.port_survey import check_survey, list_coverage, list_limits

pytestmark = [pytest.mark.rmq_safety_checks, pytest.mark.rmq_requires("two_nodes")]


@pytest.mark.rmq_scenario(
    "G22",
    title="every MQTT, STOMP and stream port answers while any one broker is down",
    situation="each broker's ports closed in turn",
    runs_with="balancers",
    traits=["plugin_ports", "kills_broker"],
)
@observes(try_ports_without_each_broker)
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
