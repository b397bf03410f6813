"""The wording and the layout of a run's reports. After an intended change, run ``make snapshots``."""

from dataclasses import replace

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.difference import DifferenceKind, make_missing_part
from pytest_rmqha.model.findings.known_risks import MIRRORED_RACE
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note
from pytest_rmqha.model.waits import Precision, WaitLength
from pytest_rmqha.results.model import Check, Deselected, Error, Setting
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION
from tests.support import reports
from tests.support.sample_runs import KILL, LONG_STALL, RUNS, UNEXPLAINED
from tests.support.snapshots import check_snapshot
from tests.support.summaries import LOSS, make_failed_record, make_manifest, make_record

COLUMNS = 100
GAP = make_missing_part(
    DifferenceKind.PROGRAM, "nmap", Location("east/probe.sh", 2, why="the copy does not have nmap", fix="Add it.")
)
BROKER_BUG = Error("InvariantNotUpheld", "mq1 is away", known_defects=("its boot hangs",))
WORST_CASE = Check("x", "failed", "HAProxy can take 19 s to mark it DOWN", 19.0, "s", 15, is_worst_case=True)


def leave_undecided(error):
    return replace(make_record("G7"), outcome="undecided", exception=error)


def leave_out(code, **details):
    return [Deselected("t.py::test_P2", ("P2",), code.replace("_", " "), code=code, **details)]


RARE_RUNS = {
    "a bug of the broker, and a loss": make_manifest(make_failed_record("N1", exception=BROKER_BUG, lost=3)),
    "one line explains two failures": make_manifest(
        *(make_failed_record(name, LOSS, play="kill", lost=54) for name in ("G4", "G5"))
    ),
    "two failures without a remedy": make_manifest(UNEXPLAINED, make_failed_record("V11", WORST_CASE)),
    "an outage that the run cut short": make_manifest(
        make_failed_record("V4", replace(LONG_STALL, is_lower_limit=True), outage=32.0, is_lower_limit=True)
    ),
    "a gap in the copy": make_manifest(
        KILL, leave_undecided(Error("GapInCopy", "HAProxy cannot be judged", (GAP.location,))), missing_parts=[GAP]
    ),
    "an unsupported setting": make_manifest(
        KILL, leave_undecided(Error("UnsupportedSetting", "the delay is too long"))
    ),
    "a demonstration without its effect": make_manifest(
        KILL, replace(make_failed_record("S1", Check("x", "failed", "nothing was lost")), kind=DEMONSTRATION)
    ),
    "a failure in the resumed run": make_manifest(KILL, left_out=leave_out("failed_earlier", run="run-0")),
    "a shard": make_manifest(KILL, left_out=leave_out("shard", shard="2/3")),
    "a selection, on a stack that is kept": make_manifest(
        KILL, left_out=leave_out("not_selected"), kept=["AMQP 198.18.5.100:5672"]
    ),
    "one broker": make_manifest(KILL, settings={"topology": Setting("1node")}),
    "a stored run with mirrors": make_manifest(replace(KILL, notes=(Note(KNOWN_RISK, MIRRORED_RACE),))),
    "a late message": make_manifest(make_record("V2", outage=3.0, longest_delay=WaitLength(95, Precision.AT_MOST))),
}


@pytest.mark.parametrize("name", RUNS)
def test_summaries_of_a_run(name):
    run = RUNS[name]
    sections = {
        "terminal": reports.render_terminal(run, width=COLUMNS),
        "Markdown": reports.render_markdown(run),
        "annotations": reports.render_github(run),
        "sign-off, first page": reports.render_first_page(run),
        "Allure": reports.render_allure(run),
    }

    check_snapshot(f"run-{name}", sections)


@pytest.mark.parametrize("name", ["conditions", "failing"])
def test_details_of_a_run(name):
    run = RUNS[name]
    sections = {
        "terminal, with -v": reports.render_terminal(run, width=COLUMNS, verbose=True),
        "sign-off, later pages": reports.render_later_pages(run),
        "sign-off, first page in Chinese": reports.render_first_page(run, "zh"),
    }

    check_snapshot(f"run-{name}-details", sections)


def test_terminal_of_rare_runs():
    sections = {name: reports.render_terminal(run, width=COLUMNS) for name, run in RARE_RUNS.items()}

    check_snapshot("rare-runs", sections)
