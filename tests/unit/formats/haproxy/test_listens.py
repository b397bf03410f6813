"""Every port that haproxy.cfg opens is found, so that it can be probed."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.binds import listens


def read_ports(text: str, name: str = "haproxy.cfg") -> tuple[set[int], tuple[str, ...]]:
    listeners = listens(
        [
            ConfigFile(
                name, Path("/mine/lb1") / name, "/etc/haproxy/haproxy.cfg", text.encode(), 0o644, folder=Path("/mine")
            )
        ]
    )
    return set(listeners.ports), listeners.unparsed


@pytest.mark.parametrize(
    ("line", "ports"),
    [
        ("    bind *:5672", {5672}),
        ("    bind :5672,:8404", {5672, 8404}),
        ("    bind 198.18.40.46:15672 ssl crt /etc/haproxy/a.pem", {15672}),
        ("    bind [::]:8404 v4v6", {8404}),
        ("    bind 0.0.0.0:9000-9002", {9000, 9001, 9002}),
        ("listen old 0.0.0.0:8404", {8404}),
        ("listen stats", set()),
        ('    bind "${VIP}:15672"', {15672}),
        ('    bind "*:15672" ssl', {15672}),
        ('    bind "fd@${FD}"', set()),
        ("    # bind :8404", set()),
        ("    bind :5672 # not :8404", {5672}),
        ("    bind /run/haproxy.sock", set()),
        ("    bind unix@/run/amqp:5672", set()),
        ("    bind abns@amqp:5672", set()),
        ("    bind abnsz@amqp", set()),
        ("    bind rhttp@be/srv", set()),
        ("    bind quic4@:443 ssl", set()),
        ("    bind quic4@:443,ipv4@:443 ssl", {443}),
        ("    bind mptcp6@[::]:8404", {8404}),
        ("listen new from base", set()),
        ("    server rmq1 198.18.40.40:5672 check", set()),
    ],
)
def test_every_port_of_a_bind_line_is_found(line: str, ports: set[int]) -> None:
    assert read_ports(f"frontend f\n{line}\n") == (ports, ())
    assert read_ports(line, "keepalived.conf") == (set(), ())


def test_a_line_whose_port_is_a_variable_is_named() -> None:
    assert read_ports('frontend f\n    bind ":${PORT}"\n') == (set(), ('lb1/haproxy.cfg:2: bind ":${PORT}"',))


def test_wide_port_range_is_read_whole_and_probed_at_a_hundred_ports() -> None:
    listeners = listens([ConfigFile("haproxy.cfg", Path("haproxy.cfg"), "", b"frontend f\n bind :5000-6000\n", 0o644)])

    assert (len(listeners.ports), listeners.lacks(5672), listeners.lacks(6001)) == (100, False, True)


def test_disabled_proxy_has_no_listeners() -> None:
    assert read_ports("listen a\n  disabled\n  bind :5672\nlisten b\n  bind :1\n")[0] == {1}
