"""Collects what an importer assumed or substituted."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass
class Notes:
    """Sentences for the user. One that holds for several services is stated once, after their names."""

    _assumed: dict[str, list[str]] = field(default_factory=dict)
    _substituted: dict[str, list[str]] = field(default_factory=dict)

    def assume(self, text: str, service: str = "") -> None:
        """Record a guess about something that the files leave open."""
        self._assumed.setdefault(text, []).append(service)

    def substitute(self, text: str, service: str = "") -> None:
        """Record a way in which the run differs from what the files state."""
        self._substituted.setdefault(text, []).append(service)

    @property
    def assumptions(self) -> tuple[str, ...]:
        return _format_notes(self._assumed)

    @property
    def substitutions(self) -> tuple[str, ...]:
        return _format_notes(self._substituted)


def _format_notes(services_by_text: Mapping[str, list[str]]) -> tuple[str, ...]:
    sentences = []
    for text, services in services_by_text.items():
        names = ", ".join(dict.fromkeys(services))
        sentence = f"{names}: {text}" if names else text
        sentences.append(type(text)(sentence))  # it keeps its kind, such as UntestedPart
    return tuple(sentences)
