"""Durations and sizes as people write them."""

from pathlib import Path

import pytest

from pytest_rmqha.formats.quantities import advise_on_comma, parse_bytes, parse_seconds
from pytest_rmqha.settings import parsers


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("90", 90), ("90 S", 90), ("1.5m", 90), ("1 min 30 sec", 90), ("1h1m", 3660), ("100ms", 0.1), ("1 000", 1000)],
)
def test_a_duration_is_read(text, seconds):
    assert parse_seconds(text) == seconds


@pytest.mark.parametrize(
    "text", ["", "m", "-5s", "1m30", "1 30", "30s1m", "1m1m", "1,5m", "1:30", "1e3", "2d", "1.2.3"]
)
def test_an_unclear_duration_is_not_guessed(text):
    assert parse_seconds(text) is None


@pytest.mark.parametrize(
    ("text", "size"),
    [("4KB", 4000), ("4 KiB", 4096), ("4k", 4096), ("0.25MiB", 262144), ("512 bytes", 512), ("0.1KiB", None)],
)
def test_a_size_has_the_units_of_rabbitmq(text, size):
    assert parse_bytes(text) == size


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("2,5m", "write 2.5m"),
        ("10,0", "write 10"),
        ("0,250", "write 0.25"),
        ("1,500 ms", "write 1500 ms if the comma separates thousands, or else 1.5 ms"),
        ("1,000,000", ""),
    ],
)
def test_advice_keeps_the_value_and_the_unit(text, advice):
    assert advise_on_comma(text) == advice


def test_an_option_in_minutes_takes_a_unit():
    assert [parsers.minutes(text, Path()) for text in ("90", "2h", "30s")] == [90, 120, 0.5]
