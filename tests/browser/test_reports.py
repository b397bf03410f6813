"""Opens ``verdict.html`` and the real Allure's report of runs on a fake stack."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from pytest_rmqha import cli
from tests.plugin.bad_input import machine
from tests.plugin.conftest import CONFTEST, HEAD, REQUIRE_NO_PROMISES

RISK = "a risk with <img src=missing.png> and **stars**"
SCENARIOS = f"""{HEAD}
import os
from unittest.mock import Mock

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.execution import leasing, overload
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note
from pytest_rmqha.plugin.runtest import stage_fixture
from pytest_rmqha.plugin.runtest.notes import add_notes
from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK
from pytest_rmqha.testing import nothing_confirmed_is_lost, verify
from tests.support.doubles.fake_publishing import publish
from tests.support.doubles.fakes import FakeClient, FakeStack, World

@pytest.fixture
def stage(request):
    leasing.STEADY_AFTER = seconds(0)
    overload.CpuMonitor.describe_overload = Mock(return_value="")
    stage_fixture.make_ready = Mock()
    stage_fixture.reduce_queues = Mock()
    stack = request.config.stash[STACK] = FakeStack(World(), FakeClient())
    stack.dump = Mock()
    yield stage_fixture.rmq_stage.__wrapped__(request, stack)
    del request.config.stash[STACK]

@pytest.mark.rmq_scenario("N1")
@pytest.mark.rmq_safety_checks
def test_publishing(request, stage):
    add_notes(request.node, Note(KNOWN_RISK, {RISK!r}))
    workload = publish(stage, lost=int(os.environ["LOST"]), collect=False)
    verify(workload.collect(), nothing_confirmed_is_lost)

@pytest.mark.rmq_scenario("N2")
def test_other():
    holds()
"""
LOST_MESSAGES = {"SAFE": "0", "NOT SAFE": "7", "INCOMPLETE": "0"}
KILL_RESULTS = {"SAFE": "passed", "NOT SAFE": "FAILED", "INCOMPLETE": "passed"}
VERDICTS = (
    pytest.param("SAFE", marks=pytest.mark.slow),
    pytest.param("NOT SAFE", marks=pytest.mark.slow),
    "INCOMPLETE",
)
APPLICATION_SCRIPT = re.compile(r'<script[^>]* src="data:text/javascript[^>]*></script>')
"""Matches ``<script src="data:text/javascript;base64,..."></script>``, which comes before the report's data."""


@dataclass(frozen=True)
class Reports:
    allure: Path
    document: Path


BuildReports = Callable[[str], Reports]


@pytest.fixture(scope="module")
def build_reports(browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> BuildReports:
    """Provide a function that returns the reports of a run with the given verdict."""

    @cache
    def build(verdict: str) -> Reports:
        folder = tmp_path_factory.mktemp("run")
        (folder / "conftest.py").write_text(CONFTEST + REQUIRE_NO_PROMISES)
        (folder / "test_scenarios.py").write_text(SCENARIOS)
        selection = ["-ktest_publishing"] if verdict == "INCOMPLETE" else []
        environment = {
            "PATH": os.environ["PATH"],
            "DOCKER_HOST": "unix:///nonexistent/docker.sock",
            "LOST": LOST_MESSAGES[verdict],
        }
        session = machine.run("session", ["--alluredir=results", *selection], folder, environment)
        assert f"\n{verdict}: " in session.out, session.text
        assert cli.main(["report", "allure", str(folder / "results")]) == 0
        [document] = folder.glob("reports/*/verdict.html")
        return Reports(folder / "allure-report/index.html", document)

    return build


def find_value(page: Page, name: str) -> Locator:
    """Return the value of a row in Allure's environment."""
    return page.get_by_text(name, exact=True).locator("xpath=following-sibling::*")


@pytest.mark.parametrize("verdict", VERDICTS)
def test_allure_shows_the_verdict(page: Page, build_reports: BuildReports, verdict: str) -> None:
    page.goto(build_reports(verdict).allure.as_uri())

    expect(find_value(page, "verdict")).to_have_text(verdict)
    expect(find_value(page, "faults")).to_contain_text(f"Broker killed: {KILL_RESULTS[verdict]}")
    expect(find_value(page, "next")).to_be_visible()
    expect(find_value(page, "messages_lost")).to_contain_text(LOST_MESSAGES[verdict])
    expect(find_value(page, "longest_outage")).to_contain_text("from a single failure")
    expect(page.locator(".widget", has_text="Suites").get_by_text("1 Node failure")).to_be_visible()
    passed_share = page.locator(".chart__caption").text_content()
    assert (passed_share == "100%") == (verdict == "SAFE")

    page.locator(".widget", has_text="messages_lost").get_by_text("Show all").click()
    expect(find_value(page, "tested_stack")).to_contain_text("topology 3node")
    expect(page.get_by_text("Allure also counts the verdict")).to_be_visible()
    expect(page.get_by_text(RISK)).to_be_visible()
    expect(page.get_by_text("real servers and their network")).to_be_visible()

    page.locator(".side-nav").get_by_text("Suites").click()
    page.locator(".node__name", has_text=f"Verdict: {verdict}").click()
    page.locator(".node__leaf", has_text="Verdict").click()
    expect(page.locator(".description__text").get_by_text(RISK)).to_be_visible()

    page.locator(".side-nav").get_by_text("Run", exact=True).click()
    expect(page.locator(".description__text")).to_be_hidden()
    page.get_by_text("verdict.html", exact=True).click()
    expect(page.frame_locator("iframe").locator(".banner .state")).to_have_text(verdict)


@pytest.mark.slow
def test_allure_shows_the_plot_of_a_failure(page: Page, build_reports: BuildReports) -> None:
    page.goto(build_reports("NOT SAFE").allure.as_uri())

    page.locator(".side-nav").get_by_text("Suites").click()
    page.locator(".node__name", has_text="1 Node failure").click()
    page.get_by_text("N1: ").click()
    page.get_by_text("timeline.svg").click()

    plot = page.locator(".attachment-preview img")
    expect(plot).to_be_visible()
    expect(plot).not_to_have_js_property("naturalWidth", 0)


@pytest.mark.slow
def test_allure_waits_for_its_data(page: Page, build_reports: BuildReports, tmp_path: Path) -> None:
    """A busy browser pauses between Allure's script and its data. Many small scripts force such pauses."""
    pause = '<script src="data:text/javascript,for(let end=Date.now()+20;Date.now()<end;);//{}"></script>'
    delay = "".join(pause.format(number) for number in range(50))
    html = build_reports("SAFE").allure.read_text()
    slow_html, count = APPLICATION_SCRIPT.subn(lambda script: script[0] + delay, html)
    assert count == 1
    slow_report = tmp_path / "index.html"
    slow_report.write_text(slow_html)

    page.goto(slow_report.as_uri())

    expect(page.get_by_text("messages_lost")).to_be_visible()


@pytest.mark.parametrize("verdict", VERDICTS)
def test_document_shows_the_verdict(page: Page, build_reports: BuildReports, verdict: str) -> None:
    page.goto(build_reports(verdict).document.as_uri())

    expect(page.locator(".banner .state")).to_have_text(verdict)
    expect(page.locator(".faults tr", has_text="Broker killed")).to_contain_text(KILL_RESULTS[verdict])
    expect(page.locator(".faults tr", has_text="Network cut")).to_contain_text("not tested")
    expect(page.locator(".cover").get_by_text(RISK)).to_be_visible()


@pytest.mark.slow
def test_document_links_to_the_plot_of_a_failure(page: Page, build_reports: BuildReports) -> None:
    page.goto(build_reports("NOT SAFE").document.as_uri())

    expect(page.locator(".cause-list")).to_be_visible()
    expect(page.locator(".failure")).to_be_hidden()
    page.get_by_text("Failed tests").click()
    page.locator(".failure").get_by_role("link", name=".svg").click()

    expect(page.locator("svg:root")).to_contain_text("test_publishing")


@pytest.mark.slow
def test_allure_has_a_category_for_each_cause(page: Page, build_reports: BuildReports) -> None:
    page.goto(build_reports("NOT SAFE").allure.as_uri())

    categories = page.locator(".widget", has_text="Categories")
    expect(categories.get_by_text("1. A queue no longer had messages that it had confirmed")).to_be_visible()
