"""Follows a client through the rules of a section that admit or refuse it, and says what a refused client sees."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from enum import Enum, auto
from typing import NamedTuple

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.conditions import ClientTraits, is_met
from pytest_rmqha.formats.haproxy.parser import Section, get_word

ACCEPT = "accept"
TCP_ACTIONS = (ACCEPT, "reject", "silent-drop")

_RULE = re.compile(
    r"(tcp-request \w+) (accept|reject|silent-drop|expect-proxy(?= layer4 (?:if|unless)\b))\b"
    r"|(http-request) (allow|deny|reject|silent-drop|tarpit|auth|redirect|return)\b"
    r"|((redirect))\b"
)
"""Matches ``tcp-request connection reject if !office`` and ``http-request auth``. Captures rule set and action."""
_STATUS = re.compile(r" (?:deny_status|status|code) (\d{3})\b")
"""Matches the status in ``http-request deny deny_status 429`` and ``redirect scheme https code 301``."""
_STATUS_LINE = re.compile(rb"HTTP/1\.[01] (\d{3})\b")
"""Matches ``HTTP/1.0 404 Not Found``."""
_REDIRECTS = {"errorloc": 302, "errorloc302": 302, "errorloc303": 303}


class NoResponse(Enum):
    CLOSED = auto()
    SILENT = auto()


Refusal = int | NoResponse
"""What a refused client sees: the status of a response, or none."""

_DEFAULT_REFUSALS: dict[str, set[Refusal]] = {
    "reject": {NoResponse.CLOSED},
    "expect-proxy": {NoResponse.CLOSED},
    "silent-drop": {NoResponse.SILENT, NoResponse.CLOSED},  # without privileges, the reset reaches the local network
    "deny": {403},
    "auth": {401},
    "redirect": {302},
    "return": {200},
    "tarpit": {500, NoResponse.SILENT},
}


class ReachedRule(NamedTuple):
    """A rule, and whether it applies to the client, if that is known."""

    number: int
    words: Sequence[str]
    rule_set: str
    """Such as ``tcp-request connection`` or ``http-request``."""
    action: str
    applies: bool | None

    @property
    def refuses(self) -> bool:
        return self.action in _DEFAULT_REFUSALS

    @property
    def refusals(self) -> set[Refusal]:
        """Return what a client may see if this rule refuses it."""
        defaults = _DEFAULT_REFUSALS[self.action]
        status = _STATUS.search(" ".join(self.words))
        return {int(status[1]), *defaults.intersection(NoResponse)} if status else defaults


def list_reached_rules(section: Section, client: ClientTraits) -> Iterator[ReachedRule]:
    """Yield the rules that no certain ``accept`` or ``allow`` skips.

    Those end only their own rule set: after ``tcp-request connection``, HAProxy still evaluates all the others.
    """
    finished_sets = set()
    for number, words in section.find_all():
        match = _RULE.match(" ".join(words))
        if match is None:
            continue
        rule_set, action = filter(None, match.groups())
        if rule_set in finished_sets:
            continue
        rule = ReachedRule(number, words, rule_set, action, is_met(words, section, client))
        if rule.applies and not rule.refuses:
            finished_sets.add(rule_set)
        yield rule


def list_replacements(refusals: Collection[Refusal], section: Section, files: Sequence[ConfigFile]) -> Iterator[int]:
    """Yield the statuses of the redirects and pages that the section sends in place of these refusals."""
    for _, words in section.find_all():
        status = get_word(words, 1)
        if not status.isdecimal() or int(status) not in refusals:
            continue
        if words[0] in _REDIRECTS:
            yield _REDIRECTS[words[0]]
        elif words[0] == "errorfile":
            pages = [file for file in files if file.target == get_word(words, 2)]
            if pages and (status_line := _STATUS_LINE.match(pages[0].content)):
                yield int(status_line[1])


def list_reached_tcp_rules(section: Section, client: ClientTraits) -> Iterator[ReachedRule]:
    """Yield only those that accept or refuse a connection, whatever its protocol."""
    rules = list_reached_rules(section, client)
    return (rule for rule in rules if rule.words[0] == "tcp-request" and rule.action in TCP_ACTIONS)
