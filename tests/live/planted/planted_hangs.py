"""A pytest plugin that wedges the channel of an ordinary client in the broker. test_planted_hangs.py loads it.

The channel's process is suspended after the test's fault, so its connection stays alive.
"""

from __future__ import annotations

import pytest

from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.node import format_erlang_bytes

SUSPEND_CHANNELS = (
    "length([ok = sys:suspend(Channel) || "
    "Connection <- rabbit_networking:local_connections(), "
    "[{{client_properties, Properties}}] <- [rabbit_networking:connection_info(Connection, [client_properties])], "
    'lists:member({{<<"connection_name">>, longstr, <<{}>>}}, Properties), '
    "Channel <- rabbit_channel:list_local(), "
    "rabbit_channel:info(Channel, [connection]) =:= [{{connection, Connection}}]])."
)
RESUME_CHANNELS = "[catch sys:resume(Channel) || Channel <- rabbit_channel:list_local()]."


def pytest_addoption(parser):
    parser.addoption("--wedge", choices=["publisher", "consumer"], required=True)


def wedge(stage, role):
    connection = f"ordinary {role} in {stage.ordinary_clients.cluster.vhost}"
    broker = stage.cluster.broker_of(connection)
    assert broker.evaluate(SUSPEND_CHANNELS.format(format_erlang_bytes(connection))).strip() == "1"


@pytest.fixture(autouse=True)
def _wedge_after_each_heal(request, monkeypatch):
    """Wait for the heal, because the fault could end the connection, and the hang with it."""
    stages = []
    create_workload = Stage.workload
    heal = Chaos.heal

    def remember_stage(stage, *queues, **options):
        stages.append(stage)
        return create_workload(stage, *queues, **options)

    def heal_and_wedge(chaos, fault):
        heal(chaos, fault)
        wedge(stages[-1], request.config.getoption("--wedge"))

    monkeypatch.setattr(Stage, "workload", remember_stage)
    monkeypatch.setattr(Chaos, "heal", heal_and_wedge)
    yield
    for broker in stages[-1].cluster.nodes if stages else ():
        broker.evaluate(RESUME_CHANNELS)  # the stack may be kept
