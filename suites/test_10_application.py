"""The user's application (``--rmq-app``) under faults that are aimed at it."""

from __future__ import annotations

import pytest
from experiments import application
from oracle import ALLOW_FAILED_BOOT

from pytest_rmqha.checkers.verdict import judge

pytestmark = pytest.mark.rmq_requires("app")


def report(result: application.Result, note) -> None:
    note(*result.notes)
    judge(*result.verdicts)


@pytest.mark.rmq_scenario("A1")
@pytest.mark.rmq_requires("majority")
def test_its_broker_is_killed(observe, note):
    report(observe(application.application_loses_its_broker), note)


@pytest.mark.rmq_scenario("A2")
@pytest.mark.rmq_requires("majority")
def test_its_queue_leader_is_killed(observe, note):
    report(observe(application.application_loses_its_queue_leader), note)


@pytest.mark.rmq_scenario("A3")
@pytest.mark.rmq_requires("majority", "links")
def test_its_broker_is_silently_isolated(observe, note):
    report(observe(application.application_broker_is_silently_isolated), note)


@pytest.mark.rmq_scenario("A4")
@pytest.mark.rmq_requires("vip_amqp", "two_balancers")
def test_the_vip_holder_is_killed(observe, note):
    report(observe(application.application_loses_the_vip_holder), note)


@pytest.mark.rmq_scenario("A5")
@pytest.mark.rmq_requires("all_disc")
@ALLOW_FAILED_BOOT
def test_the_cluster_is_restarted(observe, note):
    report(observe(application.application_sees_the_cluster_restart), note)


@pytest.mark.rmq_scenario("A6")
def test_a_memory_alarm_blocks_it(observe, note):
    report(observe(application.application_meets_a_memory_alarm), note)


@pytest.mark.rmq_scenario("A7")
@pytest.mark.rmq_requires("all_disc")
@ALLOW_FAILED_BOOT
def test_it_starts_while_the_brokers_are_down(observe, note):
    report(observe(application.application_starts_before_the_brokers), note)
