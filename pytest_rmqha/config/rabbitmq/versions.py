"""Compares RabbitMQ release series, for checks that apply only to older brokers."""

from __future__ import annotations

from pytest_rmqha.model.expectations.series import parse_version


def is_older_than(series: str, version: tuple[int, int]) -> bool:
    """Return whether a series such as "3.10" precedes ``version``. An unknown series is treated as a recent one."""
    parsed = parse_version(series)
    return bool(parsed) and parsed < version
