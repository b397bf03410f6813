"""What the answers of ``rabbitmqctl eval`` mean."""

from __future__ import annotations

import base64

import pytest

from pytest_rmqha.stack.node import find_awaited_peers, list_connections

CLIENTS = ((b"p.ha load", "rabbit@rmq1"), (b'say "hi"', "rabbit@rmq2"), (b"", "rabbit@rmq3"))


@pytest.mark.parametrize(
    ("output", "peers"),
    [
        ("['rabbit@rmq2','rabbit@rmq1']\n", ("rabbit@rmq2", "rabbit@rmq1")),
        ("[rabbit@rmq2]\n", ("rabbit@rmq2",)),
        ("['mq-a@host.example.org']\n", ("mq-a@host.example.org",)),
        ("[]\n", ()),
    ],
)
def test_awaited_peers_are_parsed_from_erlang_output(output: str, peers: tuple[str, ...]) -> None:
    assert find_awaited_peers(lambda _: output) == peers


@pytest.mark.parametrize("between", [",", ",\n ", " , "])
def test_clients_are_parsed_regardless_of_line_breaks(between: str) -> None:
    """Erlang wraps by width, so short names share a line."""
    output = between.join(f'"{base64.b64encode(name).decode()} {node}"' for name, node in CLIENTS)

    assert list_connections(lambda _: f"[{output}]\n") == {
        "p.ha load": "rabbit@rmq1",
        'say "hi"': "rabbit@rmq2",
        "": "rabbit@rmq3",
    }
