"""Rules for characters, left by editors, templates or web pages, that a program misreads."""

from __future__ import annotations

import codecs
import re
import unicodedata
from collections.abc import Iterator, Mapping

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.comments import is_cuttlefish
from pytest_rmqha.formats.config_file import ConfigFile, find_file
from pytest_rmqha.formats.placeholders import find_placeholder
from pytest_rmqha.formats.rabbitmq.broker_settings import find_quoted_values
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import (
    Example,
    changed_setting,
    haproxy_cfg,
    keepalived_conf,
    rabbitmq_conf,
    text_file,
)
from pytest_rmqha.rules.engine.rule import FIRST, Certainty, Match, Place, always, finder_rule
from pytest_rmqha.rules.rabbitmq.release_series import get_version

INSPECTION = "file inspection"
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


@derived_once
def is_template(file: ConfigFile) -> bool:
    return any(find_placeholder(line) for _, line in file.bare_lines)


def name_pasted_character(line: str) -> str:
    """Return the name of the first typographic character that a program would misread, or an empty string."""
    pasted = _PASTED.search(line)
    return f"{unicodedata.name(pasted[0]).lower()} (U+{ord(pasted[0]):04X})" if pasted else ""


def _list_own_files(context: Context) -> list[ConfigFile]:
    """Return the member's files. The definitions that are imported after clustering belong to no member."""
    imported = [] if context.member.is_broker else context.definition_files
    return [file for file in context.files if file not in imported]


def _select_files(context: Context, *endings: str) -> list[ConfigFile]:
    return [file for file in _list_own_files(context) if file.name.endswith(endings)]


@finder_rule(
    id="files.unrendered-template",
    title="A template has not been rendered",
    claims={Certainty.WARNING: always},
    rank=FIRST,
    source=INSPECTION,
    message="the program reads a template's placeholders as they are written",
    fix="Supply the rendered file.",
    example=Example(before=haproxy_cfg(bind=":{{ amqp_port }}"), after=haproxy_cfg()),
)
def find_templates(context: Context) -> Iterator[Place]:
    for file in _select_files(context, ".conf", ".cfg", ".config", ".json"):
        for number, line in file.bare_lines:
            if placeholder := find_placeholder(line):
                detail = "the file is an unrendered template, starting at this line; supply the rendered file"
                yield Place(file=file, number=number, text=placeholder, detail=detail)
                break


def _stops_haproxy(match: Match) -> bool:
    """Return whether HAProxy loads the file. It refuses a mark even before a comment or on an empty line."""
    is_haproxys = match.file is not None and match.file.target.endswith(".cfg")
    return is_haproxys and match.context.haproxy is not None


@finder_rule(
    id="files.byte-order-mark",
    title="A file begins with a byte order mark",
    rank=FIRST,
    source=INSPECTION,
    harm=Severity.NO_START,
    claims={Certainty.DEFECT: _stops_haproxy, Certainty.WARNING: always},
    message="the program reads a byte order mark (BOM) as part of the first word",
    fix="Save the file as UTF-8 without BOM.",
    example=Example(before=rabbitmq_conf("\ufeffheartbeat = 20"), after=rabbitmq_conf("heartbeat = 20")),
)
def find_byte_order_marks(context: Context) -> Iterator[Place]:
    for file in _list_own_files(context):
        if file.name.endswith(".json"):
            continue  # definitions.wrong-encoding knows which release series accept a mark
        for mark, problem in ENCODINGS.items():
            if file.content.startswith(mark):
                detail = f"{problem}, so the program misreads the first word; save it as UTF-8 without BOM"
                yield Place(file=file, number=1, text=problem, detail=detail)


@finder_rule(
    id="files.pasted-character",
    title="A line has a typographic character",
    claims={Certainty.WARNING: always},
    rank=FIRST,
    source=INSPECTION,
    message="a typographic quote, dash or space is read as part of a word",
    fix="Replace the character with its ASCII equivalent.",
    example=Example(
        before=keepalived_conf(check="script \u201c/usr/bin/check-haproxy\u201d"),
        after=keepalived_conf(check='script "/usr/bin/check-haproxy"'),
    ),
)
def find_pasted_characters(context: Context) -> Iterator[Place]:
    for file in _select_files(context, ".conf", ".cfg", ".sh"):
        for number, line in file.bare_lines:
            if character := name_pasted_character(line):
                detail = f"{character} is read as part of a word; replace it with its ASCII equivalent"
                yield Place(file=file, number=number, text=line, detail=detail)


@finder_rule(
    id="rabbitmq.quoted-value",
    title="Quotes become part of a setting",
    claims={Certainty.WARNING: always},
    rank=FIRST,
    source="conf_parse.peg",
    message="double quotes become part of the value, and so do single quotes before RabbitMQ 3.13.7",
    fix="Remove the quotes.",
    example=changed_setting("cluster_name", before='"orders"', after="orders"),
)
def find_quotes(context: Context) -> Iterator[Place]:
    if not context.member.is_broker:
        return
    for file in context.files:
        if not is_cuttlefish(file.target):
            continue
        for number, quote in find_quoted_values(file):
            if quote == '"':
                detail = "the double quotes become part of the value; remove them"
                yield Place(file=file, number=number, text=quote, detail=detail)
            elif releases.QUOTE_STRIPPING.is_missing_from(get_version(context)):
                detail = "before RabbitMQ 3.13.7, single quotes become part of the value and # ends it; remove them"
                yield Place(file=file, number=number, text=quote, detail=detail)


@finder_rule(
    id="rabbitmq.carriage-return",
    title="Windows line endings become part of a setting",
    files=["rabbitmq-env.conf"],
    claims={Certainty.WARNING: always},
    rank=FIRST,
    source=INSPECTION,
    message="a carriage return at the end of a line becomes part of the value",
    fix="Save the file with Unix line endings.",
    example=Example(
        before=text_file("rabbitmq-env.conf", "LOG_BASE=/var/log/rabbitmq\r"),
        after=text_file("rabbitmq-env.conf", "LOG_BASE=/var/log/rabbitmq"),
    ),
)
def find_carriage_returns(context: Context) -> Iterator[Place]:
    file = find_file(context.files, "rabbitmq-env.conf")
    if file is None or not context.member.is_broker:
        return
    for number, line in enumerate(file.content.split(b"\n"), 1):
        if line.strip() and line.endswith(b"\r"):
            detail = "the line ends with a carriage return, which becomes part of the value; use Unix line endings"
            yield Place(file=file, number=number, text=line.decode(errors="replace"), detail=detail)
            return
