"""A publisher keeps its I/O loop running until the broker has had time to answer its close."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_rmqha.client.amqp.publisher import CLOSE_TIMEOUT, Publisher


class Connection:
    """Records the calls to it and to its loop. With ``raises``, it acts as a closed connection."""

    def __init__(self, *, is_closing: bool = False, raises: bool = False) -> None:
        self.is_closing, self.raises = is_closing, raises
        self.ioloop, self.done = self, list[Any]()

    def close(self) -> None:
        if self.raises:
            raise RuntimeError("closed")
        self.done.append("close")

    def stop(self) -> None:
        self.done.append("stop")

    def call_later(self, seconds: float, call: Any) -> None:
        self.done.append((seconds, call.__name__))


@pytest.mark.parametrize(
    ("connection", "expected_calls"),
    [
        (Connection(), ["close"]),
        (Connection(is_closing=True), [(CLOSE_TIMEOUT, "stop")]),
        (Connection(raises=True), ["stop"]),
    ],
)
def test_publisher_waits_for_a_close_in_progress(connection: Connection, expected_calls: list[Any]) -> None:
    Publisher._close_inside(connection)
    assert connection.done == expected_calls
