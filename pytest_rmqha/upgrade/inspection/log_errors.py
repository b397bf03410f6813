"""Reads the errors in a broker's log, and tells which of them are of one kind."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cached_property

from pytest_rmqha.base.masking.known import clean_log
from pytest_rmqha.base.waiting import truncate

MAX_SUMMARY_LENGTH = 200
WORDS_PER_KIND = 10
ERROR_LEVELS = frozenset(
    ("error", "err", "eror", "critical", "crt", "crit", "alert", "alt", "alrt", "emergency", "emg", "emgy")
)
"""With the abbreviations that ``log.console.formatter.level_format`` chooses."""

COLOUR = re.compile(r"\x1b\[[\d;]*m")
# 2026-01-31 12:00:00.123456+00:00 [error] <0.812.0> text
LINE = re.compile(r"(?P<time>[\d:.+TZ -]+) \[(?P<level>[A-Za-z]+)\] (?P<process><[\d.]+>)? ?(?P<text>.*)")
# A crash report begins with the same words whatever has happened. Its reason follows one of these labels.
REASON = re.compile(r"(?:\*\* Reason for termination ==|exception (?:error|exit|throw):|\breason:)\s*(?:\*\* )?(.+)")
# Matches "<0.7.0> (198.18.0.2:4711 -> 198.18.0.11:5672 - my client, vhost: 'shop')". A client chooses its name.
CONNECTION = re.compile(r"<[\d.]+> \(\S+ -> .*?\)(?=(?:, channel \d+)?:|$)")
# Matches "Channel error on connection <0.7.0> (...), channel 1: ", which says nothing about the error.
PREAMBLE = re.compile(r"^(?:Channel error on|Error on AMQP) connection <[\d.]+> \(.*?\)(?:, channel \d+)?: (?=.)")
# Matches "operation queue.declare caused a channel exception not_found: no queue 'a' in vhost 'shop'".
# The explanation of a connection exception is in double quotes.
AMQP_EXCEPTION = re.compile(
    r'operation (?P<operation>\S+) caused a (?:channel|connection) exception (?P<code>\w+): "?(?P<explanation>.*)'
)
# Matches "queue 'a' in vhost 'shop'", which some errors enclose in further quotes.
RESOURCE_NAME = re.compile(r"'[^']*' in vhost '[^']*'")
# Matches the names in "vhost shop not found" and "no binding eu.orders between", which a broker does not quote.
BARE_NAME = re.compile(r"(?<=vhost )\S+(?= not found)|(?<=no binding )\S+(?= between)")
# What differs between two errors of one kind: quoted names, node names, URIs, references, and words with digits.
VARIABLE = re.compile(r"""'[^']*'|"[^"]*"|\S+@[\w.-]+|\w+://\S+|#\w+<[^>]*>|\b\d\w*""")
WORD = re.compile(r"[A-Za-z]\w+")


@dataclass(frozen=True)
class LoggedError:
    """One entry of a log, on one line. ``process`` is the Erlang process that logged it, such as ``<0.812.0>``."""

    process: str
    text: str

    @cached_property
    def kind(self) -> tuple[str, ...]:
        """The first words of its reason that do not vary, after the operation and code of an AMQP exception."""
        reason = _find_reason(self.text)
        if exception := AMQP_EXCEPTION.match(reason):
            return (exception["operation"], exception["code"], *_list_first_words(exception["explanation"]))
        return _list_first_words(reason)

    @property
    def summary(self) -> str:
        """The beginning of its reason. It is masked first, because a secret that is cut off is not recognised."""
        return truncate(_find_reason(clean_log(self.text)), MAX_SUMMARY_LENGTH)


def _find_reason(text: str) -> str:
    """Return the text from the point at which it says what went wrong."""
    text = PREAMBLE.sub("", text)
    if AMQP_EXCEPTION.match(text):
        return text
    reason = REASON.search(text)
    return reason[1] if reason else text


def _list_first_words(text: str) -> tuple[str, ...]:
    """Return the first words, without the names and numbers that differ between two errors of one kind."""
    for varying_part in (CONNECTION, RESOURCE_NAME, BARE_NAME, VARIABLE):
        text = varying_part.sub(" ", text)
    return tuple(WORD.findall(text)[:WORDS_PER_KIND])


@dataclass(frozen=True)
class _Line:
    heading: tuple[str, ...]
    """The time, level and process. A broker repeats them on each line of an entry."""
    is_error: bool
    error: LoggedError


def read_errors(log: str) -> list[LoggedError]:
    """Return the errors in a log in text or JSON, each line of which begins with the engine's time stamp."""
    errors: list[LoggedError] = []
    previous_heading: tuple[str, ...] = ()
    for line in _parse_lines(log):
        if line.is_error and line.heading == previous_heading:
            errors[-1] = replace(line.error, text=f"{errors[-1].text} {line.error.text}".strip())
        elif line.is_error:
            errors.append(line.error)
        previous_heading = line.heading
    return errors


def _parse_lines(log: str) -> Iterator[_Line]:
    """Yield the lines that the broker's logger has written, and omit others, such as the banner."""
    for stamped_line in COLOUR.sub("", log).splitlines():
        _stamp, _, line = stamped_line.partition(" ")
        if fields := _parse_fields(line):
            time, level, process, text = fields
            error = LoggedError(process, " ".join(text.split()))
            yield _Line(heading=(time, level, process), is_error=level.lower() in ERROR_LEVELS, error=error)


def _parse_fields(line: str) -> tuple[str, str, str, str] | None:
    """Return the time, level, process and text of a line."""
    if parts := LINE.match(line):
        return parts["time"], parts["level"], parts["process"] or "", parts["text"]
    if not line.startswith("{"):
        return None
    try:
        entry = json.loads(line)
        return str(entry.get("time")), str(entry["level"]), str(entry.get("pid", "")), str(entry["msg"])
    except (ValueError, KeyError):
        return None
