"""claims.md: made of its module, and no answer speaks of a line on which none of its scenarios runs."""

from __future__ import annotations

import re
from itertools import pairwise

from pytest_rmqha.expectations.line import SERIES
from scripts import claims, scenarios

ROW = re.compile(r"^\| (?:<a id=\"\w+\"></a>)?(\w+) \|.*\| ([^|]+) \| \w+ \|$", re.MULTILINE)


def lines_by_scenario() -> dict[str, set[str]]:
    """As docs/scenarios.md has them, which a test of its own holds to the suites: ``3.8 to 3.13, 4.3``."""
    found: dict[str, set[str]] = {}
    for name, told in ROW.findall(scenarios.FILE.read_text(encoding="utf-8")):
        for stretch in told.split(", "):
            first, _, last = stretch.partition(" to ")
            if first in SERIES:
                found.setdefault(name, set()).update(SERIES[SERIES.index(first) : SERIES.index(last or first) + 1])
    return found


def test_the_page_is_up_to_date() -> None:
    now = claims.FILE.read_text(encoding="utf-8")
    assert now == claims.page(), "claims.md is not what scripts/claims.py says: run python -m scripts.claims"


def test_every_answer_is_shown_on_its_lines() -> None:
    known = lines_by_scenario()
    for answer in claims.answers():
        for name in answer.shown_by:
            missing = {*answer.covered} - known.get(name, set())
            assert not missing, f"{name} does not run on {sorted(missing)}: {answer.conclusion}"
        assert (
            answer.shown_by
            or answer in (claims.NO_MIRRORS, claims.NO_TRANSIENT)
            or answer.conclusion == claims.NOT_TESTED
        )


def test_no_line_has_two_answers_to_one_claim() -> None:
    for of_title in claims.CLAIMS.values():
        for claim, found in of_title.items():
            assert all(SERIES.index(a.series[1]) < SERIES.index(b.series[0]) for a, b in pairwise(found)), claim
