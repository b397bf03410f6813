"""The packaged series of HAProxy that stand in for a version."""

import pytest

from pytest_rmqha.model.haproxy_series import list_nearest


@pytest.mark.parametrize(
    ("version", "expected"),
    [("2.6", ["2.6"]), ("2.6.12", ["2.6"]), ("2.8.14", ["3.0", "2.6"]), ("1.5.18", ["2.2"]), ("3.10", ["3.4"])],
)
def test_nearest_series_is_the_same_or_else_the_next_newer_and_older(version, expected):
    assert list_nearest(version) == expected
