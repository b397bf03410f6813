"""What compose fills the variables of a compose file in with, as ``docker compose config`` does, without docker.

It works on values after YAML is read: a filled-in text can't become another structure, and keys stay as they are.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from pytest_rmqha.errors import UserInputError

NAME = "[A-Za-z_][A-Za-z0-9_]*"
VARIABLE = re.compile(rf"\$(?:(?P<dollar>\$)|(?P<plain>{NAME})|(?P<open>\{{))")
BRACED = re.compile(rf"(?P<name>{NAME})(?:(?P<sign>:?[-+?])(?P<word>.*))?\}}")
"""What follows ``${``. The word reaches to the last brace of the line; ``_end`` finds the one that closes it."""


class Refused(Exception):
    """Why a text can't be filled in: what was found, what is expected, what to do."""

    def __init__(self, found: str, expected: str, remedy: str) -> None:
        super().__init__(found, expected, remedy)
        self.found, self.expected, self.remedy = found, expected, remedy


def interpolated(value: object, environment: Mapping[str, str], file: object, at: str = "") -> object:
    """A tree of YAML with every text filled in. UserInputError names ``file`` and the value's place in it."""
    if isinstance(value, dict):
        prefix = f"{at}." if at else ""
        return {key: interpolated(one, environment, file, f"{prefix}{key}") for key, one in value.items()}
    if isinstance(value, list):
        return [interpolated(one, environment, file, f"{at}[{number}]") for number, one in enumerate(value)]
    if not isinstance(value, str):
        return value
    try:
        return filled_in(value, environment)
    except Refused as why:
        raise UserInputError(f"{at} in compose file {file}", why.found, why.expected, why.remedy) from None


def filled_in(text: str, environment: Mapping[str, str]) -> str:
    """``text`` with its variables replaced; one that is not set is empty. Raises Refused."""
    done, rest = "", text
    while found := VARIABLE.search(rest):
        done += rest[: found.start()]
        if found["open"]:
            value, rest = _braced(rest[found.start() :], environment)
        else:
            value, rest = found["dollar"] or environment.get(found["plain"], ""), rest[found.end() :]
        done += value
    return done + rest


def _braced(text: str, environment: Mapping[str, str]) -> tuple[str, str]:
    """The value of the variable that ``text`` begins with, and what follows it."""
    found = BRACED.match(text, 2)
    if found is not None and (end := _end(text[: found.end()])) is not None:
        found = BRACED.fullmatch(text, 2, end)
    if found is None:
        begun = re.split(r"(?<=\})|\n", text)[0]  # no more: a password may follow
        raise Refused(begun, "$NAME, ${NAME} or ${NAME:-default}", "correct it, or write $$ for a dollar sign")
    name, sign, word = found["name"], found["sign"] or "", found["word"] or ""
    value = environment.get(name)
    is_there = bool(value) if sign.startswith(":") else value is not None
    if sign.endswith("?") and not is_there:
        reason = filled_in(word, environment)
        raise Refused(
            f"no value for the variable {name}" + (f" ({reason})" if reason else ""),
            "one, for the file requires it",
            f"set {name} in the environment, or in the file .env beside the compose file",
        )
    if (sign.endswith("-") and not is_there) or (sign.endswith("+") and is_there):
        value = filled_in(word, environment)
    return value or "", text[found.end() :]


def _end(text: str) -> int | None:
    """Behind the brace that closes the first one. Compose overlooks what stands right behind an opening one, so ``{}`` in a
    default opens and never closes; None then, and the last brace of the line counts.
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
