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
from pytest_rmqha.model import releases

INSPECTION = "file inspection"
CUTTLEFISH_GRAMMAR = "conf_parse.peg"
ENCODINGS: Mapping[bytes, str] = {
    codecs.BOM_UTF8: "begins with a byte order mark (BOM)",
    codecs.BOM_UTF16_LE: "is encoded in UTF-16",
    codecs.BOM_UTF16_BE: "is encoded in UTF-16",
}
_TYPOGRAPHIC_QUOTES = "\u2018\u2019\u201a\u201c\u201d\u201e\u2033"
_PASTED = re.compile(
    r"[\u00a0\u200b\u3000]"  # a no-break, zero-width or ideographic space
    rf"|(?<!\S)[{_TYPOGRAPHIC_QUOTES}](?=\S)"  # a quote at the start of a word
    rf"|(?<=\S)[{_TYPOGRAPHIC_QUOTES}](?!\S)"  # a quote at the end of a word
    r"|(?<!\S)[\u2013\u2014\u2212](?=\w)"  # a dash or minus sign in place of an option's hyphen
)
"""Matches Unicode spaces, and typographic quotes and dashes at the edge of a word, as in ``“killall –0 haproxy”``."""

_TEMPLATE = re.compile(r"\{\{[^{}]*\}\}|\{%.*?%\}|<%.*?%>")
"""Matches Jinja, Go template and ERB placeholders: ``{{ vip }}``, ``{% if tls %}``, ``<%= vip %>``."""


def check_characters(files: Sequence[ConfigFile]) -> Iterator[Finding]:
    """Report unrendered templates, byte order marks and typographic characters. JSON encoding is checked elsewhere."""
    for file in files:
        if file.name.endswith((".conf", ".cfg", ".config", ".json")):
            yield from _check_template(file)
    for file in files:
        if not file.name.endswith(".json"):
            yield from _check_byte_order_mark(file)
        if file.name.endswith((".conf", ".cfg", ".sh")):
            yield from _check_pasted_characters(file)


def _check_template(file: ConfigFile) -> Iterator[Finding]:
    for number, line in file.bare_lines:
        if _TEMPLATE.search(line):
            text = "the file is an unrendered template, starting at this line; supply the rendered file"
            yield make_finding(file, number, text, INSPECTION)
            return


def _check_byte_order_mark(file: ConfigFile) -> Iterator[Finding]:
    for mark, problem in ENCODINGS.items():
        if file.content.startswith(mark):
            text = f"{problem}, so the program misreads the first word; save it as UTF-8 without BOM"
            yield make_finding(file, 1, text, INSPECTION)


def _check_pasted_characters(file: ConfigFile) -> Iterator[Finding]:
    for number, line in file.bare_lines:
        if match := _PASTED.search(line):
            character = match[0]
            name = unicodedata.name(character).lower()
            text = f"{name} (U+{ord(character):04X}) is read as part of a word; replace it with its ASCII equivalent"
            yield make_finding(file, number, text, INSPECTION)


def check_quotes(broker: Sequence[ConfigFile], series: str) -> Iterator[Finding]:
    """Report quotes and carriage returns that this release series treats as part of a value."""
    for file in broker:
        if is_cuttlefish(file.target):
            yield from _check_quoted_values(file, series)
    if env_conf := find_file(broker, "rabbitmq-env.conf"):
        yield from _check_line_endings(env_conf)


def _check_quoted_values(file: ConfigFile, series: str) -> Iterator[Finding]:
    for number, quote in find_quoted_values(file):
        if quote == '"':
            yield make_finding(
                file, number, "the double quotes become part of the value; remove them", CUTTLEFISH_GRAMMAR
            )
        elif releases.QUOTE_STRIPPING.is_missing_from(series):
            text = "before RabbitMQ 3.13.7, single quotes become part of the value and # ends it; remove them"
            yield make_finding(file, number, text, CUTTLEFISH_GRAMMAR)


def _check_line_endings(file: ConfigFile) -> Iterator[Finding]:
    for number, line in enumerate(file.content.split(b"\n"), 1):
        if line.strip() and line.endswith(b"\r"):
            text = "the line ends with a carriage return, which becomes part of the value; use Unix line endings"
            yield make_finding(file, number, text, INSPECTION)
            return
