"""The terminal names a gap as the copy's, with its lines and the way to fill it."""

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.difference import DifferenceKind, make_missing_part
from pytest_rmqha.results.model import Error
from tests.support.known_runs import check, record, run, undecided
from tests.support.reports import (
    list_missing,
    render_json,
)
from tests.support.summaries import summarise

PASSED = record("G6", check("delivery", "passed"))


def make_gap(file, program="nmap"):
    location = Location(file, 2, why=f"the copy does not have {program}", fix="Add it.")
    return make_missing_part(DifferenceKind.PROGRAM, program, location)


EAST = make_gap("east/probe.sh")
WEST = make_gap("west/probe.sh")


def leave_undecided(scenario, *gaps):
    error = Error("GapInCopy", "HAProxy cannot be judged", locations=tuple(gap.location for gap in gaps))
    return record(scenario, outcome="undecided", exception=error)


def test_summary_names_each_scenario_that_a_gap_leaves_undecided():
    records = [PASSED, leave_undecided("G7", EAST), leave_undecided("V4", EAST, WEST)]

    result = render_json(run(*records, missing_parts=[EAST, WEST]))

    assert result["verdict"] == "UNDECIDED"
    assert list_missing(result["summary"], "G7", "V4", "nmap", "east/probe.sh:2", "west/probe.sh:2") == []
    assert "resume" not in result["summary"]


def test_summary_does_not_blame_a_gap_for_an_unsupported_setting():
    summary = render_json(run(PASSED, leave_undecided("G7", EAST), undecided("G8", "UnsupportedSetting")))["summary"]

    assert "G7" in summary
    assert "G8" not in summary


def test_gap_that_several_balancers_share_is_explained_once():
    other = make_gap("east/notify.sh", "jq")

    text = "\n".join(summarise(PASSED, missing_parts=[EAST, WEST, EAST, other], width=1000))

    assert [text.count(gap.location.why) for gap in (EAST, other)] == [1, 1]
