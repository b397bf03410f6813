"""Parses dates in their common spellings, independently of the locale."""

from __future__ import annotations

import re
from datetime import date

MONTHS = (
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
)


def _number_months() -> dict[str, int]:
    """Return the number for each spelling of a month: sep, sept and september."""
    numbers = {}
    for number, name in enumerate(MONTHS, 1):
        for spelling in (name[:3], name[:4], name):
            numbers[spelling] = number
    return numbers


MONTH_NUMBERS = _number_months()

# The parts of a date such as "wed, 31st of march 2027 12:00".
YEAR = r"(?P<year>\d{4})"
MONTH = rf"(?P<month>\d\d?|{'|'.join(MONTH_NUMBERS)})"
DAY = r"(?P<day>\d\d?)(?:st|nd|rd|th)?"
SEPARATOR = r"(?: of |[-–/., ]+)"
WEEKDAY = r"(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*[., ]+)?"
IGNORED_SUFFIX = r"(?:[t ,].*)?"  # usually the time of day
FORMATS = (
    SEPARATOR.join((YEAR, MONTH, DAY)),  # 2027-03-31
    SEPARATOR.join((DAY, MONTH, YEAR)),  # 31.03.2027
    SEPARATOR.join((MONTH, DAY, YEAR)),  # march 31, 2027
    r"(?P<year>20\d\d)(?P<month>\d\d)(?P<day>\d\d)",  # 20270331
)


def parse_dates(text: str) -> list[date]:
    """Return every date that the text can mean: two for ``01/02/2027``, none for an unknown format.

    Raises ValueError if the format is known but the day does not exist.
    """
    dates = set()
    errors = []
    for pattern in FORMATS:
        if match := re.fullmatch(WEEKDAY + pattern + IGNORED_SUFFIX, text.lower()):
            month = MONTH_NUMBERS.get(match["month"]) or int(match["month"])
            try:
                dates.add(date(int(match["year"]), month, int(match["day"])))
            except ValueError as error:
                errors.append(error)
    if errors and not dates:
        raise errors[0]
    return sorted(dates)
