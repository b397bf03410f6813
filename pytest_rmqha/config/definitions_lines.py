"""In which line of a definitions file an entry stands, or one of its keys: a JSON reader forgets that. Pure."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from pytest_rmqha.config.config_file import ConfigFile
from pytest_rmqha.config.definitions_json import definitions_of

_PIECE = re.compile(r'"(?:\\.|[^"\\])*"|//[^\n]*|/\*.*?\*/|[{}\[\]:\n]', re.DOTALL)
_IN_AN_ENTRY = ["{", "[", "{"]
Keys = dict[str, int]
"""Key -> its line, of one entry and of the objects in it; the empty key is where the entry begins."""


def line_of(file: ConfigFile, section: str, entry: Mapping[str, Any], key: str = "name") -> int:
    """Where the entry has that key, else where it begins; 0 if the file has no such entry."""
    keys = _by_entry(file).get((section, json.dumps(entry)), {})
    return keys.get(key, keys.get("", 0))


@lru_cache(maxsize=8)
def _by_entry(file: ConfigFile) -> Mapping[tuple[str, str], Keys]:
    found = _sections("\n".join(file.lines))
    return {
        (section, json.dumps(entry)): keys
        for section, entries in definitions_of(file).items()
        for entry, keys in zip(entries, found.get(section, ()), strict=False)
    }


def _sections(text: str) -> Mapping[str, list[Keys]]:
    found: dict[str, list[Keys]] = defaultdict(list)
    inside: list[str] = []
    number, section, last, last_at = 1, "", "", 0
    for piece in (match[0] for match in _PIECE.finditer(text)):
        if piece[0] == '"':
            last, last_at = piece[1:-1], number
        elif piece in ("{", "["):
            inside.append(piece)
            if inside == _IN_AN_ENTRY:
                found[section].append({"": number})
        elif piece in ("}", "]"):
            del inside[-1:]
        elif piece == ":" and len(inside) == 1:
            section, found[last] = last, []
        elif piece == ":" and inside[:3] == _IN_AN_ENTRY:
            keys = found[section][-1]
            if inside == _IN_AN_ENTRY or last not in keys:  # its own key wins over one further in
                keys[last] = last_at
        number += piece.count("\n")
    return found
