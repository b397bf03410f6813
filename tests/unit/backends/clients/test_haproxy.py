"""Server states are read from HAProxy's statistics CSV, and invalid pages are errors."""

from __future__ import annotations

import base64
import csv
import io
import random
import socket
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from pytest_rmqha.backends.clients.haproxy import StatisticsPage, parse
from pytest_rmqha.errors import ToolFailed

CSV = """# pxname,svname,qcur,status,check_status,
stats,FRONTEND,,OPEN,,
amqp,FRONTEND,,OPEN,,
amqp_brokers,rmq1,0,UP,L4OK,
amqp_brokers,rmq2,0,UP 1/2,L4OK,
amqp_brokers,rmq3,0,DOWN,"L4CON, refused",
amqp_brokers,BACKEND,0,UP,,
mgmt_brokers,rmq1,0,MAINT,,
mgmt_brokers,rmq2,0,no check,,
mgmt_brokers,rmq3,0,DOWN 1/3,,
mgmt_brokers,BACKEND,0,UP,,
"""


def test_servers_are_named_by_backend_and_states_keep_their_first_word() -> None:
    assert parse(CSV) == {
        "amqp_brokers/rmq1": "UP",
        "amqp_brokers/rmq2": "UP",
        "amqp_brokers/rmq3": "DOWN",
        "mgmt_brokers/rmq1": "MAINT",
        "mgmt_brokers/rmq2": "no",
        "mgmt_brokers/rmq3": "DOWN",
    }


def test_server_without_an_address_differs_from_a_disabled_one() -> None:
    text = HEADER + "a,s1,0,MAINT (resolution),,\na,s2,0,MAINT (via b/s),,\na,s3,0,DRAIN (agent),,\n"
    assert parse(text) == {"a/s1": "MAINT (resolution)", "a/s2": "MAINT", "a/s3": "DRAIN"}


def test_the_order_of_columns_and_rows_changes_nothing() -> None:
    """haproxy has added columns with every version."""
    generator, rows = random.Random(1), list(csv.reader(io.StringIO(CSV.removeprefix("# "))))
    for _ in range(50):
        columns, body = generator.sample(range(len(rows[0])), len(rows[0])), generator.sample(rows[1:], len(rows) - 1)
        text = io.StringIO()
        csv.writer(text, lineterminator=generator.choice(("\n", "\r\n"))).writerows(
            [row[column] for column in columns] + ["new"] for row in [rows[0], *body]
        )
        assert parse("# " + text.getvalue()) == parse(CSV)


HEADER = CSV.splitlines()[0] + "\n"


@pytest.mark.parametrize("text", ["# pxname,svname,qcur,status,check_status,\n", HEADER, HEADER + CSV.splitlines()[1]])
def test_a_page_without_servers_has_no_states(text: str) -> None:
    assert parse(text) == {}


def test_listener_row_is_not_read_as_a_server() -> None:
    """``option socket-stats`` gives each its own line; column ``type`` tells them apart."""
    text = HEADER.replace("\n", "type,\n") + "amqp,sock-1,,OPEN,,3,\namqp_brokers,rmq1,0,UP,L4OK,2,\n"
    assert parse(text) == {"amqp_brokers/rmq1": "UP"}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "nothing"),
        ("\n\n", "nothing"),
        ("<!DOCTYPE html>\n<html><body>Statistics Report</body></html>", "<!DOCTYPE html>"),
        ('{"error":"not found"}', "not found"),
        ("pxname,svname,qcur\namqp_brokers,rmq1,0\n", "pxname,svname,qcur"),
        ("x" * 500, "truncated, 500 characters"),
    ],
)
def test_invalid_csv_is_a_tool_failure_that_names_the_page(text: str, expected: str) -> None:
    with pytest.raises(ToolFailed, match=f"expected HAProxy statistics as CSV, got .*{expected}"):
        parse(text)


@pytest.mark.parametrize("last", ["amqp_brokers,rmq2", "amqp_brokers,rmq2,0,,"])
def test_truncated_page_is_a_tool_failure(last: str) -> None:
    with pytest.raises(ToolFailed, match="are truncated at amqp_brokers/rmq2"):
        parse(HEADER + "amqp_brokers,rmq1,0,UP,L4OK,\n" + last)


def test_oversized_field_is_a_tool_failure() -> None:
    with pytest.raises(ToolFailed, match="field larger than field limit"):
        parse(HEADER + "x" * 200_000)


@pytest.fixture
def page() -> Iterator[StatisticsPage]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            right = self.headers["Authorization"] == "Basic " + base64.b64encode(b"u:p").decode()
            self.send_response(200 if right and self.path == "/haproxy-stats;csv" else 401)
            self.end_headers()
            self.wfile.write(CSV.encode())

        def log_message(self, format: str, *args: object) -> None:  # noqa: A002 — the name is the base class's
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True)
        thread.start()
        yield StatisticsPage("127.0.0.1", "u", "p", port=server.server_port)
        server.shutdown()
        thread.join(2)


def test_page_is_requested_with_its_password(page: StatisticsPage) -> None:
    assert page.states()["amqp_brokers/rmq3"] == "DOWN"


def test_refused_request_is_a_tool_failure(page: StatisticsPage) -> None:
    with pytest.raises(ToolFailed, match=r"page of 127\.0\.0\.1: HTTP 401"):
        StatisticsPage("127.0.0.1", "u", "wrong", port=page.port).states()


def test_frozen_or_dead_haproxy_is_a_tool_failure() -> None:
    with socket.create_server(("127.0.0.1", 0)) as mute:
        port = mute.getsockname()[1]
        with pytest.raises(ToolFailed, match="timed out"):
            StatisticsPage("127.0.0.1", "u", "p", port=port, timeout=0.03).states()
    with socket.socket() as dead:  # its port is taken, and nobody listens there
        dead.bind(("127.0.0.1", 0))
        with pytest.raises(ToolFailed, match="Connection refused"):
            StatisticsPage("127.0.0.1", "u", "p", port=dead.getsockname()[1]).states()
