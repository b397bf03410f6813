"""The pika examples and a consumer with a planted defect. Run by tests/sabotage, never by themselves."""

from __future__ import annotations

import pytest

from pytest_rmqha.application.starting import start_application
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.messages.delivery import APPLICATION_LOSS
from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.faults.network import isolated
from pytest_rmqha.scenarios.stage import Stage
from suites.application import test_recovery as shipped
from tests.support.applications import PIKA, PLANTED, build_pika_image, consumers_broker_killed


@pytest.fixture(scope="module", autouse=True)
def pika_image() -> str:
    return build_pika_image()


@pytest.mark.rmq_scenario("A1")
def test_the_ordinary_application(rmq_stage: Stage) -> None:
    rmq_stage.application_file = PIKA / "resilient.yaml"

    with recording() as verdicts:
        shipped.test_application_recovers_when_its_broker_is_killed(rmq_stage, rmq_note=lambda *_: None)

    checked = {verdict.checker for verdict in verdicts}
    assert {"application_publishes_again", "application_consumes_again", APPLICATION_LOSS} <= checked


@pytest.mark.rmq_scenario("A3")
def test_an_application_without_confirms(rmq_stage: Stage) -> None:
    """Only the publisher's broker is isolated. Another leads the queue, so that no election can stall the consumer."""
    application = start_application(rmq_stage, PIKA / "defaults.yaml")
    cluster, victim = rmq_stage.cluster, application.broker
    if cluster.leader_of("orders") == victim:
        cluster.others(victim)[0].take_leadership(cluster.vhost, "orders")
        cluster.await_leader("orders", other_than=victim, within=seconds(10))

    with rmq_stage.chaos.inject(isolated(cluster, rmq_stage.links, victim, silently=True)):
        application.assert_recovers(within=60, avoiding=victim)

    application.assert_nothing_lost()


@pytest.mark.rmq_scenario("A1")
def test_an_application_that_forgets_to_subscribe(rmq_stage: Stage) -> None:
    application = start_application(rmq_stage, PLANTED / "forgetful.yaml")

    with rmq_stage.chaos.inject(consumers_broker_killed(application)):
        application.assert_recovers(within=10)
