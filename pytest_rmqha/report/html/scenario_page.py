"""Renders the description of one test for the Allure report, which is always in English."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping, Sequence

from pytest_rmqha.report.html import content, manual
from pytest_rmqha.report.html.rendering import render
from pytest_rmqha.report.locales.translator import LANGUAGES
from pytest_rmqha.results.model import FaultOutage, ScenarioRecord


def render_scenario(record: ScenarioRecord, titles: Mapping[str, str], faults: Sequence[FaultOutage], svg: str) -> str:
    """``titles`` maps the ids of the test to their titles. ``svg`` is the timeline chart, or empty."""
    return render(
        "scenario.html",
        words=LANGUAGES["en"],
        content=content,
        record=record,
        scenarios=[(name, title, manual.build_url(name)) for name, title in titles.items()],
        faults=faults,
        chart=b64encode(svg.encode()).decode(),
    )
