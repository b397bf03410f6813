"""The idle and silent clients that run in the background."""

import json
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.base.clock import RemoteClock
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.availability.patience import Wait
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.probes.clients import idle_connections
from tests.support.clock_readings import add_reading
from tests.support.doubles.fakes import FakeClock


def test_disconnection_before_a_step_remains_evidence():
    remote = RemoteClock()
    for at, offset in ((100, 5000), (150, 5000), (160, 5600)):
        add_reading(remote, at, offset)
    times = {"before": (5110, 5140), "across": (5110, 5755), "open": (5110, None), "after": (5770, None)}
    log = "\n".join(
        json.dumps({"kind": "idle", "name": name, "opened": opened, "cut": cut, "heartbeat": 60})
        for name, (opened, cut) in times.items()
    )
    client = SimpleNamespace(try_run=lambda *_: SimpleNamespace(code=0, out=log))

    waits = idle_connections.IdleClients(SimpleNamespace(client=client, clock=remote), silent_for=seconds(185)).waits()

    assert [wait.name for wait in waits] == ["before", "after"]


def test_background_clients_that_start_late_keep_the_brokers_heartbeat(monkeypatch):
    """With the heartbeat of the short run, they would pass G2 on brokers that have heartbeats turned off."""
    monkeypatch.setattr(idle_connections, "AFTER_REPAIR", [])
    stack = MagicMock(front="198.18.40.46", load_password="secret")
    stack.services.front = SimpleNamespace(port=5672, tls=False)
    clients = idle_connections.IdleClients(stack, silent_for=seconds(185))

    clients.begin()
    clients._run_short("silent")

    requests = {call.args[0]: json.loads(call.args[1]) for call in stack.client.write_file.call_args_list}
    background, short = (call.args[-1].split()[3] for call in stack.client.run.call_args_list)
    assert "heartbeat" not in requests[background]
    assert requests[short]["heartbeat"] == 1


@pytest.mark.parametrize(
    ("before_rebuild", "after_rebuild", "expected"),
    [
        ([(0, None)], [(195, None)], Outcome.HELD),
        ([(150, None)], [(195, None)], Outcome.UNDECIDED),
        ([(0, None), (100, 160)], [(195, None)], Outcome.UNDECIDED),
        ([(0, None)], [(170, 190)], Outcome.BROKEN),
    ],
    ids=["proven", "not yet proven", "another client was disconnected", "a later client is disconnected"],
)
def test_rebuild_keeps_the_proof_that_an_idle_client_survives(monkeypatch, before_rebuild, after_rebuild, expected):
    clock = FakeClock()
    clock.at = 200.0
    clock.install(monkeypatch)
    clients = idle_connections.IdleClients(MagicMock(needs_rebuild=True, timeline=Timeline()), silent_for=seconds(185))
    monkeypatch.setattr(clients, "await_verdict", clients._evaluate)
    monkeypatch.setattr(clients, "_are_running", lambda: True)

    def log(times):
        waits = tuple(Wait("idle", "idle.0", opened, cut, heartbeat=60) for opened, cut in times)
        monkeypatch.setattr(clients, "_read", lambda _path: waits)
        monkeypatch.setattr(clients, "waits", lambda: waits)

    log(before_rebuild)
    clients.protect_evidence(seconds(90), is_last_chance=False)
    log(after_rebuild)

    assert clients.measure_survival(seconds(90)).outcome is expected


@pytest.mark.parametrize(("pgrep_code", "expected"), [(0, Outcome.HELD), (1, Outcome.UNDECIDED)])
def test_log_of_clients_that_have_died_is_not_kept_as_proof(monkeypatch, pgrep_code, expected):
    clock = FakeClock()
    clock.at = 200.0
    clock.install(monkeypatch)
    stack = MagicMock(needs_rebuild=True, timeline=Timeline())
    stack.client.try_run.return_value.code = pgrep_code
    clients = idle_connections.IdleClients(stack, silent_for=seconds(185))
    monkeypatch.setattr(clients, "await_verdict", clients._evaluate)
    monkeypatch.setattr(clients, "_read", lambda _path: (Wait("idle", "idle.0", 0, None, heartbeat=60),))

    clients.protect_evidence(seconds(90), is_last_chance=False)
    monkeypatch.setattr(clients, "waits", lambda: (Wait("idle", "idle.0", 195, None, heartbeat=60),))

    assert clients.measure_survival(seconds(90)).outcome is expected


@pytest.mark.parametrize(
    ("age", "is_last_chance", "is_in_chapter_order", "expected"),
    [
        (50, True, False, [40]),
        (40, True, True, []),
        (70, False, True, [20]),
        (50, False, True, []),
        (70, False, False, []),
        (95, True, True, []),
    ],
)
def test_scenario_waits_for_a_client_that_has_nearly_lasted(
    monkeypatch, age, is_last_chance, is_in_chapter_order, expected
):
    clock = FakeClock()
    clock.at = 200.0
    clock.install(monkeypatch)
    waited = []
    monkeypatch.setattr(idle_connections, "watch_for", lambda duration, _what: waited.append(duration))
    stack = MagicMock(needs_rebuild=False, timeline=Timeline())
    clients = idle_connections.IdleClients(stack, silent_for=seconds(185))
    monkeypatch.setattr(clients, "_read", lambda _path: (Wait("idle", "idle.0", 200 - age, None, heartbeat=60),))

    clients.protect_evidence(seconds(90), is_last_chance=is_last_chance, is_in_chapter_order=is_in_chapter_order)

    assert waited == expected
