"""If Compose does not start every service, the failure says what the awaited one has reported."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.containers.startup import bring_up, listening
from pytest_rmqha.backends.containers.startup.exits import ExitMonitor
from pytest_rmqha.base.text.location import Diagnosis
from pytest_rmqha.errors import StackNotUp
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.topology import DEFAULT_SERVICES
from pytest_rmqha.plugin.lifecycle.start_failure import blame_configuration

COMPOSE = """\
x-broker: &broker
  image: rabbitmq:4.1-management
  environment: {RABBITMQ_ERLANG_COOKIE: made-up-cookie}
  volumes: [./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf]
  healthcheck: {test: [CMD, rabbitmq-diagnostics, check_running]}
services:
  mq1:
    <<: *broker
    hostname: mq1
  mq2:
    <<: *broker
    hostname: mq2
    depends_on:
      mq1: {condition: service_healthy}
  mq3:
    <<: *broker
    hostname: mq3
    depends_on: [mq1]
"""
PEERS = "".join(f"cluster_formation.classic_config.nodes.{n} = rabbit@mq{n}\n" for n in (1, 2, 3))
STAMP = "2026-01-31T23:59:59.1Z "
SEARCHING = f"{STAMP}2026-01-31 23:59:59.100+00:00 [info] <0.216.0> DB: virgin node -> run peer discovery\n{STAMP}\n"
FAILED_BOOT = "Error during startup: {error,no_epmd_port}\nstart-broker: the broker ended with 1 by itself\n"
UNHEALTHY = {"Status": "running", "Health": {"Status": "unhealthy", "Log": [{"Output": "Error:\nstill booting\n"}]}}


@pytest.fixture
def stack(tmp_path):
    """A stack whose first broker runs, while the others have only been created."""
    (tmp_path / "compose.yaml").write_text(COMPOSE)
    (tmp_path / "rabbitmq.conf").write_text(PEERS)
    stack = Mock(nodes=[Mock(service="mq1", __str__=lambda _: "mq1")], config_files={"mq1": []})
    stack.configuration.deployment = load_deployment(tmp_path)
    stack.project.start.side_effect = StackNotUp("docker compose up failed: container mq1 is unhealthy")
    stack.engine.state = lambda service: "running" if service == "mq1" else "created"
    stack.engine.container.return_value.attrs = {"State": UNHEALTHY}
    stack.engine.logs.return_value = SEARCHING
    return stack


def fail_to_start(stack):
    with pytest.raises(StackNotUp) as raised:
        bring_up.start_members(stack)
    return blame_configuration(raised.value, [], Diagnosis())


def test_unhealthy_dependency_is_quoted_with_the_line_that_waits_for_it(stack, tmp_path):
    failure = fail_to_start(stack)

    [finding] = failure.findings
    assert finding == (
        "mq1 is unhealthy; its healthcheck printed “Error: still booting”; "
        "it last logged “DB: virgin node -> run peer discovery”"
    )
    [location] = failure.locations
    assert (location.position, location.text) == ("compose.yaml:13", "depends_on: mq1")
    assert "condition: service_started" in location.fix


def test_dependency_that_has_exited_is_quoted_with_its_error(stack):
    stack.engine.container.return_value.attrs = {"State": {"Status": "exited", "ExitCode": 1}}
    stack.engine.logs.return_value = FAILED_BOOT + "Crash dump is being written\n"

    assert fail_to_start(stack).findings == ("mq1 has exited with code 1; it last logged “{error,no_epmd_port}”",)


def test_healthy_dependency_is_not_blamed(stack):
    stack.engine.container.return_value.attrs = {"State": {"Status": "running", "Health": {"Status": "healthy"}}}

    failure = fail_to_start(stack)

    assert (failure.findings, failure.locations) == ((), ())


def test_compose_is_not_awaited_once_a_broker_keeps_failing_to_boot(stack):
    stack.project.start.side_effect = lambda *_, check: check()
    stack.engine.logs.return_value = FAILED_BOOT * 2

    failure = fail_to_start(stack)

    assert "mq1 failed to boot twice with the same error: {error,no_epmd_port}" in failure.args[0]
    assert not failure.locations


def test_broker_that_exits_has_its_reason_in_the_first_line(stack):
    stack.services = DEFAULT_SERVICES
    stack.nodes[0].state.return_value = "exited"
    stack.engine.logs = lambda *_: "join.sh: 3: nc: not found\nstart-broker: the broker ended with 127 by itself"

    with pytest.raises(StackNotUp, match=r"^broker mq1 exited while booting: join.sh: 3: nc: not found\n"):
        listening.await_listeners(stack)


@pytest.mark.parametrize(
    ("log", "reason"),
    [
        ("[ALERT]    (1) : cannot bind socket\n[WARNING]  (1) : All workers exited", "cannot bind socket"),
        ("starting\nnginx: [emerg] host not found in upstream", "host not found in upstream"),
    ],
)
def test_proxy_that_exits_is_quoted(log, reason):
    proxy = SimpleNamespace(service="lb", state=lambda: "exited", service_control=Mock(logs=lambda _: log))
    monitor = ExitMonitor([], [proxy], iter([0, 60]).__next__, vip=False)
    monitor.check()

    with pytest.raises(StackNotUp) as raised:
        monitor.check()

    assert raised.value.args[0] == f"the container of lb exited: {reason}"
