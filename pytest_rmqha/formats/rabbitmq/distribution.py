"""Finds the port on which a broker listens for its peers."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.formats.config_file import ConfigFile, get_member
from pytest_rmqha.formats.rabbitmq.broker_environment import get_variable
from pytest_rmqha.formats.rabbitmq.broker_settings import read_arguments, read_settings

DEFAULT_PORT = 25672


def find_distribution_port(files: Sequence[ConfigFile]) -> int:
    """Return the port that the broker has in a run. It takes the first of a range, which is free on its own host."""
    first_of_range = read_settings(files).values.get("distribution.listener.port_range.min")
    # RabbitMQ overwrites "-kernel inet_dist_listen_min" with DIST_PORT, before it reads its files (rabbit_env.erl).
    is_overwritten = first_of_range in list(read_arguments(get_member(files)))
    if first_of_range and not is_overwritten and _is_port(first_of_range.value):
        return int(first_of_range.value)
    return read_port_variable(files)


def read_port_variable(files: Sequence[ConfigFile]) -> int:
    """Return the broker's ``DIST_PORT``, or the default if that is not a literal port."""
    value = get_variable("DIST_PORT", files, get_member(files).environment).value
    return int(value) if _is_port(value) else DEFAULT_PORT


def _is_port(value: str) -> bool:
    return value.isdecimal() and len(value) <= 5 and 0 < int(value) <= 65535
