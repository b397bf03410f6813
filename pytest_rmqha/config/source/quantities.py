"""Parses the durations and sizes of hand-written files. Units have any letter case, and the decimal separator is a point."""

from __future__ import annotations

import re
from collections.abc import Mapping
from fractions import Fraction

SECONDS: Mapping[str, Fraction | int] = {
    **dict.fromkeys(("ms", "msec", "millisecond", "milliseconds"), Fraction(1, 1000)),
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1),
    **dict.fromkeys(("m", "min", "mins", "minute", "minutes"), 60),
    **dict.fromkeys(("h", "hr", "hrs", "hour", "hours"), 3600),
}
BYTES: Mapping[str, int] = {
    **dict.fromkeys(("b", "byte", "bytes"), 1),
    **dict.fromkeys(("k", "ki", "kib"), 1024),
    **dict.fromkeys(("m", "mi", "mib"), 1024**2),
    "kb": 1000,
    "mb": 1000**2,
}
"""As in RabbitMQ's own settings, kB and MB are decimal, and the other multiples are binary."""
_TERM = re.compile(r"(\d{1,3}(?:[ _]\d{3}){1,3}|\d{1,12}(?:\.\d{1,20})?|\.\d{1,20}) ?([a-z]*) ?")
_WITH_COMMA = re.compile(r"(\d{1,6}),(\d{1,6})( ?[A-Za-z]*)")


def parse_seconds(text: str) -> float | None:
    """Return the seconds in ``90``, ``90 s``, ``1.5m`` or ``1m30s``, or None if the text is not a duration."""
    terms = _split_terms(text, SECONDS)
    factors = [factor for _, factor in terms]
    is_descending = factors == sorted({*factors}, reverse=True)
    return float(sum(number * factor for number, factor in terms)) if terms and is_descending else None


def parse_bytes(text: str) -> int | None:
    """Return the bytes in ``4000``, ``4kB`` or ``1.5 KiB``, or None if the text is not a whole number of bytes."""
    terms = _split_terms(text, BYTES)
    size = terms[0][0] * terms[0][1] if len(terms) == 1 else None
    return int(size) if size is not None and size.denominator == 1 else None


def advise_on_comma(text: str) -> str:
    """Return how to write a number without its comma, with both readings if it has two, or "" if it has no comma."""
    if not (found := _WITH_COMMA.fullmatch(text)):
        return ""
    whole, part, unit = found.groups()
    decimal = f"{whole}.{part}".rstrip("0").rstrip(".") + unit
    if len(part) == 3 and len(whole) <= 3 and int(whole):
        return f"write {whole}{part}{unit} if the comma separates thousands, or else {decimal}"
    return f"write {decimal}"


def _split_terms(text: str, units: Mapping[str, Fraction | int]) -> list[tuple[Fraction, Fraction | int]]:
    """Return each number with the factor of its unit, or nothing if the text has anything else."""
    terms = _TERM.findall(text := text.casefold())
    if _TERM.sub("", text) or any(unit not in units and (unit or len(terms) > 1) for _, unit in terms):
        return []
    return [(Fraction(re.sub("[ _]", "", number)), units.get(unit, 1)) for number, unit in terms]
