"""Finds the user's shovel, federation upstream, queue or exchange that an error in a broker's log names."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.queues.shovel import leads_outside
from pytest_rmqha.stack.state import NAMES, Entry
from pytest_rmqha.upgrade.inspection.log_errors import LoggedError
from pytest_rmqha.upgrade.inspection.static_shovels import find_static_shovels
from pytest_rmqha.upgrade.sources import Sources

CORRECT_OBJECT = "Correct it as the brokers' logs say, and rehearse the result with --new-config."
LINK_WORDS = {"shovel": "shovel", "federation-upstream": "federation"}
"""For each component whose parameters connect to a broker, a word that its errors contain."""
URI_KEYS = ("uri", "src-uri", "dest-uri")
OBJECT = re.compile(r"(?P<noun>queue|exchange) '(?P<name>[^']+)' in vhost '(?P<vhost>[^']+)'")
"""Matches ``queue 'orders' in vhost 'shop'``."""


@dataclass(frozen=True)
class Suspect:
    """Something in the user's files. ``is_external`` marks a link to a broker outside the stack."""

    location: Location
    is_external: bool = False


@dataclass(frozen=True)
class _Link:
    """A shovel or a federation upstream. Its errors contain its name and the ``word``."""

    name: str
    word: str
    suspect: Suspect


class Suspects:
    """An index of one configuration. ``hosts`` are the names and addresses that lead to the cluster."""

    def __init__(self, sources: Sources, hosts: Collection[str]) -> None:
        self._sources = sources
        self._links: list[_Link] = []
        for name, shovel in find_static_shovels(sources.configuration).items():
            is_external = any(leads_outside(text, hosts) for text in shovel.texts)
            self._links.append(_Link(name, LINK_WORDS["shovel"], Suspect(shovel.location, is_external)))
        for description, definition in sources.definitions.items():
            if word := LINK_WORDS.get(definition.entry.get("component", "")):
                is_external = any(leads_outside(uri, hosts) for uri in _list_uris(definition.entry))
                suspect = Suspect(sources.locate_object(description, CORRECT_OBJECT), is_external)
                self._links.append(_Link(definition.entry["name"], word, suspect))

    def blame(self, errors: Sequence[LoggedError]) -> Iterator[tuple[LoggedError, Suspect | None]]:
        """Yield each error of one log with the suspect that it names, or else that another of its process names."""
        suspects = [self._find_link(error.text) or self._find_object(error.text) for error in errors]
        by_process = defaultdict(set)
        for error, suspect in zip(errors, suspects, strict=True):
            if suspect and error.process:
                by_process[error.process].add(suspect)

        for error, suspect in zip(errors, suspects, strict=True):
            if suspect is None and len(by_process[error.process]) == 1:
                yield error, next(iter(by_process[error.process]))
            else:
                yield error, suspect

    def _find_link(self, text: str) -> Suspect | None:
        """Return the link that the text names first."""
        mentions = []
        for link in self._links:
            whole_name = rf"(?<![\w./-]){re.escape(link.name)}(?![\w.-])"
            if link.word in text.lower() and (mention := re.search(whole_name, text)):
                mentions.append((mention.start(), link.suspect))
        return min(mentions, key=lambda mention: mention[0])[1] if mentions else None

    def _find_object(self, text: str) -> Suspect | None:
        for mention in OBJECT.finditer(text):
            description = NAMES[f"{mention['noun']}s"].format_map(mention)
            if description in self._sources.definitions:
                return Suspect(self._sources.locate_object(description, CORRECT_OBJECT))
        return None


def _list_uris(parameter: Entry) -> list[str]:
    uris: list[str] = []
    for key in URI_KEYS:
        value = dict(parameter["value"]).get(key, [])
        uris += [value] if isinstance(value, str) else value
    return uris
