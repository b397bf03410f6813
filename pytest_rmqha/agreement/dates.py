"""Parses dates in their common spellings, independently of the locale."""

from __future__ import annotations

import re
from datetime import date

MONTHS = (
    *("january", "february", "march", "april", "may", "june"),
    *("july", "august", "september", "october", "november", "december"),
)
MONTH_NUMBERS = {name[:length]: number for number, name in enumerate(MONTHS, 1) for length in (3, 4, None)}
YEAR = r"(?P<year>\d{4})"
MONTH = rf"(?P<month>\d\d?|{'|'.join(MONTH_NUMBERS)})"
DAY = r"(?P<day>\d\d?)(?:st|nd|rd|th)?"
SEPARATOR = r"(?: of |[-–/., ]+)"
WEEKDAY = r"(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*[., ]+)?"
IGNORED_SUFFIX = r"(?:[t ,].*)?"  # usually the time of day
FORMATS = (
    SEPARATOR.join((YEAR, MONTH, DAY)),
    SEPARATOR.join((DAY, MONTH, YEAR)),
    SEPARATOR.join((MONTH, DAY, YEAR)),
    r"(?P<year>20\d\d)(?P<month>\d\d)(?P<day>\d\d)",
)


def parse_dates(text: str) -> list[date]:
    """Return every date that the text can mean: two for ``01/02/2027``, none for an unknown format.

    Raises ValueError if the format is known but the day does not exist.
    """
    dates, errors = set(), []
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
