"""Finds the braces in keepalived's files that lack their counterpart. A block may span several files."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pytest_rmqha.formats.config_file import LineProblem, SourceLine
from pytest_rmqha.formats.keepalived.parser import LoadedFiles

_FREE_TEXT = re.compile(r""""(?:\\.|[^"\\])*"|'[^']*'|\\.|\bauth_pass\s+\S*[^\s}]""")
"""Matches text in which a brace is not meant as syntax: ``"grep }"``, an escape, or ``auth_pass a{b``."""
_EFFECT = "keepalived ignores any setting that this leaves in the wrong block"


def find_unmatched_braces(loaded: LoadedFiles) -> Iterator[LineProblem]:
    """Yield each surplus closing brace and each unclosed block, or nothing if the other brace may be out of sight."""
    if not loaded.is_complete or _has_conditional_brace(loaded):
        return
    open_lines: list[SourceLine] = []
    for line in loaded.lines:
        for character in _FREE_TEXT.sub("", line.text):
            if character == "{":
                open_lines.append(line)
            elif character == "}" and open_lines:
                open_lines.pop()
            elif character == "}":
                yield LineProblem(line.file, line.number, f"this brace closes no block; {_EFFECT}")
    for line in open_lines:
        yield LineProblem(line.file, line.number, f"this block, or one inside it, is not closed; {_EFFECT}")


def _has_conditional_brace(loaded: LoadedFiles) -> bool:
    """Return whether the blocks depend on an ``@host`` condition, whose name ``--config-id`` can change."""
    for file in loaded.files:
        for _, text in file.bare_lines:
            if text.lstrip().startswith("@") and text.count("{") != text.count("}"):
                return True
    return False
