"""Refuses files that are too large or too deeply nested, before anything parses them or searches them line by line."""

from __future__ import annotations

import json
import re
from functools import lru_cache
from pathlib import Path

from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.errors import UserInputError

MEGABYTE = 1_000_000
MAX_FILE_MEGABYTES = 100
MAX_SETTINGS_MEGABYTES = 5
MAX_DEFINITIONS_MEGABYTES = 20
MAX_DEPTH = 100
MAX_OBJECTS = 100_000
MAX_POLICIES = 2000
MAX_POLICIES_TIMES_QUEUES = 40_000_000
"""Each policy is matched against each queue."""
SMALL_FILE_BYTES = 100_000
SETTINGS_SUFFIXES = (".conf", ".config", ".cfg")
REDUCE_DEFINITIONS = "verify some vhosts at a time, or keep a few objects of each kind"

_DEFINITIONS_SECTION = re.compile(r'"(?:vhosts|users|queues|exchanges|bindings|policies|parameters)"\s*:\s*\[')
"""Matches the start of a section of definitions, such as ``"queues": [``."""
_STRING_OR_BRACKET = re.compile(r'"(?:[^"\\]++|\\.)*+"?|[\[\]{}]', re.DOTALL)
"""Matches ``"text"`` or a bracket. An unterminated string extends to the end, so no text is searched twice."""


def refuse_large_file(path: Path, size: int) -> None:
    """Raise UserInputError for a file that is too large to be read at all."""
    if path.suffix == ".json":
        _refuse_size(f"definitions {path}", size, MAX_DEFINITIONS_MEGABYTES, REDUCE_DEFINITIONS)
    holds_settings = path.suffix in SETTINGS_SUFFIXES or path.name == "hosts"
    limit = MAX_SETTINGS_MEGABYTES if holds_settings else MAX_FILE_MEGABYTES
    _refuse_size(f"configuration file {path}", size, limit, "check that this is the right file")


def refuse_excessive_definitions(path: Path, content: bytes) -> None:
    """Raise UserInputError if the content is that of definitions that not even a plan accepts."""
    text = decode_text(content)
    has_section = text.lstrip().startswith("{") and _DEFINITIONS_SECTION.search(text) is not None
    if has_section or path.suffix == ".json":
        _refuse_excessive_json(path, text)


@lru_cache(maxsize=16)  # a file is read for each broker, and again after each edit of ``rmqha fix``
def _refuse_excessive_json(path: Path, text: str) -> None:
    what = f"definitions {path}"
    size = len(text.encode())
    _refuse_size(what, size, MAX_DEFINITIONS_MEGABYTES, REDUCE_DEFINITIONS)

    if line := find_excessive_nesting(text):
        expected = f"at most {MAX_DEPTH} levels"
        raise UserInputError(f"{what}:{line}", "deeper nesting of lists and objects", expected, "check the brackets")
    if size > SMALL_FILE_BYTES:
        _refuse_too_many_objects(what, text)


def find_excessive_nesting(json_text: str) -> int:
    """Return the line at which lists and objects are nested more than ``MAX_DEPTH`` levels deep, or 0."""
    depth = 0
    for match in _STRING_OR_BRACKET.finditer(json_text):
        if match[0] in ("[", "{"):
            depth += 1
        elif match[0] in ("]", "}"):
            depth -= 1
        if depth > MAX_DEPTH:
            return json_text.count("\n", 0, match.start()) + 1
    return 0


def _refuse_size(what: str, size: int, megabytes: int, remedy: str) -> None:
    if size > megabytes * MEGABYTE:
        raise UserInputError(what, f"{size / MEGABYTE:.1f} MB", f"at most {megabytes} MB", remedy)


def _refuse_too_many_objects(what: str, text: str) -> None:
    try:
        body = json.loads(text)
    except ValueError:
        return  # the lints report the syntax
    if not isinstance(body, dict):
        return

    counts = {section: len(entries) for section, entries in body.items() if isinstance(entries, list)}
    policies = counts.get("policies", 0)
    queues = counts.get("queues", 0)
    if policies > MAX_POLICIES:
        raise UserInputError(what, f"{policies} policies", f"at most {MAX_POLICIES}", REDUCE_DEFINITIONS)
    if policies * queues > MAX_POLICIES_TIMES_QUEUES:
        expected = f"at most {MAX_POLICIES_TIMES_QUEUES // queues} with {queues} queues"
        raise UserInputError(what, f"{policies} policies", expected, REDUCE_DEFINITIONS)
    if sum(counts.values()) > MAX_OBJECTS:
        raise UserInputError(what, f"{sum(counts.values())} objects", f"at most {MAX_OBJECTS}", REDUCE_DEFINITIONS)
