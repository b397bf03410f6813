"""Shortens a message for a summary by leaving out whole clauses, so that no sentence ends inside a name."""

from __future__ import annotations

import re
import textwrap

LONGEST_CLAUSE = 600
"""In characters. The project's own clauses are shorter, but a user's assertion can have any length."""
_END_OF_CLAUSE = re.compile(r"; |\. (?=[A-Z])")
"""Matches the semicolon in ``it failed; set a limit``, and the full stop in ``it failed. Set a limit``."""
_PAIRS = ("()", "[]", "“”")


def keep_first_clauses(message: str, longest: int) -> str:
    """Return as many clauses as fit into ``longest`` characters, but at least the first."""
    text = " ".join(message.split())
    ends = [match.start() for match in _END_OF_CLAUSE.finditer(text) if not _is_unclosed(text[: match.start()])]
    ends.append(len(text))
    end = max((end for end in ends if end <= longest), default=ends[0])
    return textwrap.shorten(text[:end], LONGEST_CLAUSE, placeholder=" [...]", break_on_hyphens=False)


def _is_unclosed(text: str) -> bool:
    """Return whether the text ends inside brackets or a quotation."""
    return any(text.count(pair[0]) > text.count(pair[1]) for pair in _PAIRS) or text.count('"') % 2 == 1
