"""Follows a client through the ``tcp-request`` rules of a section that accept or refuse connections."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_rmqha.formats.haproxy.conditions import ClientTraits, is_met
from pytest_rmqha.formats.haproxy.parser import Section, get_word

ACCEPT = "accept"
ACTIONS = (ACCEPT, "reject", "silent-drop")


class ReachedRule(NamedTuple):
    """A line ``tcp-request STAGE ACTION [CONDITION]``, and whether it applies to the client, if that is known."""

    number: int
    words: Sequence[str]
    applies: bool | None

    @property
    def stage(self) -> str:
        return self.words[1]

    @property
    def refuses(self) -> bool:
        return self.words[2] != ACCEPT


def list_reached_rules(section: Section, client: ClientTraits) -> Iterator[ReachedRule]:
    """Yield the rules that no certain ``accept`` skips.

    An ``accept`` ends only its own stage: after ``connection``, HAProxy still evaluates ``session`` and ``content``.
    """
    accepted_stages = set()
    for number, words in section.find_all("tcp-request"):
        if get_word(words, 2) not in ACTIONS or words[1] in accepted_stages:
            continue
        rule = ReachedRule(number, words, is_met(words, section, client))
        if rule.applies and not rule.refuses:
            accepted_stages.add(rule.stage)
        yield rule
