"""Which lines of haproxy.cfg apply to AMQP."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.inheritance import select_effective_lines
from pytest_rmqha.formats.haproxy.parser import find_amqp_sections, read_sections

GLOBAL = "global\n  maxconn 9"
DEFAULTS = "defaults\n  mode tcp"
LISTEN = "listen amqp\n  bind :5672"
OLD_LISTEN = "listen amqp 0.0.0.0:5671"
FRONTEND = "frontend in\n  bind :5672\n  default_backend brokers"
BACKEND = "backend brokers\n  server rmq1 192.0.2.1 check"
SERVERS = "backend other\nserver rmq1 192.0.2.1:5672 check"
PAGE = "backend page\n  server rmq1 192.0.2.1:15672 check"


def select_amqp_lines(*sections: str) -> list[tuple[int, str]]:
    file = ConfigFile("haproxy.cfg", Path("haproxy.cfg"), "", ("\n".join(sections) + "\n").encode(), 0o644)
    parsed = read_sections(file)
    return [
        (number, file.lines[number - 1]) for number, _ in select_effective_lines(find_amqp_sections(parsed), parsed)
    ]


@pytest.mark.parametrize(
    ("sections", "kept"),
    [
        ((GLOBAL, LISTEN, PAGE), (LISTEN,)),
        ((OLD_LISTEN, PAGE), (OLD_LISTEN,)),
        ((DEFAULTS, FRONTEND, BACKEND, PAGE), (DEFAULTS, FRONTEND, BACKEND)),
        ((PAGE, SERVERS), (SERVERS,)),
        ((BACKEND, SERVERS), (SERVERS,)),
        (("  mode http", "server rmq1 192.0.2.1:5672"), ("  mode http", "server rmq1 192.0.2.1:5672")),
        ((DEFAULTS, PAGE), (DEFAULTS, PAGE)),
        ((), ()),
    ],
)
def test_sections_with_the_port_are_kept_with_their_dependencies(
    sections: tuple[str, ...], kept: tuple[str, ...]
) -> None:
    assert [text for _, text in select_amqp_lines(*sections)] == "\n".join(kept).splitlines()


def test_a_line_keeps_its_number() -> None:
    assert select_amqp_lines(PAGE, LISTEN) == [(3, "listen amqp"), (4, "  bind :5672")]
