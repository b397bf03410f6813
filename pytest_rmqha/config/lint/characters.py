"""What an editor or a web page left in a file, and its program takes for something else. Pure."""

from __future__ import annotations

import codecs
import re
import unicodedata
from collections.abc import Iterator, Mapping, Sequence

from pytest_rmqha.config.rabbitmq.rabbitmq_conf import quoted_in
from pytest_rmqha.config.source.comments import is_cuttlefish
from pytest_rmqha.config.source.config_file import ConfigFile, named
from pytest_rmqha.config.source.findings import Finding, about
from pytest_rmqha.expectations.line import numbered

LOOK = "a look at the file"
SOURCE = "conf_parse.peg"
ENCODINGS: Mapping[bytes, str] = {
    codecs.BOM_UTF8: "begins with a byte order mark (BOM)",
    codecs.BOM_UTF16_LE: "saved in UTF-16",
    codecs.BOM_UTF16_BE: "saved in UTF-16",
}
_QUOTES = "\u2018\u2019\u201a\u201c\u201d\u201e\u2033"
_PASTED = re.compile(
    rf"[\u00a0\u200b\u3000]|(?<!\S)[{_QUOTES}](?=\S)|(?<=\S)[{_QUOTES}](?!\S)|(?<!\S)[\u2013\u2014\u2212](?=\w)"
)
"""Blanks that are none, and quotation marks and dashes where a word begins or ends."""

_TEMPLATE = re.compile(r"\{\{[^{}]*\}\}|\{%.*?%\}|<%.*?%>")
"""What Jinja, Go templates and ERB replace."""
TAKES_QUOTES_OFF = (3, 13)
"""Since 3.13.7, which has cuttlefish 3.4.0 (its release notes)."""


def characters_said(files: Sequence[ConfigFile]) -> Iterator[Finding]:
    """Of definitions their own checks say more."""
    for file in (file for file in files if file.name.endswith((".conf", ".cfg", ".config", ".json"))):
        if number := next((number for number, line in file.bare_lines if _TEMPLATE.search(line)), 0):
            text = "a template that is not filled in, from this line on: give the file that is made of it"
            yield about(file, number, text, LOOK)
    for file in (file for file in files if not file.name.endswith(".json")):
        if encoding := ENCODINGS.get(file.content[:2]) or ENCODINGS.get(file.content[:3]):
            text = f"{encoding}: its program takes the mark for a part of the first word; save it as UTF-8 without BOM"
            yield about(file, 1, text, LOOK)
        for number, line in file.bare_lines if file.name.endswith((".conf", ".cfg", ".sh")) else ():
            if found := _PASTED.search(line):
                name = unicodedata.name(found[0]).lower()
                text = f"{name} (U+{ord(found[0]):04X}), as web pages have it, is a letter to a program: type it anew"
                yield about(file, number, text, LOOK)


def quotes_said(broker: Sequence[ConfigFile], line: str) -> Iterator[Finding]:
    """What shells and newer lines take off a value, and this RabbitMQ does not."""
    for file in (file for file in broker if is_cuttlefish(file.target)):
        for number, quote in quoted_in(file):
            if quote == '"':
                yield about(file, number, "the double quotes are a part of the value: leave them out", SOURCE)
            elif () < numbered(line) < TAKES_QUOTES_OFF:
                text = "the single quotes are a part of the value before RabbitMQ 3.13.7, and # ends it: leave them out"
                yield about(file, number, text, SOURCE)
    environment = named(broker, "rabbitmq-env.conf")
    ends = environment.content.split(b"\n") if environment else []
    if environment and (
        number := next((n for n, text in enumerate(ends, 1) if text.strip() and text[-1:] == b"\r"), 0)
    ):
        text = "a carriage return ends the line, and a shell takes it for a part of the value: save it with line ends of Unix"
        yield about(environment, number, text, LOOK)
