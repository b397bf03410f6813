"""The probes and checks of the connection storm and the large backlog."""

from __future__ import annotations

import math
import socket
import subprocess
import sys
from types import SimpleNamespace

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.topology import ServiceEndpoint, Services
from pytest_rmqha.probes.clients import storm
from pytest_rmqha.probes.queues.log_indexes import read_log_indexes
from pytest_rmqha.rules.capacity.stack import read_client_limits
from pytest_rmqha.stack.vip import Vip
from tests.support.client_limits import write_limited_folder
from tests.support.inputs.fix_folders import open_workspace
from tests.support.stages import make_stage


@pytest.mark.parametrize(
    ("connected_after", "back_after", "at_brokers", "outcomes"),
    [
        (2, 6, 1000, ["HELD", "HELD"]),
        (2, 12, 1000, ["BROKEN", "HELD"]),
        (2, 6, 999, ["HELD", "BROKEN"]),
        (2, math.inf, 500, ["BROKEN", "BROKEN"]),
        (8, 12, 1000, ["UNDECIDED", "HELD"]),
        (8, math.inf, 500, ["UNDECIDED"]),
    ],
)
def test_a_late_return_fails_unless_the_machine_is_slow(connected_after, back_after, at_brokers, outcomes):
    verdicts = storm.check_reconnection(
        "lb2", back_after, seconds(10), listed=at_brokers, baseline=connected_after, error=""
    )

    assert [verdict.word for verdict in verdicts] == outcomes


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_only_established_sessions_to_the_vip_are_counted():
    balancer = SimpleNamespace(run=lambda *command: subprocess.check_output(command, text=True))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        stage = make_stage(services=Services(amqp_at_vip=ServiceEndpoint(listener.getsockname()[1])))
        stage.stack.vip = Vip("127.0.0.1", ())
        assert storm.count_sessions(stage, balancer) == 0
        with socket.create_connection(listener.getsockname()), listener.accept()[0]:
            assert storm.count_sessions(stage, balancer) == 1


def test_error_names_the_line_that_limits_the_clients(monkeypatch, tmp_path):
    folder, line = write_limited_folder(tmp_path, 500)
    limits = read_client_limits(open_workspace(tmp_path / "copy", "--config", folder, "--version", "4.3").files)
    monkeypatch.setattr(storm, "count_listed", lambda *_: 498)
    monkeypatch.setattr(storm, "count_sessions", lambda *_: 1000)
    workload = SimpleNamespace(census=lambda _role: (frozenset(), "timed out"))

    with pytest.raises(NoVerdict, match=rf"only 498 of 1000 .* allow 500 connections .*haproxy.cfg:{line} ") as caught:
        storm.require_clients_through(make_stage(), workload, "lb1", frozenset(), SimpleNamespace(client_limits=limits))

    assert [location.line for location in caught.value.locations] == [line]


@pytest.mark.parametrize("key", ["Log Index", "Last Log Index"])
def test_a_replica_that_is_down_has_no_log_index(key):
    status = f'[[{{<<"{key}">>,102003}},{{<<"Commit Index">>,7}}],\n [{{<<"{key}">>,<<>>}}]]'
    cluster = SimpleNamespace(vhost="v", any_answering=lambda: SimpleNamespace(evaluate=lambda _expression: status))

    assert read_log_indexes(cluster, "orders") == [102003]
