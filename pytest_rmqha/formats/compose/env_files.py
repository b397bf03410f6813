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

from pytest_rmqha.base.masking.quotable import is_quotable
from pytest_rmqha.base.text.advice import (
    Command,
    advise,
    quote_path,
)
from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.compose.interpolation import InterpolationError, interpolate

FILES_VARIABLE = "COMPOSE_ENV_FILES"
DISABLE_VARIABLE = "COMPOSE_DISABLE_ENV_FILE"
PROJECT_VARIABLE = "COMPOSE_PROJECT_NAME"
_TRUE_VALUES = ("1", "t", "T", "true", "TRUE", "True")

_BLANKS = r"[^\S\n]*"  # white space within a line
_GAP = re.compile(r"(?:\s+|#.*)*")
"""Matches the white space and any ``# comment`` between two statements."""
_KEY = re.compile(
    r"(?:export[^\S\n]+)?"
    rf"(?P<key>[\w.\-\[\]]+){_BLANKS}"
    rf"(?:(?P<sign>[=:]){_BLANKS}|\n)"  # a sign before the value, or the end of the line
)
"""Matches ``export NAME=``, ``NAME:``, or ``NAME`` and a line break. Compose rejects a bare name that ends the file."""
_USUAL_NAME = re.compile(r"(?:export +)?[A-Z]+(?:_[A-Z\d]+)*(?= )")
"""Matches ``ADMIN_PASSWORD`` before a space."""
_QUOTED = re.compile(
    r"""(?P<quote>["'])"""
    r"(?P<text>(?:\\.|(?!(?P=quote))[^\\])*)"  # escapes, and any character except the opening quote
    r"(?P=quote)",
    re.DOTALL,
)
"""Matches ``'two words'`` or ``"two words"``. The text may span lines and contain escaped quotes."""
_ESCAPE = re.compile(r'\\(?:(?P<character>[abfnrtv$"\\])|0(?P<octal>[0-3][0-7]{2}))')
r"""Matches ``\n`` or ``\0101``, which have a meaning between double quotes."""
_ESCAPED_CHARACTERS = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "$": "$$"}
"""The meaning of each escape. The dollar sign is doubled, because the value is interpolated afterwards."""
_INVALID_IN_PROJECT_NAME = re.compile(r"[^a-z0-9_-]")
"""Matches the dot in ``shop.v2``. Compose drops such characters."""


def find_env_files(compose_file: Path, environment: Mapping[str, str], here: Path) -> tuple[Path, ...]:
    """Return the files in COMPOSE_ENV_FILES, relative to ``here``, or else the ``.env`` beside the Compose file."""
    if names := environment.get(FILES_VARIABLE):
        return tuple(Path(os.path.normpath(here / name)) for name in names.split(","))
    if environment.get(DISABLE_VARIABLE) in _TRUE_VALUES:
        return ()
    default_file = compose_file.parent / ".env"
    return (default_file,) if default_file.is_file() else ()


def load_variables(compose_file: Path, environment: Mapping[str, str], here: Path) -> dict[str, str]:
    """Return all variables. The environment overrides the files, and a later file overrides an earlier one."""
    variables: dict[str, str] = {}
    for file in find_env_files(compose_file, environment, here):
        variables = read_env_file(file, variables, environment)
    return {**variables, **environment}


def read_env_file(file: Path, before: Mapping[str, str], environment: Mapping[str, str]) -> dict[str, str]:
    """Return ``before`` plus the file's assignments, whose values may use ``environment`` and then ``before``.

    A name without a value takes the environment's value, if any.
    """
    text = _read_text(file)
    variables = dict(before)
    position = _skip_gap(text, 0)
    while position < len(text):
        line_number = text.count("\n", 0, position) + 1
        place = f"line {line_number} of env file {file}"
        match = _KEY.match(text, position)
        if match is None:
            raise UserInputError(
                place, _quote_start(text[position:]), "NAME=value", "correct the line, or comment it out with #"
            )

        name = match["key"]
        position = match.end()
        if match["sign"]:
            try:
                value, position = _parse_value(text, position, {**variables, **environment})
            except InterpolationError as error:
                raise UserInputError(place, error.got, error.expected, error.remedy) from None
            variables[name] = value
        elif name in environment:
            variables[name] = environment[name]
        position = _skip_gap(text, position)
    return variables


def _quote_start(statement: str) -> str:
    """Return the name with which a broken statement begins. The rest, or another start, may be a password."""
    name = _USUAL_NAME.match(statement)
    if name and ("_" in name[0] or is_quotable(name[0])):  # an Erlang cookie has only capitals too
        return f'{name[0]} without "=" after it'
    return 'a line that does not begin with a name and "="'


def derive_project_name(compose_file: Path, declared: object) -> str:
    """Return the default of COMPOSE_PROJECT_NAME: the normalised ``name`` of the file, or else of its folder."""
    for name in (str(declared or ""), compose_file.absolute().parent.name):
        normalised = _INVALID_IN_PROJECT_NAME.sub("", name.lower()).lstrip("_-")
        if normalised:
            return normalised
    return ""


def _read_text(file: Path) -> str:
    try:
        content = file.read_bytes()
    except OSError as error:
        remedy = f"correct {FILES_VARIABLE}, or make it readable ({error.strerror})"
        raise UserInputError("Compose env file", file, "a readable file", remedy) from None

    encoding = json.detect_encoding(content).upper()
    if not encoding.startswith("UTF-8"):
        path = quote_path(file)
        command = Command(f"iconv -f {encoding} -t UTF-8 {path} > {path}.utf8 && mv {path}.utf8 {path}")
        advice = advise(command, when="to save it as UTF-8")
        note = "In Windows PowerShell, '>' writes UTF-16"
        raise UserInputError(
            f"env file {file}", f"{encoding} text", "UTF-8, which Compose requires", [advice], note=note
        )
    return decode_text(content, errors="surrogateescape")  # the values reach the containers byte for byte


def _skip_gap(text: str, position: int) -> int:
    gap = _GAP.match(text, position)
    return gap.end() if gap else position


def _parse_value(text: str, start: int, variables: Mapping[str, str]) -> tuple[str, int]:
    """Return the value at ``start``, and the position of its end."""
    if not text.startswith(("'", '"'), start):
        line = text[start:].partition("\n")[0]
        value = line.partition(" #")[0].rstrip()
        return interpolate(value, variables), start + len(line)

    quoted = _QUOTED.match(text, start)
    if quoted is None:
        raise InterpolationError("an unterminated quote", "a closing quote at the end of the value", "add it")
    if quoted["quote"] == "'":
        value = quoted["text"].replace("\\'", "'")
    else:
        value = interpolate(_ESCAPE.sub(_unescape, quoted["text"]), variables)
    return value, quoted.end()


def _unescape(escape: re.Match[str]) -> str:
    if character := escape["character"]:
        return _ESCAPED_CHARACTERS.get(character, character)
    return chr(int(escape["octal"], 8))
