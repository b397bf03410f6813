"""Interpolates variables in a Compose file as ``docker compose config`` does, without Docker.

Only values are interpolated, after parsing, so a variable cannot change the structure or the keys.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from pytest_rmqha.errors import UserInputError

NAME = "[A-Za-z_][A-Za-z0-9_]*"
VARIABLE = re.compile(rf"\$(?:(?P<dollar>\$)|(?P<plain>{NAME})|(?P<open>\{{))")
BRACED = re.compile(rf"(?P<name>{NAME})(?:(?P<sign>:?[-+?])(?P<word>.*))?\}}")
"""The text after ``${``. The word extends to the last brace of the line, and is trimmed to the matching one later."""


class InterpolationError(Exception):
    """A text cannot be interpolated."""

    def __init__(self, found: str, expected: str, remedy: str) -> None:
        super().__init__(found, expected, remedy)
        self.found, self.expected, self.remedy = found, expected, remedy


def interpolate_tree(value: object, environment: Mapping[str, str], file: object, at: str = "") -> object:
    """Interpolate every string in a YAML tree. A UserInputError names ``file`` and the path of the value."""
    if isinstance(value, dict):
        prefix = f"{at}." if at else ""
        return {key: interpolate_tree(one, environment, file, f"{prefix}{key}") for key, one in value.items()}
    if isinstance(value, list):
        return [interpolate_tree(one, environment, file, f"{at}[{number}]") for number, one in enumerate(value)]
    if not isinstance(value, str):
        return value
    try:
        return interpolate(value, environment)
    except InterpolationError as why:
        raise UserInputError(f"{at} in Compose file {file}", why.found, why.expected, why.remedy) from None


def interpolate(text: str, environment: Mapping[str, str]) -> str:
    """Replace the variables in ``text``. An unset variable is empty."""
    done, rest = "", text
    while found := VARIABLE.search(rest):
        done += rest[: found.start()]
        if found["open"]:
            value, rest = _expand_braced(rest[found.start() :], environment)
        else:
            value, rest = found["dollar"] or environment.get(found["plain"], ""), rest[found.end() :]
        done += value
    return done + rest


def _expand_braced(text: str, environment: Mapping[str, str]) -> tuple[str, str]:
    """Return the value of the ``${...}`` at the start of ``text``, and the remaining text."""
    found = BRACED.match(text, 2)
    if found is not None and (end := _find_closing_brace(text[: found.end()])) is not None:
        found = BRACED.fullmatch(text, 2, end)
    if found is None:
        # The text is not quoted: a stray "${" is typically part of a password.
        remedy = "correct it, or write $$ for a dollar sign"
        raise InterpolationError('a "${" that starts no valid variable', "$NAME, ${NAME} or ${NAME:-default}", remedy)
    name, sign, word = found["name"], found["sign"] or "", found["word"] or ""
    value = environment.get(name)
    is_set = bool(value) if sign.startswith(":") else value is not None
    if sign.endswith("?") and not is_set:
        reason = interpolate(word, environment)
        got = f"no value for the variable {name}" + (f" ({reason})" if reason else "")
        remedy = f"set {name} in the environment, or in the .env file beside the Compose file"
        raise InterpolationError(got, "a value, because the file marks it as required", remedy)
    if (sign.endswith("-") and not is_set) or (sign.endswith("+") and is_set):
        value = interpolate(word, environment)
    return value or "", text[found.end() :]


def _find_closing_brace(text: str) -> int | None:
    """Return the position after the brace that closes the first one, or None.

    Compose skips the character after an opening brace, so ``{}`` in a default never closes.
    """
    depth, at = 0, 0
    while at < len(text):
        if text[at] == "}":
            depth -= 1
            if depth == 0:
                return at + 1
        elif text[at] == "{":
            depth += 1
            at += 1
        at += 1
    return None
