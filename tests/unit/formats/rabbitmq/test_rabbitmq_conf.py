"""A rabbitmq.conf as cuttlefish reads it."""

from __future__ import annotations

import pytest

from pytest_rmqha.formats.rabbitmq.broker_settings import parse_settings
from pytest_rmqha.model.findings.finding import WARNING
from tests.support.rewritten import file, generate_variants
from tests.support.static_checks import check_members


@pytest.mark.parametrize(
    ("line", "read_as"),
    [
        ("heartbeat = 20 # was 0", {"heartbeat": "20"}),
        ("heartbeat=20#0", {"heartbeat": "20"}),
        ("default_pass = 'a # b' # c", {"default_pass": "a # b"}),
        ("default_pass = a'b", {"default_pass": "a'b"}),
        ('default_pass = "ab"', {"default_pass": '"ab"'}),
        ("log.file = false\t", {"log.file": "false"}),
        (r"users.a\.b.tags = x", {"users.a.b.tags": "x"}),
        ("cluster_name = größe", {"cluster_name": "größe"}),
        ("Heartbeat = 20", {"Heartbeat": "20"}),
        ("# heartbeat = 20", {}),
        ("include conf.d/*.conf", {}),
        ("a b = 5", {}),
    ],
)
def test_line_is_parsed(line: str, read_as: dict[str, str]) -> None:
    assert {key: value for _, key, value in parse_settings(file("rabbitmq.conf", line))} == read_as


def test_white_space_comments_order_and_line_ends_change_nothing() -> None:
    stated = {
        "heartbeat": "20",
        "cluster_name": "a b",
        "listeners.tcp.1": "192.0.2.1:5672",
        "load_definitions": "/d.json",
    }
    for text in generate_variants([("log.file = false", [f"{key} = {value}" for key, value in stated.items()])], "#"):
        values = {key: " ".join(value.split()) for _, key, value in parse_settings(file("rabbitmq.conf", text))}
        assert values == stated | {"log.file": "false"}


@pytest.mark.parametrize(
    ("encoding", "expected"),
    [("utf-8-sig", "begins with a byte order mark"), ("utf-16", "encoded in UTF-16"), ("utf-8", "")],
)
def test_a_file_that_its_program_cannot_read_is_named_in_one_sentence(encoding: str, expected: str) -> None:
    conf = file("rabbitmq.conf", "\nheartbeat = 0\n".encode(encoding))
    first, *others = check_members({"rmq1": [conf]}, {}, {}, "3.10")

    assert list(parse_settings(conf)) == [(2, "heartbeat", "0")]
    assert "not detected" in (others[0] if expected else first).text
    if expected:
        assert (first.line, first.severity, len(others)) == (1, WARNING, 1)
        assert expected in first.text
