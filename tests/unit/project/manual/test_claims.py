"""claims.md is up to date, and each answer names only series on which one of its scenarios runs."""

from __future__ import annotations

import re
from itertools import pairwise

from pytest_rmqha.model.releases import SERIES
from scripts import claims, scenarios

ROW = re.compile(r"^\| (?:<a id=\"\w+\"></a>)?([A-Z]\d+) \|.*\| ([^|]*) \|$", re.MULTILINE)
"""Matches a scenario's row, and captures its id and its notes."""
SERIES_NOTE = re.compile(r"RabbitMQ ([^;]+)")
"""Matches ``RabbitMQ 3.8 to 3.13, 4.3``."""


def lines_by_scenario() -> dict[str, set[str]]:
    """Read each scenario's series from docs/scenarios.md (tested separately)."""
    series_by_id: dict[str, set[str]] = {}
    for name, notes in ROW.findall(scenarios.FILE.read_text(encoding="utf-8")):
        note = SERIES_NOTE.search(notes)
        series_text = note[1] if note else f"{SERIES[0]} to {SERIES[-1]}"
        for stretch in series_text.split(", "):
            first, _, last = stretch.partition(" to ")
            series_by_id.setdefault(name, set()).update(SERIES[SERIES.index(first) : SERIES.index(last or first) + 1])
    return series_by_id


def test_the_page_is_up_to_date() -> None:
    now = claims.FILE.read_text(encoding="utf-8")
    assert now == claims.page(), "claims.md is not what scripts/claims.py says: run python -m scripts.claims"


def test_every_answer_has_a_scenario_on_each_of_its_series() -> None:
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


def test_no_series_has_two_answers_to_one_claim() -> None:
    for claims_of_title in claims.CLAIMS.values():
        for claim, answers in claims_of_title.items():
            assert all(
                SERIES.index(earlier.series[1]) < SERIES.index(later.series[0]) for earlier, later in pairwise(answers)
            ), claim
