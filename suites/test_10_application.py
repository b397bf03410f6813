"""The user's application (``--rmq-app``) under faults that are aimed at it."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from experiments import application
from oracle import ALLOW_FAILED_BOOT

from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.session.inapplicable import deselect

pytestmark = pytest.mark.rmq_requires("app")


@pytest.fixture
def report(request: pytest.FixtureRequest, note: Callable[..., None]) -> Callable[[application.Result], None]:
    def report_result(result: application.Result) -> None:
        if result.inapplicable:
            deselect(request.node, result.inapplicable)
        note(*result.notes)
        judge(*result.verdicts)

    return report_result


@pytest.mark.rmq_scenario("A1")
@pytest.mark.rmq_requires("majority")
def test_its_broker_is_killed(observe, report):
    report(observe(application.application_loses_its_broker))


@pytest.mark.rmq_scenario("A2")
@pytest.mark.rmq_requires("majority")
def test_its_queue_leader_is_killed(observe, report):
    report(observe(application.application_loses_its_queue_leader))


@pytest.mark.rmq_scenario("A3")
@pytest.mark.rmq_requires("majority", "links")
def test_its_broker_is_silently_isolated(observe, report):
    report(observe(application.application_broker_is_silently_isolated))


@pytest.mark.rmq_scenario("A4")
@pytest.mark.rmq_requires("vip_amqp", "two_balancers")
def test_the_vip_holder_is_killed(observe, report):
    report(observe(application.application_loses_the_vip_holder))


@pytest.mark.rmq_scenario("A5")
@pytest.mark.rmq_requires("all_disc")
@ALLOW_FAILED_BOOT
def test_the_cluster_is_restarted(observe, report):
    report(observe(application.application_sees_the_cluster_restart))


@pytest.mark.rmq_scenario("A6")
def test_a_memory_alarm_blocks_it(observe, report):
    report(observe(application.application_meets_a_memory_alarm))


@pytest.mark.rmq_scenario("A7")
@pytest.mark.rmq_requires("all_disc")
@ALLOW_FAILED_BOOT
def test_it_starts_while_the_brokers_are_down(observe, report):
    report(observe(application.application_starts_before_the_brokers))
