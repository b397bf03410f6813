"""The table of contents of the sign-off document."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass
class Contents:
    """The title of each section by its key, in order. The template adds a section when it renders the heading."""

    titles: dict[str, str] = field(default_factory=dict)

    def add(self, key: str, title: str) -> int:
        """Add a section, and return its number."""
        self.titles[key] = title
        return len(self.titles)

    def find_number(self, key: str) -> int | None:
        """Return the number of a section, or None if the document does not have it."""
        return list(self.titles).index(key) + 1 if key in self.titles else None
