"""Finds characters, left by editors or web pages, that a program misreads."""

from __future__ import annotations

import codecs
import re
import unicodedata
from collections.abc import Iterator, Mapping, Sequence

from pytest_rmqha.config.rabbitmq.broker_settings import find_quoted_values
from pytest_rmqha.config.source.comments import is_cuttlefish
from pytest_rmqha.config.source.config_file import ConfigFile, find_file
from pytest_rmqha.config.source.findings import Finding, make_finding
from pytest_rmqha.expectations.line import parse_version

INSPECTION = "file inspection"
SOURCE = "conf_parse.peg"
ENCODINGS: Mapping[bytes, str] = {
    codecs.BOM_UTF8: "begins with a byte order mark (BOM)",
    codecs.BOM_UTF16_LE: "is encoded in UTF-16",
    codecs.BOM_UTF16_BE: "is encoded in UTF-16",
}
_QUOTES = "\u2018\u2019\u201a\u201c\u201d\u201e\u2033"
_PASTED = re.compile(
    rf"[\u00a0\u200b\u3000]|(?<!\S)[{_QUOTES}](?=\S)|(?<=\S)[{_QUOTES}](?!\S)|(?<!\S)[\u2013\u2014\u2212](?=\w)"
)
"""Unicode spaces, and typographic quotes and dashes at the start or end of a word."""

_TEMPLATE = re.compile(r"\{\{[^{}]*\}\}|\{%.*?%\}|<%.*?%>")
"""Jinja, Go template and ERB placeholders."""
STRIPS_QUOTES_SINCE = (3, 13)
"""Single quotes are stripped since 3.13.7, which ships cuttlefish 3.4.0 (release notes)."""


def check_characters(files: Sequence[ConfigFile]) -> Iterator[Finding]:
    """Report unrendered templates, byte order marks and typographic characters. JSON encoding is checked elsewhere."""
    for file in (file for file in files if file.name.endswith((".conf", ".cfg", ".config", ".json"))):
        if number := next((number for number, line in file.bare_lines if _TEMPLATE.search(line)), 0):
            text = "the file is an unrendered template, starting at this line; supply the rendered file"
            yield make_finding(file, number, text, INSPECTION)
    for file in (file for file in files if not file.name.endswith(".json")):
        if encoding := ENCODINGS.get(file.content[:2]) or ENCODINGS.get(file.content[:3]):
            text = f"{encoding}, so the program misreads the first word; save it as UTF-8 without BOM"
            yield make_finding(file, 1, text, INSPECTION)
        for number, line in file.bare_lines if file.name.endswith((".conf", ".cfg", ".sh")) else ():
            if found := _PASTED.search(line):
                name = unicodedata.name(found[0]).lower()
                text = f"{name} (U+{ord(found[0]):04X}) is read as part of a word; replace it with its ASCII equivalent"
                yield make_finding(file, number, text, INSPECTION)


def check_quotes(broker: Sequence[ConfigFile], series: str) -> Iterator[Finding]:
    """Report quotes and carriage returns that this release series treats as part of a value."""
    for file in (file for file in broker if is_cuttlefish(file.target)):
        for number, quote in find_quoted_values(file):
            if quote == '"':
                yield make_finding(file, number, "the double quotes become part of the value; remove them", SOURCE)
            elif () < parse_version(series) < STRIPS_QUOTES_SINCE:
                text = "before RabbitMQ 3.13.7, single quotes become part of the value and # ends it; remove them"
                yield make_finding(file, number, text, SOURCE)
    environment = find_file(broker, "rabbitmq-env.conf")
    ends = environment.content.split(b"\n") if environment else []
    number = next((n for n, text in enumerate(ends, 1) if text.strip() and text[-1:] == b"\r"), 0)
    if environment and number:
        text = "the line ends with a carriage return, which becomes part of the value; use Unix line endings"
        yield make_finding(environment, number, text, INSPECTION)
