"""What the allure report shows of a scenario: labels when it begins, its page when everything is known."""

from __future__ import annotations

import contextlib

import pytest

from pytest_rmqha.adapters import allure, allure_page
from pytest_rmqha.catalogue import CHAPTERS
from pytest_rmqha.report.html.scenario_page import page_of, title_of
from pytest_rmqha.results.model import ScenarioRecord
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.stash import RUN


def begin(item: pytest.Item) -> None:
    marks = item.stash[MARKS]
    first = marks.scenarios[0]
    chapter = f"{first.chapter} {CHAPTERS.get(first.chapter, 'Own scenarios')}"
    allure_page.begin()
    allure.label(ids=marks.ids, chapter=chapter, titles={s.id: s.title for s in marks.scenarios}, kind=marks.kind)


def finish(item: pytest.Item, record: ScenarioRecord) -> None:
    run, play = item.config.stash[RUN], record.measured.play
    titles = {scenario.id: scenario.title for scenario in item.stash[MARKS].scenarios}
    outages = run.facts.get("outages")
    faults = outages.get(play, ()) if isinstance(outages, dict) else ()
    picture = ""
    with contextlib.suppress(OSError):
        picture = (run.folder / "scenarios" / f"{play}.svg").read_text(encoding="utf-8") if play else ""
    allure_page.show(title_of(record), page_of(record, titles, faults, picture))
