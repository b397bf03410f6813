"""The copy resolves every broker's name, and says so where a hosts file seems to have left one out."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.inputs.server_folders import write_and_load

ALL_HOSTS = "198.18.7.21 mq1\n198.18.7.22 mq2\n198.18.7.23 mq3\n"
WITHOUT_MQ3 = "198.18.7.21 mq1\n198.18.7.22 mq2\n# 198.18.7.23 mq3\n"
BY_NAME = ("mq1", "mq2", "mq3")
BY_ADDRESS = ("198.18.7.21", "198.18.7.22", "198.18.7.23")


@pytest.mark.parametrize(
    ("host", "hosts_file", "servers", "is_assumed"),
    [
        ("mq1", WITHOUT_MQ3, BY_NAME, True),
        ("lb", WITHOUT_MQ3, BY_NAME, True),
        ("lb", WITHOUT_MQ3, BY_ADDRESS, False),
        ("mq1", ALL_HOSTS, BY_NAME, False),
        ("mq1", "127.0.0.1 localhost\n", BY_NAME, False),
    ],
)
def test_broker_that_a_hosts_file_leaves_out_is_an_assumption(
    tmp_path: Path, host: str, hosts_file: str, servers: tuple[str, ...], is_assumed: bool
) -> None:
    lines = "".join(f"  server s{number} {server}:5672\n" for number, server in enumerate(servers))
    files = {"lb/haproxy.cfg": f"listen amqp\n  bind :5672\n{lines}", "lb/hosts": ALL_HOSTS}
    for name in BY_NAME:
        files |= {f"{name}/rabbitmq.conf": "", f"{name}/hosts": ALL_HOSTS}
    files[f"{host}/hosts"] = hosts_file

    assumptions = [text for text in write_and_load(tmp_path, files).assumptions if "getent hosts" in text]

    expected = f"{host}: a name server resolves mq3, which /etc/hosts lacks. To test it, run 'getent hosts mq3'."
    assert assumptions == ([expected] if is_assumed else [])
