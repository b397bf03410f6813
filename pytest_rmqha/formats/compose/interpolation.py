"""Interpolates variables in a Compose file as ``docker compose config`` does, without Docker.

Only values are interpolated, after parsing, so a variable cannot change the structure or the keys.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from pytest_rmqha.base.masking.quotable import mask_unquotable
from pytest_rmqha.base.masking.words import PLACEHOLDER
from pytest_rmqha.base.text.advice import (
    Advice,
    Command,
    advise,
)
from pytest_rmqha.errors import UserInputError

MAX_DEPTH = 50
VARIABLE_NAME = "[A-Za-z_][A-Za-z0-9_]*"
_REFERENCE = re.compile(rf"\$(?:(?P<dollar>\$)|(?P<name>{VARIABLE_NAME})|(?P<brace>\{{))")
"""Matches ``$$``, ``$NAME`` or ``${``."""
_BRACED = re.compile(rf"\$\{{(?P<name>{VARIABLE_NAME})(?:(?P<operator>:?[-+?])(?P<argument>.*))?\}}")
"""Matches ``${NAME}`` or ``${NAME:-default}``. The argument extends to the last brace of the line."""


class InterpolationError(Exception):
    """A text cannot be interpolated. The caller knows where the text is from, and raises a UserInputError."""

    def __init__(self, got: str, expected: str, remedy: str | list[Advice]) -> None:
        super().__init__(got, expected, remedy)
        self.got = got
        self.expected = expected
        self.remedy = remedy


def interpolate_tree(value: object, environment: Mapping[str, str], file: object, path: str = "") -> object:
    """Interpolate every string in a YAML tree. A UserInputError names ``file`` and the path of the value."""
    if isinstance(value, dict):
        prefix = f"{path}." if path else ""
        return {key: interpolate_tree(child, environment, file, f"{prefix}{key}") for key, child in value.items()}
    if isinstance(value, list):
        return [interpolate_tree(child, environment, file, f"{path}[{index}]") for index, child in enumerate(value)]
    if not isinstance(value, str):
        return value
    try:
        return interpolate(value, environment)
    except InterpolationError as error:
        raise UserInputError(f"{path} in Compose file {file}", error.got, error.expected, error.remedy) from None


def interpolate(text: str, environment: Mapping[str, str]) -> str:
    """Replace the variables in ``text``. An unset variable is empty."""
    parts = []
    position = 0
    while reference := _REFERENCE.search(text, position):
        parts.append(text[position : reference.start()])
        if reference["dollar"]:
            parts.append("$")
        elif reference["name"]:
            parts.append(environment.get(reference["name"], ""))
        else:
            reference = _match_braced(text, reference.start())
            parts.append(_evaluate_braced(reference, environment))
        position = reference.end()
    parts.append(text[position:])
    return "".join(parts)


def _match_braced(text: str, start: int) -> re.Match[str]:
    """Match the ``${...}`` at ``start``, up to the brace that closes it."""
    match = _BRACED.match(text, start)
    if match is not None:
        length = _find_closing_brace(match[0])
        if length is not None:
            match = _BRACED.fullmatch(text, start, start + length)
    if match is None:
        # The text is not quoted: a stray "${" is typically part of a password.
        remedy = "correct it, or write $$ for a dollar sign"
        raise InterpolationError('a "${" that starts no valid variable', "$NAME, ${NAME} or ${NAME:-default}", remedy)
    return match


def _evaluate_braced(reference: re.Match[str], environment: Mapping[str, str]) -> str:
    """Return the value of a ``${...}``. With a colon in the operator, an empty variable counts as unset."""
    name, operator, argument = reference.groups("")
    value = environment.get(name)
    is_set = bool(value) if operator.startswith(":") else value is not None

    if operator.endswith("?") and not is_set:
        got = f"no value for the variable {name}"
        if reason := interpolate(argument, environment):
            got += f" ({mask_unquotable(reason)})"  # with ":?" for ":-", it is a default password
        when = f"unless you set {name} in the .env file beside the Compose file"
        remedy = [advise(Command(f"export {name}={PLACEHOLDER}"), when=when)]
        raise InterpolationError(got, "a value, because the file marks it as required", remedy)

    uses_default = operator.endswith("-") and not is_set
    uses_alternative = operator.endswith("+") and is_set
    if uses_default or uses_alternative:
        return interpolate(argument, environment)
    return value or ""


def _find_closing_brace(text: str) -> int | None:
    """Return the position after the brace that closes the first one, or None.

    Compose skips the character after an opening brace, so ``{}`` in a default never closes.
    """
    depth = 0
    position = 0
    while position < len(text):
        if text[position] == "}":
            depth -= 1
            if depth == 0:
                return position + 1
        elif text[position] == "{":
            depth += 1
            position += 1
        if depth > MAX_DEPTH:
            raise InterpolationError(
                "variables nested in one another", f"at most {MAX_DEPTH} levels", "check the braces"
            )
        position += 1
    return None
