"""A polled page keeps its connection, and never answers from an earlier request or a replaced process."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from pytest_rmqha.backends.clients.polled_page import PolledPage


class NumberingHandler(BaseHTTPRequestHandler):
    """Answers with the number of the request, and behaves as ``server.script`` says for that number."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.server.clients.append(self.client_address)
        number = len(self.server.clients)
        behaviour = self.server.script.get(number)
        if behaviour == "freeze":
            self.rfile.read()
            return
        self.send_response(200)
        self.send_header("Content-Length", "1")
        if behaviour == "announce close":
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(str(number).encode())
        self.close_connection = behaviour is not None


@pytest.fixture
def server():
    with ThreadingHTTPServer(("127.0.0.1", 0), NumberingHandler) as running:
        running.clients = []
        running.script = {}
        threading.Thread(target=running.serve_forever, args=(0.01,), daemon=True).start()
        yield running
        running.shutdown()


@pytest.fixture
def page(server):
    return PolledPage(*server.server_address, "/", login=("stats", "secret"), timeout=1.5)


@pytest.mark.parametrize(
    ("script", "answers", "connections"),
    [({}, ["1", "2", "3"], 1), ({1: "close"}, ["1", "2", "3"], 2), ({2: "announce close"}, ["1", "3", "4"], 2)],
    ids=["kept", "closed-while-idle", "replaced-process"],
)
def test_connection_is_kept_until_the_server_closes_it(server, page, script, answers, connections):
    server.script = script

    assert [page.read().text for _ in answers] == answers
    assert len(set(server.clients)) == connections


@pytest.mark.slow
def test_frozen_server_times_out_without_a_second_attempt(server, page):
    server.script = {2: "freeze"}
    page.read()

    with pytest.raises(TimeoutError):
        page.read()

    assert page.read().text == "3"
