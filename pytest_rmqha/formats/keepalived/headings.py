"""Finds the blocks in keepalived's files whose keyword is misspelt. keepalived starts, and ignores such a block."""

from __future__ import annotations

import difflib
from collections.abc import Iterable, Iterator

from pytest_rmqha.formats.config_file import LineProblem
from pytest_rmqha.formats.keepalived.parser import Statement

_COMMON_HEADINGS = ("global_defs", "vrrp_instance", "vrrp_script", "vrrp_sync_group")
_LEAST_SIMILARITY = 0.85
"""Of keepalived's own blocks, ``bfd_instance`` is the closest to one of these, with 0.72."""


def find_misspelt_headings(statements: Iterable[Statement]) -> Iterator[LineProblem]:
    keywords = {statement.heading: statement.outer_kind for statement in statements}
    for heading, keyword in keywords.items():
        if not keyword or keyword in _COMMON_HEADINGS:
            continue
        for meant in difflib.get_close_matches(keyword.lower(), _COMMON_HEADINGS, n=1, cutoff=_LEAST_SIMILARITY):
            reason = f"keepalived ignores this block, because its keyword must be written '{meant}'"
            yield LineProblem(heading.file, heading.number, reason)
