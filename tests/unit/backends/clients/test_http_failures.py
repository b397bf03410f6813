"""The words for a failed request."""

from __future__ import annotations

import pytest
import requests

from pytest_rmqha.backends.clients.http import describe_failure


@pytest.mark.parametrize(
    ("error", "cause", "text"),
    [
        (requests.ReadTimeout(), None, "no response in time"),
        (requests.ConnectTimeout(), None, "no connection in time"),
        (requests.ConnectionError(), ConnectionRefusedError(), "connection refused"),
        (requests.ConnectionError(), ConnectionResetError(), "the connection failed"),
    ],
)
def test_failure_is_described_without_its_class(error, cause, text):
    error.__cause__ = cause

    assert describe_failure(error) == text
