"""The keywords that old configurations often have, and that a later HAProxy refuses.

The series are those in HAProxy's own error messages and in its changelog.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_rmqha.formats.haproxy.parser import Section, SectionLine, get_word, iter_condition_depths


class Removal(NamedTuple):
    pattern: str
    """A regular expression for the first words of the line."""
    since: str
    remedy: str
    successor: str = ""
    """The words that have the same effect, if there are any. Otherwise a copy leaves the line out."""
    answers_checks: bool = False
    """Whether it makes HAProxy answer a check, which a copy without the line may then fail."""


ADDRESS_IN_HEADING_SINCE = "1.6"
_REMOVE = "remove the line"
REMOVALS = (
    Removal("appsession", "1.6", "use a stick table"),
    Removal("contimeout", "2.1", "write 'timeout connect'", successor="timeout connect"),
    Removal("clitimeout", "2.1", "write 'timeout client'", successor="timeout client"),
    Removal("srvtimeout", "2.1", "write 'timeout server'", successor="timeout server"),
    Removal("redisp(atch)?", "2.1", "write 'option redispatch'", successor="option redispatch"),
    Removal("block", "2.1", "write 'http-request deny'", successor="http-request deny"),
    Removal("reqi?(add|allow|del|deny|pass|rep|tarpit)", "2.1", "use an http-request rule"),
    Removal("rspi?(add|del|deny|rep)", "2.1", "use an http-response rule"),
    Removal("debug", "2.3", _REMOVE),
    Removal(r"mode\s+health", "2.3", "use 'mode http' with a monitor-uri", answers_checks=True),
    Removal("monitor-net", "2.3", "use a monitor-uri", answers_checks=True),
    Removal("nbproc", "2.5", _REMOVE),
    Removal(r"option\s+(forceclose|http-tunnel|http_proxy)", "2.5", _REMOVE),
    Removal("bind-process", "2.7", _REMOVE),
    Removal("program", "3.3", "start that program as a service of its own"),
    Removal(r"master-worker(?!\s+no-exit-on-failure)", "3.5", "remove the line, and start HAProxy with -W or -Ws"),
    Removal("dispatch", "3.5", "write a server line with that address"),
    Removal(r"((no\s+)?option\s+)?transparent", "3.5", "write a server line with the address 0.0.0.0"),
    Removal(r"filter\s+opentracing", "3.5", "use the filter for OpenTelemetry"),
)

_ANY_REMOVAL = re.compile(rf"\s*(?:{'|'.join(removal.pattern for removal in REMOVALS)})")
"""Matches the start of each such line, and so spares the others a search for each keyword."""


class RemovedKeyword(NamedTuple):
    line: SectionLine
    keyword: str
    removal: Removal


def find_removed_keywords(sections: Sequence[Section]) -> Iterator[RemovedKeyword]:
    """Yield each such line, except those under an ``.if``, which may ask for the version."""
    for line, depth in iter_condition_depths(sections):
        if depth == 0 and (keyword := _match_line(line)):
            yield keyword


def find_headings_with_address(sections: Sequence[Section]) -> Iterator[SectionLine]:
    """Yield each heading such as ``listen amqp :5672``."""
    for section in sections:
        if section.is_frontend and ":" in get_word(section.lines[0].words, 2):
            yield section.lines[0]


def _match_line(line: SectionLine) -> RemovedKeyword | None:
    if not _ANY_REMOVAL.match(line.text):
        return None
    for removal in REMOVALS:
        if keyword := re.match(rf"\s*({removal.pattern})(?![\w.-])", line.text):
            return RemovedKeyword(line, keyword[1], removal)
    return None
