"""The final line and the cover count what was assumed or not tested, and advise a resume only where it can help."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.importers.describe import Description
from pytest_rmqha.model.findings.notes import ASSUMPTION, KNOWN_RISK, LOSS_BY_DESIGN, NOT_TESTED, TESTED, Note
from pytest_rmqha.report.ci.markdown import format_markdown
from pytest_rmqha.report.html import page
from pytest_rmqha.report.html.document import build_document
from pytest_rmqha.report.terminal.final_line import format_final_lines
from pytest_rmqha.results.model import Deselected, Error, Setting
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE
from tests.support.manifests import manifest, parse, scenario

NOTES = (
    Note(KNOWN_RISK, "a race", ("policy a", "policy b")),
    Note(ASSUMPTION, "a user is added later"),
    Note(LOSS_BY_DESIGN, "a cache", ("queue c",)),
    Note(NOT_TESTED, "no route", ("queue d", "queue e")),
    Note(NOT_TESTED, "partitions"),
    Note(TESTED, "loaded", ("queue f",)),
)
COUNTS = "1 weakness, 5 assumptions, 1 lossy queue, 3 untested items"
SINGLE = "High availability was not tested, because the stack has one broker."


def run_of(outcome="passed", ids=("N1",), changes=None, **fields):
    tests = [scenario(name, outcome, ids=ids) for name in ("t.py::a", "t.py::b")]
    run = parse(manifest("run-1", *tests, **{"promises": [], **fields}))
    return run.model_copy(update={"scenarios": [replace(record, **changes or {}) for record in run.scenarios]})


@pytest.mark.parametrize(("outcome", "start"), [("passed", "SAFE: every scenario passed."), ("failed", "NOT SAFE: ")])
def test_each_caveat_is_counted_once_and_listed(tmp_path, outcome, start):
    deployment = Description("shop", (), "", "", assumptions=("a guess",), substitutions=("one", "two", "the third"))
    run = run_of(outcome, changes={"notes": NOTES}).model_copy(update={"deployment": deployment})
    page.write(run, tmp_path)

    [line] = format_final_lines(assess(run))

    assert line.startswith(start)
    assert line.endswith(f" The report lists what was assumed or not tested: {COUNTS}.")
    assert COUNTS in format_markdown(build_document(run, tmp_path, "en"))
    for report in ((tmp_path / "verdict.html").read_text(), format_markdown(build_document(run, tmp_path, "en"))):
        assert [text for text in ("a race", "a guess", "the third", "queue e") if text not in report] == []


@pytest.mark.parametrize("fields", [{"settings": {"topology": "1node"}}, {"ids": ("B13",)}])
def test_a_safe_single_broker_says_that_high_availability_was_not_tested(tmp_path, fields):
    run = run_of(**fields)
    page.write(run, tmp_path)

    [line] = format_final_lines(assess(run))

    assert (assess(run).exit_code, line[:5]) == (SAFE, "SAFE:")
    assert line.endswith(SINGLE)
    assert SINGLE in (tmp_path / "verdict.html").read_text()


@pytest.mark.parametrize("status", [1, 2])
def test_an_unsupported_setting_is_undecided_and_named_once(status):
    error = Error("UnsupportedSetting", "no virtual host can be added.", (Location("shop/rabbitmq.conf", 7),))
    run = run_of("undecided", changes={"exception": error}, not_reached=["t.py::c"], exit_status=status)

    assert assess(run).exit_code == NO_VERDICT
    assert format_final_lines(assess(run))[-1] == (
        "UNDECIDED: no scenario failed, but this configuration prevents a verdict: no virtual host can be added. "
        "See shop/rabbitmq.conf:7. Tested: the reference stack (3node)."
    )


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

    assert ("--rmq-resume=run-1" in format_final_lines(assess(run))[-1]) == is_advised


@pytest.mark.parametrize(("code", "is_said"), [("not_applicable", True), ("shard", False)])
def test_verdict_says_that_power_cuts_do_not_apply(code, is_said):
    power_cut = Deselected(nodeid="t.py::c", ids=("G20",), reason="requires disc nodes only", code=code)
    settings = {"disks": Setting(value="auto", source="default")}

    line = format_final_lines(assess(run_of().model_copy(update={"left_out": [power_cut], "settings": settings})))[-1]

    assert ("Power cuts were not tested." in line) is is_said
    assert line.startswith("SAFE") is is_said
