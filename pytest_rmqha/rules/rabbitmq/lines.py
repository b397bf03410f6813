"""Reads single settings of rabbitmq.conf for the diagnosis rules.

A rule usually reports a value that cannot be parsed, because it cannot be ruled out.
"""

from pytest_rmqha.rules.engine.rule import Match


def get_number(match: Match, key: str) -> int:
    """Return the broker's setting, or 0 if it is not set to a whole number."""
    return to_integer(match.context.settings.get_value(key) or "") or 0


def parse_key(line: str) -> str:
    return line.partition("=")[0].strip()


def parse_value(line: str) -> str:
    return line.partition("=")[2].strip()


def to_integer(text: str) -> int | None:
    return int(text) if text.isdecimal() else None


def parse_number(line: str) -> int | None:
    """Return the value in ``KEY = VALUE``, or None if it is not a whole number."""
    return to_integer(parse_value(line))
