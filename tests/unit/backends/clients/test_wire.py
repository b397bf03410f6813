"""The stream to the load client over a socket pair: frames cut anywhere, answers by id, and a stream that ends."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest

from pytest_rmqha.backends.clients.load_client import Wire
from pytest_rmqha.backends.containers.docker.streams import AttachedSocket
from pytest_rmqha.errors import ToolFailed
from tests.support.waits import WAIT_TIMEOUT, wait_until

PendingAnswer = Future[Mapping[str, Any]]


def frame(text: str | bytes, stream: int = 1) -> bytes:
    body = text.encode() if isinstance(text, str) else text
    return bytes([stream, 0, 0, 0]) + len(body).to_bytes(4, "big") + body


def line(**message: Any) -> str:
    return json.dumps(message) + "\n"


class Peer:
    """The client's end of the socket pair. ``ask`` sends from a thread, and returns once the request arrives."""

    def __init__(self) -> None:
        local_socket, peer_socket = socket.socketpair()
        local_socket.settimeout(WAIT_TIMEOUT)
        self.socket = local_socket
        self.events: list[Mapping[str, Any]] = []
        self.wire = Wire(peer_socket, self.events.append)
        self.pool = ThreadPoolExecutor(max_workers=4)
        self._requests = local_socket.makefile("rb")

    def request(self) -> dict[str, Any]:
        return dict(json.loads(self._requests.readline()))

    def ask(self, verb: str, **arguments: Any) -> tuple[dict[str, Any], PendingAnswer]:
        pending = self.pool.submit(self.wire.ask, verb, within=WAIT_TIMEOUT, **arguments)
        return self.request(), pending

    def say(self, *parts: bytes) -> None:
        for part in parts:
            self.socket.sendall(part)

    def hang_up(self) -> None:
        self._requests.close()
        self.socket.close()


@pytest.fixture
def peer() -> Iterator[Peer]:
    peer = Peer()
    yield peer
    peer.wire.close()
    peer.hang_up()
    peer.pool.shutdown()


# requests and answers


def test_request_is_sent_as_one_line_and_answered(peer: Peer) -> None:
    request, pending = peer.ask("publish", stream="p.q", rate=3)
    number = request["id"]
    assert request == {"id": number, "do": "publish", "stream": "p.q", "rate": 3}

    peer.say(frame(line(id=number, ok=True, sent=7)))
    assert pending.result(WAIT_TIMEOUT) == {"id": number, "ok": True, "sent": 7}


def test_answers_are_matched_to_requests_in_any_order(peer: Peer) -> None:
    first, first_answer = peer.ask("a")
    second, second_answer = peer.ask("b")

    peer.say(frame(line(id=second["id"], ok=True, n=2)), frame(line(id=first["id"], ok=True, n=1)))
    assert (first_answer.result(WAIT_TIMEOUT)["n"], second_answer.result(WAIT_TIMEOUT)["n"]) == (1, 2)


def test_refused_request_is_a_tool_failure(peer: Peer) -> None:
    request, pending = peer.ask("publish")

    peer.say(frame(line(id=request["id"], ok=False, error="no such queue")))
    with pytest.raises(ToolFailed, match="refused 'publish': no such queue"):
        pending.result(WAIT_TIMEOUT)


def test_request_timeout_is_reported(peer: Peer) -> None:
    with pytest.raises(ToolFailed, match="did not answer 'progress' within 0 s"):
        peer.wire.ask("progress", within=0.02)


def test_late_answer_is_ignored(peer: Peer) -> None:
    with pytest.raises(ToolFailed):
        peer.wire.ask("progress", within=0.01)
    late = peer.request()["id"]

    request, pending = peer.ask("progress")
    peer.say(frame(line(id=late, ok=True, n=1)), frame(line(id=request["id"], ok=True, n=2)))
    assert pending.result(WAIT_TIMEOUT)["n"] == 2


def test_answer_to_an_abandoned_request_is_not_given_to_a_later_one(peer: Peer) -> None:
    """The same verb is sent repeatedly, and each answer arrives after its timeout."""
    late = []
    for _ in range(5):
        with pytest.raises(ToolFailed, match="did not answer"):
            peer.wire.ask("progress", within=0.01)
        late.append(peer.request()["id"])
    assert len(set(late)) == 5

    request, pending = peer.ask("progress")
    peer.say(
        *(frame(line(id=number, ok=True, n=number)) for number in late), frame(line(event="all late ones are here"))
    )
    wait_until(lambda: peer.events, "the reader")
    assert not pending.done()
    peer.say(frame(line(id=request["id"], ok=True, n="its own")))
    assert pending.result(WAIT_TIMEOUT)["n"] == "its own"


def test_second_wire_ignores_answers_meant_for_the_first(peer: Peer) -> None:
    with pytest.raises(ToolFailed):
        peer.wire.ask("progress", within=0.01)
    late = peer.request()["id"]

    second = Peer()
    request, pending = second.ask("progress")
    second.say(frame(line(id=late, ok=True, n="late")), frame(line(id=request["id"], ok=True, n="its own")))
    assert pending.result(WAIT_TIMEOUT)["n"] == "its own"
    second.wire.close()
    second.hang_up()
    second.pool.shutdown()


def test_answer_to_a_short_stop_is_awaited_beyond_the_clients_own_limit(peer):
    pending = peer.pool.submit(peer.wire.ask, "stop", within=0, stream="p")
    request = peer.request()
    with pytest.raises(TimeoutError):
        pending.result(0.2)

    peer.say(frame(line(id=request["id"], ok=True)))

    assert pending.result(WAIT_TIMEOUT)["ok"]


@pytest.mark.parametrize(
    ("verb", "within", "expected"), [("stop", 35, 23), ("stop", 15, 3), ("stop", 2, 1), ("republish", 30, 28)]
)
def test_waiting_verb_gets_a_limit_below_the_request_timeout(
    peer: Peer, verb: str, within: float, expected: float
) -> None:
    pending = peer.pool.submit(peer.wire.ask, verb, within=within, stream="p")
    request = peer.request()
    assert (request["within"], request["stream"]) == (expected, "p")

    peer.say(frame(line(id=request["id"], ok=True)))
    pending.result(WAIT_TIMEOUT)


def test_verb_that_does_not_wait_gets_no_limit(peer: Peer) -> None:
    request, pending = peer.ask("progress")
    assert "within" not in request

    peer.say(frame(line(id=request["id"], ok=True)))
    pending.result(WAIT_TIMEOUT)


# frames


def test_a_frame_may_arrive_byte_by_byte(peer: Peer) -> None:
    request, pending = peer.ask("a")

    peer.say(*(bytes([byte]) for byte in frame(line(id=request["id"], ok=True, text="é…"))))
    assert pending.result(WAIT_TIMEOUT)["text"] == "é…"


def test_a_line_may_span_frames_even_within_a_character(peer: Peer) -> None:
    request, pending = peer.ask("a")
    text = json.dumps({"id": request["id"], "ok": True, "text": "é"}, ensure_ascii=False).encode() + b"\n"

    middle = text.index(b"\xa9")
    peer.say(frame(text[:middle]), frame(text[middle:-1]), frame(b"\n"))
    assert pending.result(WAIT_TIMEOUT)["text"] == "é"


def test_a_frame_may_hold_several_lines_and_the_beginning_of_one(peer: Peer) -> None:
    request, pending = peer.ask("a")
    answer = line(id=request["id"], ok=True)

    peer.say(frame(line(event="x") + "\n  \n" + line(event="y") + answer[:4]) + frame(answer[4:]))
    pending.result(WAIT_TIMEOUT)
    assert [event["event"] for event in peer.events] == ["x", "y"]


def test_long_answer_is_read_completely(peer: Peer) -> None:
    request, pending = peer.ask("dump")

    peer.say(frame(line(id=request["id"], ok=True, dump="x" * 300_000)))
    assert len(pending.result(WAIT_TIMEOUT)["dump"]) == 300_000


def test_empty_frame_is_ignored(peer: Peer) -> None:
    request, pending = peer.ask("a")

    peer.say(frame(""), frame(line(id=request["id"], ok=True)))
    assert pending.result(WAIT_TIMEOUT)["ok"]


def test_stderr_of_the_client_is_kept_separately(peer: Peer) -> None:
    request, pending = peer.ask("a")
    answer = line(id=request["id"], ok=True)

    peer.say(frame(answer[:5]), frame(b"Traceback \xff\n", stream=2), frame(answer[5:]))
    pending.result(WAIT_TIMEOUT)
    assert peer.wire.stderr == ["Traceback �\n"]


def test_only_the_end_of_stderr_is_kept(peer: Peer) -> None:
    peer.say(*(frame(str(n), stream=2) for n in range(205)))

    wait_until(lambda: peer.wire.stderr and peer.wire.stderr[-1] == "204", "the reader")
    assert (len(peer.wire.stderr), peer.wire.stderr[0]) == (200, "5")


def test_events_arrive_without_a_request(peer: Peer) -> None:
    peer.say(frame(line(event="connected", role="c.q", at=1.5)))

    wait_until(lambda: peer.events, "the reader")
    assert peer.events == [{"event": "connected", "role": "c.q", "at": 1.5}]


# a stream that ends


def test_end_of_the_stream_fails_all_pending_requests(peer: Peer) -> None:
    _, first_answer = peer.ask("a")
    _, second_answer = peer.ask("b")

    peer.hang_up()
    for pending in (first_answer, second_answer):
        with pytest.raises(ToolFailed, match="the load client is gone: its stream ended"):
            pending.result(WAIT_TIMEOUT)


@pytest.mark.parametrize("rest", [b"\x01\x00\x00", frame(line(id=0, ok=True))[:-3]])
def test_end_of_the_stream_is_detected_within_a_frame(peer: Peer, rest: bytes) -> None:
    _, pending = peer.ask("a")

    peer.say(rest)
    peer.hang_up()
    with pytest.raises(ToolFailed, match="its stream ended"):
        pending.result(WAIT_TIMEOUT)


def test_no_request_is_sent_to_a_client_that_has_exited(peer: Peer) -> None:
    peer.hang_up()
    wait_until(lambda: peer.wire.closed, "the reader")

    with pytest.raises(ToolFailed, match=r"gone \(its stream ended\); the request was 'progress'"):
        peer.wire.ask("progress")


def test_closing_the_wire_fails_pending_requests(peer: Peer) -> None:
    _, pending = peer.ask("a")

    peer.wire.close()
    with pytest.raises(ToolFailed, match="gone"):
        pending.result(WAIT_TIMEOUT)


def test_invalid_json_ends_the_stream_with_an_error(peer: Peer) -> None:
    _, pending = peer.ask("a")

    peer.say(frame("Segmentation fault\n"))
    with pytest.raises(ToolFailed, match="it sent something that is not a JSON line"):
        pending.result(WAIT_TIMEOUT)
    assert peer.wire.closed is not None


def test_a_docker_socket_is_unwrapped() -> None:
    """docker-py hands out a SocketIO whose ``_sock`` is the socket."""
    local_socket, peer_socket = socket.socketpair()
    with local_socket:
        raw = socket.SocketIO(peer_socket, "rw")
        wire = Wire(AttachedSocket(raw), lambda _event: None)
        wire.close()
        wait_until(lambda: wire.closed, "the reader")
        assert raw.closed
    peer_socket.close()
