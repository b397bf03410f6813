"""Applications on the real stack, as plain tests without a scenario id. Each kills at most one broker."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pika
import pytest
from pika.adapters.utils.connection_workflow import AMQPConnectorException

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.node import killed
from pytest_rmqha.model.findings.notes import KNOWN_RISK
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.applications.application import Application
from tests.support.applications import build_pika_image, consumers_broker_killed

Start = Callable[[str], Application]


@pytest.fixture(scope="module", autouse=True)
def pika_image() -> str:
    return build_pika_image()


def test_a_consumer_that_subscribes_but_does_no_work_fails(rmq_app: Start, rmq_chaos: Chaos) -> None:
    application = rmq_app("apps/stalled.yaml")

    with rmq_chaos.inject(consumers_broker_killed(application)), pytest.raises(InvariantNotUpheld) as failure:
        application.assert_recovers()

    assert "consumer did not acknowledge messages from queue orders again" in str(failure.value)
    assert "did not subscribe" not in str(failure.value)
    assert "reconnecting after" in " ".join(failure.value.findings)


def test_three_connections_that_return_pass(rmq_app: Start, rmq_chaos: Chaos) -> None:
    application = rmq_app("apps/three_sound.yaml")
    assert [len(shares) for shares in application.profile.shares.values()] == [3]

    with rmq_chaos.inject(killed(application.cluster, application.broker)):
        application.assert_recovers()

    assert not [note for note in application.list_notes() if "pool" in note.text]


def test_one_of_three_connections_that_never_returns_fails(rmq_app: Start, rmq_chaos: Chaos) -> None:
    application = rmq_app("apps/three_fragile.yaml")

    fault = killed(application.cluster, application.broker)
    with rmq_chaos.inject(fault), pytest.raises(InvariantNotUpheld, match="2 of its 3 connections"):
        application.assert_recovers()


def test_a_leaked_connection_fails(rmq_app: Start, rmq_chaos: Chaos) -> None:
    application = rmq_app("apps/leaky.yaml")

    with rmq_chaos.inject(consumers_broker_killed(application)):
        application.assert_recovers()

    with pytest.raises(InvariantNotUpheld, match=r"consumer holds [2-9] connections, and held 1 before"):
        judge(*application.check_connections())


def test_an_application_that_never_connects_is_undecided_with_its_log(rmq_app: Start) -> None:
    with pytest.raises(NoVerdict, match=r"worker did not connect.*waiting for settings\.ini"):
        rmq_app("apps/unconnected.yaml")


def test_a_restart_policy_is_honoured_and_the_restart_is_reported(rmq_app: Start, rmq_chaos: Chaos) -> None:
    application = rmq_app("apps/exiting.yaml")
    assert not [note for note in application.list_notes() if "restart policy" in note.text]

    with rmq_chaos.inject(consumers_broker_killed(application)):
        application.assert_recovers(within=30)

    application.assert_nothing_lost()
    restarted = [(note.kind, note.names) for note in application.list_notes() if "restart policy" in note.text]
    assert restarted == [(KNOWN_RISK, ("consumer",))]


def test_companion_service_runs_but_development_broker_is_omitted(rmq_app: Start, rmq_stack: Any) -> None:
    """The consumer connects only after it has reached ``store``, and then to the host name ``rabbitmq``."""
    application = rmq_app("apps/development.yaml")

    project = {"label": f"com.docker.compose.project={rmq_stack.project.name}-app"}
    created = rmq_stack.engine.client.containers.list(all=True, filters=project)
    services = {container.labels["com.docker.compose.service"].removeprefix("rmqha-app-") for container in created}
    assert services == {"store", "producer", "consumer"}
    assert application.profile.connections == {"producer": 1, "consumer": 1}
    assert [note for note in application.list_notes() if "rabbitmq" in note.text and "not started" in note.text]
    application.assert_nothing_lost()


def test_amqp_url_serves_a_local_client_during_a_failover(rmq_amqp_url: str, rmq_stage: Stage) -> None:
    parameters, leader = pika.URLParameters(rmq_amqp_url), rmq_stage.cluster.nodes[2]
    parameters.stack_timeout = 5
    queue = rmq_stage.quorum("orders", home=leader)
    with pika.BlockingConnection(parameters) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_publish("", queue, b"order 1", pika.BasicProperties(delivery_mode=2), mandatory=True)

    def fetch() -> bytes | None:
        with pika.BlockingConnection(parameters) as connection:
            return connection.channel().basic_get(queue)[2]

    with rmq_stage.chaos.inject(killed(rmq_stage.cluster, leader)):
        rmq_stage.cluster.await_leader(queue, other_than=leader, within=seconds(20))
        refusals = (pika.exceptions.AMQPError, AMQPConnectorException, OSError)
        body = await_match(fetch, bool, what="the message", within=seconds(30), ignore=refusals)

    assert body == b"order 1"
    assert parameters.virtual_host == rmq_stage.cluster.vhost
