"""The final line and the cover count what was assumed or not tested, and advise a resume only where it can help."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.importers.describe import Description
from pytest_rmqha.model.findings.notes import ASSUMPTION, KNOWN_RISK, LOSS_BY_DESIGN, NOT_TESTED, TESTED, Note
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.caveats import count_caveats
from pytest_rmqha.results.model import Deselected, Error, Setting
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE
from tests.support.manifests import manifest, parse, scenario
from tests.support.reports import (
    SUMMARIES,
    list_missing,
    render_json,
    render_last_line,
    render_later_pages,
    render_markdown_text,
)

NOTES = (
    Note(KNOWN_RISK, "a race", ("policy a", "policy b")),
    Note(ASSUMPTION, "a user is added later"),
    Note(LOSS_BY_DESIGN, "a cache", ("queue c",)),
    Note(NOT_TESTED, "no route", ("queue d", "queue e")),
    Note(NOT_TESTED, "partitions"),
    Note(TESTED, "loaded", ("queue f",)),
)


def run_of(outcome="passed", ids=("N1",), changes=None, **fields):
    tests = [scenario(name, outcome, ids=ids) for name in ("t.py::a", "t.py::b")]
    run = parse(manifest("run-1", *tests, **{"promises": [], **fields}))
    return run.model_copy(update={"scenarios": [replace(record, **changes or {}) for record in run.scenarios]})


@pytest.mark.parametrize(("outcome", "verdict"), [("passed", "SAFE"), ("failed", "NOT SAFE")])
def test_each_caveat_is_counted_once_and_listed(outcome, verdict):
    deployment = Description("shop", (), "", "", assumptions=("a guess",), substitutions=("one", "two", "the third"))
    run = run_of(outcome, changes={"notes": NOTES}).model_copy(update={"deployment": deployment})

    assert render_json(run)["verdict"] == verdict
    assert count_caveats(run) == {KNOWN_RISK: 1, ASSUMPTION: 5, LOSS_BY_DESIGN: 1, NOT_TESTED: 3}
    for report in (render_later_pages(run), render_markdown_text(run)):
        assert list_missing(report, "a race", "a guess", "the third", "queue e") == []


@pytest.mark.parametrize("fields", [{"settings": {"topology": "1node"}}, {"ids": ("B13",)}])
@pytest.mark.parametrize("render", SUMMARIES.values(), ids=SUMMARIES)
def test_a_safe_single_broker_says_that_high_availability_was_not_tested(fields, render):
    run = run_of(**fields)

    assert (assess(run).exit_code, assess(run).verdict) == (SAFE, "safe")
    assert ENGLISH("single_broker") in render(run)


@pytest.mark.parametrize("status", [1, 2])
def test_an_unsupported_setting_is_undecided_and_named_once(status):
    error = Error("UnsupportedSetting", "no virtual host can be added.", (Location("shop/rabbitmq.conf", 7),))
    run = run_of("undecided", changes={"exception": error}, not_reached=["t.py::c"], exit_status=status)

    assert assess(run).exit_code == NO_VERDICT
    line = render_last_line(run)
    assert line.startswith("UNDECIDED:")
    assert [line.count(part) for part in (error.message, "shop/rabbitmq.conf:7")] == [1, 1]


@pytest.mark.parametrize(
    ("fields", "is_advised"),
    [
        ({}, True),
        ({"changes": {"exception": Error("NoVerdict", "starved")}}, True),
        ({"changes": {"exception": Error("UserInputError", "a bad file")}}, False),
        ({"changes": {"kind": "demonstration", "outcome": "failed"}}, False),
        ({"uncollected": ["test_broken.py"]}, False),
        ({"refused": ["haproxy.cfg:3: error: unknown keyword"]}, False),
        ({"exit_status": 4}, False),
        ({"changes": {"outcome": "skipped"}}, False),
        ({"missing_parts": [{"kind": "file", "name": "a", "version": "", "location": {"file": "a.conf"}}]}, False),
    ],
)
def test_resume_is_advised_only_where_the_same_input_can_become_safe(fields, is_advised):
    run = run_of("undecided", not_reached=["t.py::c"], **fields)
    run.scenarios.append(replace(run.scenarios[0], nodeid="t.py::d", kind="promise", outcome="undecided"))

    assert ("resume=run-1" in render_last_line(run)) == is_advised


@pytest.mark.parametrize(("code", "is_said"), [("not_applicable", True), ("shard", False)])
def test_verdict_says_that_power_cuts_do_not_apply(code, is_said):
    power_cut = Deselected(nodeid="t.py::c", ids=("G20",), reason="requires disc nodes only", code=code)
    settings = {"disks": Setting(value="auto", source="default")}

    line = render_last_line(run_of().model_copy(update={"left_out": [power_cut], "settings": settings}))

    assert (ENGLISH("power_cuts_untested") in line) is is_said
    assert line.startswith("SAFE") is is_said
