"""Finished lines that repair several findings in one place, such as a backend or a VRRP instance."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class Block:
    """The ``lines`` to paste over those from ``first`` to ``last``. They have no secrets and no comments."""

    files: tuple[str, ...]
    """The files that need the same lines at the same place."""
    section: str
    first: int
    last: int
    """Both numbers are 0 for new sections that are added to the end of the files."""
    lines: tuple[str, ...]
    omits_comments: bool = False

    @property
    def is_appended(self) -> bool:
        return self.first == 0


@dataclass(frozen=True, kw_only=True)
class Replacement:
    """What the edits of several ``rules`` make of the same ``sections``. Rules that share a cause have its id."""

    sections: tuple[str, ...]
    rules: tuple[str, ...]
    blocks: tuple[Block, ...]
    """Those of one file are in descending order, so that pasting one does not move the lines of the next."""
    conditional_rules: tuple[str, ...] = ()
    """The rules whose remedies name conditions or steps that the lines cannot carry."""
