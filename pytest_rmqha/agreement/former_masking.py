"""Matches the entries that were drafted while a password was masked even where it was a name or an ordinary word.

Such an entry has ``***`` for that word in its subject, or only the keyword of a line as its value. It covers what it
covered then, for as long as the word is a password of the stack.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.base.masking.known import list_public_secrets, list_readings
from pytest_rmqha.base.masking.words import MASKED
from pytest_rmqha.model.findings.known_failures import KnownFailure
from pytest_rmqha.rules.engine.rule import Match
from pytest_rmqha.rules.engine.values import read_values


def restore_subject(stored: str, subjects: Collection[str]) -> str:
    """Return the one of today's subjects for which the stored one was drafted, or else the stored one."""
    return next((reading for reading in list_readings(stored) if reading in subjects), stored)


def restore_entries(
    entries: Sequence[KnownFailure], subjects: Collection[str], matches: Iterable[Match]
) -> Iterator[KnownFailure]:
    """Yield the entries as they are drafted today. The ``matches`` are the defective lines of the files."""
    values = _index_values(matches) if entries and list_public_secrets() else {}
    for entry in entries:
        subject = restore_subject(entry.key.subject, subjects)
        if entry.key.scenario and subject not in subjects:
            subject = _restore_subject_of_check(subject)
        restored = replace(entry, key=replace(entry.key, subject=subject))

        stored_value = restore_subject(entry.extent.value, {keyword for _cause, keyword in values})
        for value in values.get((entry.key.rule, stored_value), [entry.extent.value]):
            yield replace(restored, extent=replace(entry.extent, value=value))


def _index_values(matches: Iterable[Match]) -> dict[tuple[str, str], list[str]]:
    """Return today's values of the lines that were stored as their keyword, by their cause and that keyword."""
    values: dict[tuple[str, str], dict[str, None]] = {}
    for match in matches:
        for extent in read_values(match):
            keyword = extent.value.partition(" ")[0]
            is_line = extent.at_most is None and extent.at_least is None
            if is_line and (extent.value == keyword or list_public_secrets(match.text)):
                values.setdefault((match.rule.cause, keyword), {})[extent.value] = None
    return {key: list(lines) for key, lines in values.items()}


def _restore_subject_of_check(stored: str) -> str:
    """Restore a subject that only a run will name, if just one word can be meant. A URL has masked parts of its own."""
    if MASKED not in stored or "://" in stored:
        return stored
    words = list_public_secrets()
    return stored.replace(MASKED, words[0]) if len(words) == 1 else stored
