"""The checks of idle and silent clients, and the minimal AMQP handshake that connects them."""

from __future__ import annotations

import socket
import ssl
import threading
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.backends.containers.members.certificate import generate_pem
from pytest_rmqha.base.timeline import Event
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.availability.patience import (
    Wait,
    find_excused_periods,
    idle_client_survives,
    silent_client_is_noticed,
)
from pytest_rmqha.client.amqp import patience
from pytest_rmqha.model.findings.verdict import Outcome
from tests.support.doubles.fake_handshake import HandshakeBroker

NOW = 1000.0
IDLE, SILENT = seconds(90), seconds(75)


def wait(kind: str, opened: float, cut: float | None, heartbeat: int = 20) -> Wait:
    return Wait(kind, f"patience.{kind}.{opened:g}", opened, cut, heartbeat, "closed by the other side")


def test_a_fault_lasts_from_its_injection_until_it_is_gone() -> None:
    events = [
        Event(10, "fault.injected", "a"),
        Event(15, "fault.gone", "a"),
        Event(20, "fault.injected", "b"),
        Event(30, "note", "stack", "taken down to be built anew"),
    ]

    assert find_excused_periods(events[:3]) == ((10, 15), (20, float("inf")))
    assert find_excused_periods(events) == ((10, 15), (20, 30))
    assert find_excused_periods(events[3:]) == ((30, 30),)


def vip_event(at: float, state: str) -> Event:
    return Event(at, "vip", "198.18.0.9", state, {"member": "lb1", "held": state == "held"})


def test_one_late_fail_back_is_excused_after_each_fault() -> None:
    events = [Event(10, "fault.injected", "a"), vip_event(11, "not held"), Event(15, "fault.gone", "a")]
    events += [vip_event(100, "held"), vip_event(200, "not held"), vip_event(210, "held")]
    events += [Event(300, "fault.injected", "a"), vip_event(301, "not held"), Event(305, "fault.gone", "a")]
    events += [vip_event(400, "held")]

    assert sorted(find_excused_periods(events)) == [(10, 15), (100, 100), (300, 305), (400, 400)]


def test_holder_that_answers_again_is_no_fail_back() -> None:
    assert find_excused_periods([vip_event(0, "held"), vip_event(50, "unanswered"), vip_event(55, "held")]) == ()


@pytest.mark.parametrize(
    ("waits", "faults", "outcome"),
    [
        ([], (), Outcome.UNDECIDED),
        ([wait("idle", 950, None)], (), Outcome.UNDECIDED),
        ([wait("idle", 910, None)], (), Outcome.HELD),
        ([wait("idle", 800, 895)], (), Outcome.HELD),
        ([wait("idle", 800, 809)], (), Outcome.BROKEN),
        ([wait("idle", 800, 809), wait("idle", 900, None)], ((808, 820),), Outcome.HELD),
        ([wait("idle", 800, 809)], ((808, 820),), Outcome.UNDECIDED),
        ([wait("idle", 800, 830), wait("idle", 900, None)], ((810, 820),), Outcome.HELD),
        ([wait("idle", 800, 840), wait("idle", 900, None)], ((810, 820),), Outcome.BROKEN),
        ([wait("silent", 800, 809)], (), Outcome.UNDECIDED),
    ],
)
def test_idle_client_may_be_disconnected_only_by_a_fault(waits: Any, faults: Any, outcome: Outcome) -> None:
    assert idle_client_survives(waits, faults, NOW, IDLE).outcome is outcome


def test_idle_disconnection_names_value_budget_and_heartbeat() -> None:
    message = str(idle_client_survives([wait("idle", 800, 809)], (), NOW, IDLE))

    assert "after 9.0 s (required 90 s, heartbeat 20 s)" in message


@pytest.mark.parametrize(
    ("waits", "faults", "outcome"),
    [
        ([], (), Outcome.UNDECIDED),
        ([wait("silent", 930, None)], (), Outcome.UNDECIDED),
        ([wait("silent", 920, None)], (), Outcome.BROKEN),
        ([wait("silent", 800, 876)], (), Outcome.BROKEN),
        ([wait("silent", 800, 860)], (), Outcome.HELD),
        ([wait("silent", 800, 860)], ((855, 870),), Outcome.HELD),
        ([wait("silent", 800, 810)], ((805, 870),), Outcome.UNDECIDED),
        ([wait("silent", 800, 810, heartbeat=0)], ((805, 870),), Outcome.UNDECIDED),
        ([wait("silent", 800, 870, heartbeat=30)], ((805, 870),), Outcome.UNDECIDED),
        ([wait("silent", 800, 870, heartbeat=30)], (), Outcome.HELD),
        ([wait("silent", 800, 890, heartbeat=30)], ((805, 870),), Outcome.BROKEN),
        ([wait("silent", 800, 890, heartbeat=20)], ((805, 870),), Outcome.UNDECIDED),
        ([wait("silent", 800, 890, heartbeat=30), wait("silent", 900, 960)], ((805, 870),), Outcome.BROKEN),
    ],
)
def test_a_silent_client_must_be_noticed_in_time(waits: Any, faults: Any, outcome: Outcome) -> None:
    assert silent_client_is_noticed(waits, faults, NOW, SILENT).outcome is outcome


def test_a_connection_is_opened_with_the_heartbeat_that_is_offered() -> None:
    broker = HandshakeBroker(heartbeat=17)
    wire, heartbeat = patience.open_connection(broker.asked(), "waiting")
    wire.close()

    assert heartbeat == 17
    assert broker.heard.startswith(b"AMQP\x00\x00\x09\x01") and b"\0u\0p" in broker.heard and b"waiting" in broker.heard


@pytest.mark.parametrize(("before", "named"), [(patience.TUNE, "10.30"), (patience.OPEN_OK, "10.41")])
def test_refusal_names_the_handshake_step_that_was_reached(before: int, named: str) -> None:
    with pytest.raises(patience.HandshakeFailed, match=rf"expected method {named}, got 10\.50.*ACCESS_REFUSED"):
        patience.open_connection(HandshakeBroker(closes_before=before).asked(), "refused")


def test_heartbeats_are_sent_until_the_close_is_reported() -> None:
    client_socket, peer_socket = socket.socketpair()
    received = b""

    def receive() -> None:
        nonlocal received
        received = peer_socket.recv(64)
        peer_socket.close()

    threading.Thread(target=receive, daemon=True).start()

    assert patience.read_until_closed(client_socket, every=0.05)
    assert received.startswith(patience.HEARTBEAT)


def test_opening_and_disconnection_are_both_recorded(tmp_path: Path) -> None:
    place = tmp_path / "told"
    event_log = patience.Log(place)

    event_log.write(kind="idle", cut=None)
    event_log.write(kind="idle", cut=1.5)

    assert place.read_text().splitlines() == ['{"kind": "idle", "cut": null}', '{"kind": "idle", "cut": 1.5}']


def test_tls_connection_accepts_any_certificate(tmp_path: Path) -> None:
    (tmp_path / "made.pem").write_bytes(generate_pem())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "made.pem")
    broker = HandshakeBroker(tls=context)

    wire, heartbeat = patience.open_connection(broker.asked(tls=True), "waiting")
    wire.close()

    assert heartbeat == 20
