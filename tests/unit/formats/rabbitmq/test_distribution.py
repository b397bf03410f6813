"""The distribution port is read from the files, so that the link proxies can forward it."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.rabbitmq.distribution import find_distribution_port


def file(name: str, text: str) -> ConfigFile:
    return ConfigFile(name, Path("/mine") / name, f"/etc/rabbitmq/{name}", text.encode(), 0o644)


@pytest.mark.parametrize(
    ("name", "line"),
    [
        ("rabbitmq.conf", "distribution.listener.port_range.min = 9100"),
        ("advanced.config", "[{kernel, [{inet_dist_listen_min, 9100}, {inet_dist_listen_max, 25672}]}]."),
        ("rabbitmq-env.conf", "DIST_PORT=9100"),
        ("rabbitmq-env.conf", 'RABBITMQ_DIST_PORT="9100"'),
    ],
)
def test_own_port_is_found(name: str, line: str) -> None:
    assert find_distribution_port([file(name, line)]) == 9100


@pytest.mark.parametrize(
    ("name", "line"),
    [
        ("rabbitmq.conf", "distribution.listener.port_range.min = 25672"),
        ("rabbitmq.conf", "# distribution.listener.port_range.min = 9100"),
        ("rabbitmq.conf", "listeners.tcp.default = 5672"),
        ("advanced.config", "%% inet_dist_listen_min, 9100"),
        ("advanced.config", "[{kernel, [{net_ticktime, 8}]}]."),
        ("rabbitmq-env.conf", "DIST_PORT=$(cat /port)"),
        ("rabbitmq-env.conf", "DIST_PORT=70000"),
        ("rabbitmq-env.conf", 'SERVER_ADDITIONAL_ERL_ARGS="-kernel inet_dist_listen_min 9100"'),
        ("haproxy.cfg", "DIST_PORT=9100"),
    ],
)
def test_other_settings_leave_the_default_port(name: str, line: str) -> None:
    assert find_distribution_port([file(name, line)]) == 25672


def test_setting_overrides_the_variable() -> None:
    setting = file("rabbitmq.conf", "distribution.listener.port_range.min = 9100")

    assert find_distribution_port([setting, file("rabbitmq-env.conf", "DIST_PORT=9000")]) == 9100


def test_a_port_in_a_further_file_counts_once_that_file_is_sourced() -> None:
    site = file("site.env", "# DIST_PORT=9000\nDIST_PORT=9100\n")

    assert find_distribution_port([file("rabbitmq-env.conf", ""), site]) == 25672
    assert find_distribution_port([file("rabbitmq-env.conf", ". /etc/rabbitmq/site.env"), site]) == 9100
