"""Reads the variables available to a Compose file, from the environment and from ``.env`` files.

Compose's syntax differs from that of a shell and of python-dotenv: ``$NAME`` and ``$$`` are expanded, except in single
quotes, and ``NAME: value`` is also an assignment.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping
from pathlib import Path

from pytest_rmqha.config.compose.interpolation import InterpolationError, interpolate
from pytest_rmqha.errors import UserInputError

FILES, DISABLED, PROJECT = "COMPOSE_ENV_FILES", "COMPOSE_DISABLE_ENV_FILE", "COMPOSE_PROJECT_NAME"
TRUE = ("1", "t", "T", "true", "TRUE", "True")
BLANKS = r"[^\S\n]*"
GAP = re.compile(r"(?:\s+|#.*)*")
"""The white space and comments between two statements."""
KEY = re.compile(rf"(?:export[^\S\n]+)?(?P<key>[\w.\-\[\]]+){BLANKS}(?:(?P<sign>[=:]){BLANKS}|\n)")
"""Compose rejects a name without a value at the very end of the file."""
QUOTED = re.compile(r"""(?P<quote>["'])(?P<text>(?:\\.|(?!(?P=quote))[^\\])*)(?P=quote)""", re.DOTALL)
ESCAPE = re.compile(r'\\(?:([abfnrtv$"\\])|0([0-3][0-7]{2}))')
ESCAPED = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "$": "$$"}


def find_env_files(compose_file: Path, environment: Mapping[str, str], here: Path) -> tuple[Path, ...]:
    """Return the files in COMPOSE_ENV_FILES, relative to ``here``, or else the ``.env`` beside the Compose file."""
    if named := environment.get(FILES):
        return tuple(Path(os.path.normpath(here / name)) for name in named.split(","))
    beside = compose_file.parent / ".env"
    return (beside,) if environment.get(DISABLED) not in TRUE and beside.is_file() else ()


def load_variables(compose_file: Path, environment: Mapping[str, str], here: Path) -> dict[str, str]:
    """Return all variables. The environment overrides the files, and a later file overrides an earlier one."""
    known: dict[str, str] = {}
    for file in find_env_files(compose_file, environment, here):
        known = read_env_file(file, known, environment)
    return {**known, **environment}


def read_env_file(file: Path, before: Mapping[str, str], environment: Mapping[str, str]) -> dict[str, str]:
    """Return ``before`` plus the file's assignments, whose values may use ``environment`` and then ``before``."""
    known = dict(before)
    try:
        content = file.read_bytes()
    except OSError as error:
        remedy = f"correct {FILES}, or make it readable ({error.strerror})"
        raise UserInputError("Compose env file", file, "a readable file", remedy) from None
    if not (encoding := json.detect_encoding(content).upper()).startswith("UTF-8"):
        remedy = "save it as UTF-8; in Windows PowerShell, '>' writes UTF-16"
        raise UserInputError(f"env file {file}", f"{encoding} text", "UTF-8, which Compose requires", remedy)
    _parse_assignments(content.decode("utf-8-sig", "surrogateescape"), known, environment, file)
    return known


def derive_project_name(compose_file: Path, declared: object) -> str:
    """Return the default of COMPOSE_PROJECT_NAME: the normalised ``name`` of the file, or else of its folder."""
    for name in (str(declared or ""), compose_file.absolute().parent.name):
        if allowed := re.sub(r"[^a-z0-9_-]", "", name.lower()).lstrip("_-"):
            return allowed
    return ""


def _parse_assignments(text: str, known: dict[str, str], environment: Mapping[str, str], file: Path) -> None:
    """Add a file's assignments to ``known``. A name without a value takes the environment's value, if any."""
    at = 0
    while (gap := GAP.match(text, at)) and (at := gap.end()) < len(text):
        place = f"line {text.count(chr(10), 0, at) + 1} of env file {file}"
        found = KEY.match(text, at)
        if found is None:
            name = re.split("[=\n]", text[at:])[0].strip()  # omit the value, which may be a password
            raise UserInputError(place, name, "NAME=value", "correct the line, or comment it out with #")
        at = found.end()
        if found["sign"]:
            try:
                known[found["key"]], at = _parse_value(text, at, {**known, **environment})
            except InterpolationError as why:
                raise UserInputError(place, why.found, why.expected, why.remedy) from None
        elif found["key"] in environment:
            known[found["key"]] = environment[found["key"]]


def _parse_value(text: str, at: int, known: Mapping[str, str]) -> tuple[str, int]:
    """Return the value that starts at ``at``, and the position of its end."""
    if text[at : at + 1] not in ("'", '"'):
        line = text[at:].partition("\n")[0]
        return interpolate(line.partition(" #")[0].rstrip(), known), at + len(line)
    found = QUOTED.match(text, at)
    if found is None:
        raise InterpolationError("an unterminated quote", "a closing quote at the end of the value", "add it")
    if found["quote"] == "'":
        return found["text"].replace("\\'", "'"), found.end()
    value = ESCAPE.sub(lambda m: ESCAPED.get(m[1], m[1]) if m[1] else chr(int(m[2], 8)), found["text"])
    return interpolate(value, known), found.end()
