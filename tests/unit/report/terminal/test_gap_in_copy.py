"""The terminal names a gap as the copy's, with its lines and the way to fill it."""

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.difference import DifferenceKind, make_missing_part
from pytest_rmqha.report.terminal.final_line import format_final_lines
from pytest_rmqha.results.model import Error
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.known_runs import check, record, run, undecided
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


def test_final_line_names_each_scenario_that_a_gap_leaves_undecided():
    records = [PASSED, leave_undecided("G7", EAST), leave_undecided("V4", EAST, WEST)]

    incomplete, final = format_final_lines(assess(run(*records, missing_parts=[EAST, WEST])))

    assert incomplete == "The run is also incomplete: the copy lacks nmap (east/probe.sh:2, west/probe.sh:2)."
    assert final.startswith(
        "UNDECIDED: no scenario failed, but a gap in the copy prevents a verdict on G7 V4: HAProxy cannot be judged. "
        "See east/probe.sh:2."
    )
    assert "--rmq-resume" not in final


def test_final_line_does_not_blame_a_gap_for_an_unsupported_setting():
    records = [PASSED, leave_undecided("G7", EAST), undecided("G8", "UnsupportedSetting")]

    assert "a gap in the copy prevents a verdict on G7: " in format_final_lines(assess(run(*records)))[-1]


def test_final_line_names_no_scenario_if_a_gap_prevents_the_start():
    final = format_final_lines(assess(run(leave_undecided("G6", EAST))))[-1]

    assert "a gap in the copy prevents a verdict: HAProxy cannot be judged." in final


def test_summary_has_one_line_for_a_gap_that_several_balancers_share():
    lines = summarise(PASSED, missing_parts=[EAST, WEST, EAST, make_gap("east/notify.sh", "jq")])

    assert [line for line in lines if line.startswith("missing:")] == [
        "missing: east/probe.sh:2 (also west): the copy does not have nmap. Add it.",
        "missing: east/notify.sh:2: the copy does not have jq. Add it.",
    ]
