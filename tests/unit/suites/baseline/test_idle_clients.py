"""A step of the engine's clock discards only the connections whose times it may have changed."""

import importlib
import json
from types import SimpleNamespace

from pytest_rmqha.clock import RemoteClock
from pytest_rmqha.waiting import seconds
from tests.mutation.scenarios import SUITES
from tests.support.clock_readings import add_reading


def test_disconnection_before_a_step_remains_evidence(monkeypatch):
    monkeypatch.syspath_prepend(SUITES)
    module = importlib.import_module("experiments.baseline.idle_connections")
    remote = RemoteClock()
    for at, offset in ((100, 5000), (150, 5000), (160, 5600)):
        add_reading(remote, at, offset)
    times = {"before": (5110, 5140), "across": (5110, 5755), "open": (5110, None), "after": (5770, None)}
    log = "\n".join(
        json.dumps({"kind": "idle", "name": name, "opened": opened, "cut": cut, "heartbeat": 60})
        for name, (opened, cut) in times.items()
    )
    client = SimpleNamespace(try_run=lambda *_: SimpleNamespace(code=0, out=log))

    waits = module.IdleClients(SimpleNamespace(client=client, clock=remote), silent_for=seconds(185)).waits()

    assert [wait.name for wait in waits] == ["before", "after"]
