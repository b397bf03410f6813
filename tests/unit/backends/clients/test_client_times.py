"""The load client's times are on the run's clock when they leave the adapter."""

import json
import socket
import threading
import time

import pytest

from pytest_rmqha.backends.clients.load_client import Wire, convert_times
from pytest_rmqha.base.clock import now
from pytest_rmqha.client.meter import Meter


def list_numbers(value):
    if isinstance(value, dict):
        value = list(value.values())
    if isinstance(value, list | tuple):
        return [number for item in value for number in list_numbers(item)]
    return [value] if isinstance(value, int | float) else []


def test_no_time_of_a_dump_is_left_unconverted(monkeypatch):
    ticks = iter(range(10**8, 10**9))
    with monkeypatch.context() as patch:
        patch.setattr(time, "monotonic", lambda: next(ticks))
        meter = Meter()
        meter.begin("p", "publish")
        meter.record_attempt("p", 10**8, True, "", "")
        meter.record_progress("p", "publish", waits=[0.01])
        dump = meter.dump()
    at = 10**8
    dump |= {
        "redeliveries": [[at, at, 1, at]],
        "streams": [{"late_originals": [[at, 1]]}],
        "lags": [{"start": at, "end": at}],
        "session_ends": [at],
        "hangs": [{"opened": at, "start": at, "end": at, "nacks": 1, "unserved_until": at}],
        "lost_connections": [{"start": at, "end": at, "answered_at": at}],
    }

    assert all(dump[key] for key in dump.keys() - {"connects_unwritten", "longest_delay"})
    assert max(list_numbers(convert_times(dump, lambda at: at - 10**8))) < 10**5


@pytest.mark.parametrize("shift", [5000, -5000])
def test_events_and_dumps_arrive_on_the_local_clock(shift):
    local_socket, peer_socket = socket.socketpair()
    events = []

    def serve():
        for request in map(json.loads, local_socket.makefile("rb")):
            at = now() + shift
            response = {"id": request["id"], "ok": True, "clocks": [at, time.time(), at]}
            response["dump"] = {**Meter().dump(), "window": [at - 32, at]}
            body = f"{json.dumps({'event': 'lost', 'at': at - 9})}\n{json.dumps(response)}\n".encode()
            local_socket.sendall(b"\1\0\0\0" + len(body).to_bytes(4, "big") + body)

    server = threading.Thread(target=serve, daemon=True)
    server.start()
    wire = Wire(peer_socket, events.append)
    wire.ask("hello")
    window = wire.ask("dump")["dump"]["window"]
    wire.close()
    server.join(5)
    local_socket.close()

    assert [*window, events[-1]["at"]] == pytest.approx([now() - 32, now(), now() - 9], abs=3)
