"""Parses the durations and sizes of hand-written files.

Units have any letter case, and the decimal separator is a point.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Mapping
from fractions import Fraction
from typing import NamedTuple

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
_TERM = re.compile(
    r"(?P<number>"
    r"\d{1,3}(?:[ _]\d{3}){1,3}"  # 10 000 or 10_000
    r"|\d{1,12}(?:\.\d{1,20})?"  # 90 or 1.5
    r"|\.\d{1,20}"  # .5
    r") ?(?P<unit>[a-z]*) ?"
)
"""Matches a number and its optional unit: ``10 000 kb``, ``1.5m``, ``.5 s``."""
_WITH_COMMA = re.compile(r"(\d{1,6}),(\d{1,6})( ?[A-Za-z]*)")
"""Matches ``1,5 s`` and ``4,000``."""


class _QuantityTerm(NamedTuple):
    """A number, and the size of its unit in seconds or bytes. ``1m30s`` has two terms."""

    number: Fraction
    unit_size: Fraction | int

    @property
    def value(self) -> Fraction:
        return self.number * self.unit_size


def parse_seconds(text: str) -> float | None:
    """Return the seconds in ``90``, ``90 s``, ``1.5m`` or ``1m30s``, or None if the text is not a duration."""
    terms = _split_terms(text, SECONDS)
    if not terms:
        return None
    for previous, term in itertools.pairwise(terms):
        if term.unit_size >= previous.unit_size:  # as in 30s1m or 1m1m
            return None
    return float(sum(term.value for term in terms))


def parse_bytes(text: str) -> int | None:
    """Return the bytes in ``4000``, ``4kB`` or ``1.5 KiB``, or None if the text is not a whole number of bytes."""
    terms = _split_terms(text, BYTES)
    if len(terms) != 1:
        return None
    size = terms[0].value
    return int(size) if size.denominator == 1 else None


def advise_on_comma(text: str) -> str:
    """Return how to write a number without its comma, with both readings if it has two, or "" if it has no comma."""
    match = _WITH_COMMA.fullmatch(text)
    if match is None:
        return ""
    whole, part, unit = match.groups()
    decimal = f"{whole}.{part}".rstrip("0").rstrip(".") + unit
    may_separate_thousands = len(part) == 3 and len(whole) <= 3 and int(whole) > 0
    if may_separate_thousands:
        return f"write {whole}{part}{unit} if the comma separates thousands, or else {decimal}"
    return f"write {decimal}"


def _split_terms(text: str, units: Mapping[str, Fraction | int]) -> list[_QuantityTerm]:
    """Return the terms, or nothing if the text has anything else. Only a lone number may omit its unit."""
    text = text.casefold()
    other_text = _TERM.sub("", text)
    if other_text:
        return []

    written_terms = _TERM.findall(text)
    terms = []
    for number, unit in written_terms:
        is_bare_number = not unit and len(written_terms) == 1
        if unit not in units and not is_bare_number:
            return []
        digits = number.replace(" ", "").replace("_", "")
        terms.append(_QuantityTerm(Fraction(digits), unit_size=units.get(unit, 1)))
    return terms
