"""A custom distribution port is refused in advance, because the link proxies could not reach it."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.config.lint.consistency import require_distribution_port
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import UserInputError


def file(name: str, text: str) -> ConfigFile:
    return ConfigFile(name, Path("/mine") / name, f"/etc/rabbitmq/{name}", text.encode(), 0o644)


@pytest.mark.parametrize(
    ("name", "line"),
    [
        ("rabbitmq.conf", "distribution.listener.port_range.min = 9100"),
        ("advanced.config", "[{kernel, [{inet_dist_listen_min, 9100}, {inet_dist_listen_max, 25672}]}]."),
        ("rabbitmq-env.conf", "DIST_PORT=9100"),
        ("rabbitmq-env.conf", 'RABBITMQ_DIST_PORT="9100"'),
        ("rabbitmq-env.conf", 'SERVER_ADDITIONAL_ERL_ARGS="-kernel inet_dist_listen_min 9100"'),
    ],
)
def test_another_port_is_refused_with_its_line(name: str, line: str) -> None:
    with pytest.raises(
        UserInputError, match=rf"distribution port in /mine/{name}:2: got 9100; expected the default 25672"
    ):
        first = "%% first" if name.endswith(".config") else "# first"
        require_distribution_port([file(name, f"{first}\n{line}\n")], 25672)


@pytest.mark.parametrize(
    ("name", "line"),
    [
        ("rabbitmq.conf", "distribution.listener.port_range.min = 25672"),
        ("rabbitmq.conf", "# distribution.listener.port_range.min = 9100"),
        ("rabbitmq.conf", "listeners.tcp.default = 5672"),
        ("advanced.config", "%% inet_dist_listen_min, 9100"),
        ("advanced.config", "[{kernel, [{net_ticktime, 8}]}]."),
        ("haproxy.cfg", "DIST_PORT=9100"),
    ],
)
def test_default_port_and_unrelated_settings_are_accepted(name: str, line: str) -> None:
    require_distribution_port([file(name, line)], 25672)


def test_a_port_in_a_further_file_counts_once_that_file_is_sourced() -> None:
    site = file("site.env", "# DIST_PORT=9000\nDIST_PORT=9100\n")
    require_distribution_port([file("rabbitmq-env.conf", ""), site], 25672)

    with pytest.raises(UserInputError, match=r"/mine/site\.env:2: got 9100"):
        require_distribution_port([file("rabbitmq-env.conf", ". /etc/rabbitmq/site.env"), site], 25672)
