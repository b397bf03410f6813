"""The pika examples and a consumer with a planted defect. Run by tests/sabotage, never by themselves."""

from __future__ import annotations

import pytest
from experiments.application import application_loses_its_broker

from pytest_rmqha.checkers.delivery import APPLICATION_LOSS
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.clock import now
from pytest_rmqha.faults.network import isolated
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds
from tests.support.applications import PIKA, PLANTED, build_pika_image, consumers_broker_killed


@pytest.fixture(scope="module", autouse=True)
def pika_image() -> str:
    return build_pika_image()


@pytest.mark.rmq_scenario("A1")
def test_the_ordinary_application(rmq_stage: Stage) -> None:
    rmq_stage.application_file = PIKA / "resilient.yaml"

    verdicts = judge(*application_loses_its_broker(rmq_stage).verdicts)

    checked = {verdict.checker for verdict in verdicts}
    assert {"application_publishes_again", "application_consumes_again", APPLICATION_LOSS} <= checked


@pytest.mark.rmq_scenario("A3")
def test_an_application_without_confirms(rmq_stage: Stage) -> None:
    """Only the publisher's broker is isolated. The shipped experiment would go on to the consumer's, which takes as long."""
    application = rmq_stage.start_application(PIKA / "defaults.yaml")
    victim = application.broker

    with rmq_stage.chaos.inject(isolated(rmq_stage.cluster, rmq_stage.links, victim, silently=True)):
        # This only waits: the consumer may stall until the heal, and the subject here is the loss.
        application.check_recovery(now(), seconds(60), seconds(60), when="after the fault", avoiding=victim)

    application.assert_nothing_lost()


@pytest.mark.rmq_scenario("A1")
def test_an_application_that_forgets_to_subscribe(rmq_stage: Stage) -> None:
    application = rmq_stage.start_application(PLANTED / "forgetful.yaml")

    with rmq_stage.chaos.inject(consumers_broker_killed(application)):
        application.assert_recovers(within=10)
