"""Describes a scenario to Allure: its title and labels when it begins, and its page when it has ended."""

from __future__ import annotations

import contextlib
from base64 import b64encode
from collections.abc import Mapping, Sequence

import pytest

from pytest_rmqha import features
from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.runtest import recorder
from pytest_rmqha.plugin.stash import RUN, SETTINGS
from pytest_rmqha.report.allure import allure
from pytest_rmqha.report.html import content, manual
from pytest_rmqha.report.html.rendering import render
from pytest_rmqha.report.locales.translator import LANGUAGES
from pytest_rmqha.results.model import FaultOutage, ScenarioRecord
from pytest_rmqha.results.verdict.problems import collect_test_problems
from pytest_rmqha.results.verdict.repairs import mark_faults
from pytest_rmqha.results.verdict.upgrade import list_repeating_checks, omit_upgrade_findings
from pytest_rmqha.scenarios.catalogue import CATALOGUE, CHAPTERS


def begin(item: pytest.Item) -> None:
    marks = item.stash[MARKS]
    titles = {scenario.id: scenario.title for scenario in marks.scenarios}
    heading = "; ".join(f"{name}: {title}" for name, title in titles.items())
    number = marks.scenarios[0].chapter
    chapter_title = CHAPTERS[number] if marks.ids[0] in CATALOGUE else "User-defined scenarios"
    chapter = f"{number} {chapter_title}"
    if not allure.begin_scenario(heading, chapter):
        return

    allure.label(ids=marks.ids, chapter=chapter, titles=titles, kind=marks.kind)
    shard = item.config.stash[SETTINGS].shard
    if shard and marks.runs_in_every_shard:
        allure.distinguish(str(shard))


def finish(item: pytest.Item, record: ScenarioRecord) -> None:
    if not allure.is_active():
        return
    if step := record.upgrade:
        ids = " ".join(record.ids)
        allure.set_title(f"{ids}: step {step.number} of {step.step_count}: {step.title}")
    if problems := collect_test_problems(record):
        allure.set_failure(record.nodeid, "\n".join(sanitise(problem.message) for problem in problems))
    run = item.config.stash[RUN]
    experiment = record.measured.experiment
    titles = {scenario.id: scenario.title for scenario in item.stash[MARKS].scenarios}
    faults = run.facts.get("outages", {}).get(experiment, ())
    svg = ""
    if experiment:
        with contextlib.suppress(OSError):
            svg = (run.folder / "scenarios" / f"{experiment}.svg").read_text(encoding="utf-8")
    allure.set_description(render_scenario(record, titles, faults, svg))


def describe_stack(config: pytest.Config, *, is_final: bool = False) -> None:
    """Write the environment. It ``is_final`` once the stack has been torn down."""
    facts = dict(config.stash[RUN].facts["stack"])
    settings = config.stash[SETTINGS]
    if settings.upgrade_first and settings.upgrade_steps:
        target = settings.upgrade_steps[-1].after.version
        facts["upgrade"] = f"these are the initial versions; the scenarios after the upgrade run on RabbitMQ {target}"
    if config.stash[RUN].facts.get("servers"):
        manifest = recorder.build_manifest(config, (), None)
        facts = features.load("add_servers_to_allure")(facts, manifest, is_final=is_final)
    allure.write_environment(config.getoption("allure_report_dir", None), facts)


def render_scenario(record: ScenarioRecord, titles: Mapping[str, str], faults: Sequence[FaultOutage], svg: str) -> str:
    """Render the page, always in English. ``titles`` maps the test's ids to titles; ``svg`` is its chart, or empty."""
    step_row = features.load("tabulate_step")(record.upgrade, record) if record.upgrade else {}
    return render(
        "scenario.html",
        words=LANGUAGES["en"],
        content=content,
        record=record,
        scenarios=[(name, title, manual.build_url(name)) for name, title in titles.items()],
        faults=mark_faults(faults, [record]),
        step_row=step_row,
        list_problems=collect_test_problems,
        without_findings=omit_upgrade_findings([record]),
        repeating_checks=list_repeating_checks([record]),
        chart=b64encode(svg.encode()).decode(),
    )
