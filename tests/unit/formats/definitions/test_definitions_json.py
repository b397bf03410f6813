"""Definitions in various encodings are accepted or refused as each RabbitMQ series does."""

from __future__ import annotations

import json
import random

import pytest

from pytest_rmqha.formats.definitions.definitions import read_definitions
from pytest_rmqha.model.findings.finding import ERROR, WARNING
from pytest_rmqha.rules.engine.stack_check import check_importable
from tests.support.rewritten import VARIANT_COUNT, file

BODY = {"vhosts": [{"name": "/"}], "users": [{"name": "Müller", "tags": "a,] // b"}], "rabbit_version": "3.10.8"}
TEXT = json.dumps(BODY, indent=2, ensure_ascii=False)
SECTIONS = {"vhosts": BODY["vhosts"], "users": BODY["users"]}


@pytest.mark.parametrize(
    ("content", "line", "until_3_10", "since_3_11", "expected"),
    [
        (TEXT.encode(), 0, None, None, ""),
        (TEXT.replace("\n", "\r\n").encode(), 0, None, None, ""),
        (TEXT.encode("utf-16"), 1, ERROR, ERROR, "encoded in UTF-16, but RabbitMQ reads only UTF-8"),
        (TEXT.encode("utf-16-le"), 1, ERROR, ERROR, "encoded in UTF-16-LE"),
        (TEXT.encode("latin-1"), 9, WARNING, ERROR, "invalid UTF-8: invalid start byte at byte"),
        (TEXT.replace('8"\n}', '8",}').encode(), 13, WARNING, ERROR, "invalid JSON"),
        (("/* by\nhand */" + TEXT).encode(), 1, WARNING, ERROR, "invalid JSON"),
        (TEXT.replace("a,]", r"^amq\.").encode(), 10, WARNING, ERROR, r"invalid JSON: Invalid \escape"),
        (TEXT.replace("a,]", "a\t").encode(), 10, WARNING, ERROR, "invalid JSON: Invalid control character"),
        (TEXT.replace("3.10", "3./**/10").replace('"/"', "nu/**/ll").encode(), 4, ERROR, ERROR, "invalid JSON"),
        (TEXT[:-1].encode(), 14, ERROR, ERROR, "invalid JSON"),
    ],
)  # fmt: skip
def test_definitions_are_parsed_as_each_series_parses_them(
    content: bytes, line: int, until_3_10: str | None, since_3_11: str | None, expected: str
) -> None:
    definitions = file("definitions.json", content)
    for versions, severity in ((("3.8", "3.10"), until_3_10), (("3.11", "3.13", "4.0", "4.3", ""), since_3_11)):
        for version in versions:
            findings = check_importable(definitions, version)
            assert [finding.severity for finding in findings] == ([severity] if severity else []), version
            assert all(finding.line == line and expected in finding.text for finding in findings), findings


@pytest.mark.parametrize(
    ("line", "severity"),
    [("3.10", [WARNING]), ("3.11", [ERROR]), ("4.1", [ERROR]), ("4.2", [WARNING]), ("4.3", []), ("", [])],
)
def test_a_byte_order_mark_is_refused_from_3_11_to_4_2_4(line: str, severity: list[str]) -> None:
    findings = check_importable(file("definitions.json", TEXT.encode("utf-8-sig")), line)

    assert [finding.severity for finding in findings] == severity
    assert all(
        finding.line == 1 and "(BOM), which RabbitMQ 3.11 to 4.2.4 reject" in finding.text for finding in findings
    )


def test_unknown_escape_sequence_keeps_its_backslash() -> None:
    text = r'{"policies": [{"pattern": "^a\.b\\.\"\u00e9\u12"}]}'
    assert read_definitions(file("definitions.json", text)) == {"policies": [{"pattern": r"^a\.b\." + '"é' + r"\u12"}]}


def test_formatting_that_jsx_tolerates_does_not_change_the_definitions() -> None:
    generator = random.Random(1)
    for _ in range(VARIANT_COUNT):
        sections = dict(generator.sample(sorted(BODY.items()), len(BODY)))
        text = json.dumps(sections, indent=generator.choice((None, 1, "\t")), ensure_ascii=generator.random() < 0.5)
        text = generator.choice(("", "// old: {\n", "/* , ] */")) + text.replace("\n", generator.choice(("\n", "\r\n")))
        text = text[:-1] + generator.choice(("", ",", " ,\n")) + "}"
        content = text.encode(generator.choice(("utf-8", "utf-8-sig", "utf-16")))
        assert read_definitions(file("definitions.json", content)) == SECTIONS


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("3.10", ["queues: q lacks durable, auto_delete", "exchanges: x lacks durable, auto_delete"]),
        ("3.11", ["exchanges: x lacks durable, auto_delete"]),
        ("4.2", []),
        ("4.3", []),
    ],
)
def test_newer_series_apply_the_default_queue_type(line: str, expected: list[str]) -> None:
    body = {"queues": [{"name": "q", "vhost": "/"}], "exchanges": [{"name": "x", "vhost": "/", "type": "topic"}]}

    assert [finding.text for finding in check_importable(file("definitions.json", json.dumps(body)), line)] == expected


def test_json_that_is_not_an_object_has_no_sections() -> None:
    assert read_definitions(file("definitions.json", "[1]")) == {}
    assert read_definitions(file("definitions.json", "{")) == {}
