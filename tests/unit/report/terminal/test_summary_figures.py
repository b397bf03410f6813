"""Each figure of a summary says what it is and agrees with the scenarios', and no sentence ends inside a name."""

from __future__ import annotations

import re
from itertools import product
from pathlib import Path

import pytest

from pytest_rmqha.base.text.clauses import keep_first_clauses
from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.model.waits import Precision, WaitLength
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.final_line import format_final_lines, format_last_line
from pytest_rmqha.report.wording.ordinary import list_client_rows
from pytest_rmqha.report.wording.overview import list_fault_rows
from pytest_rmqha.results.model import FAILED, Check, FaultOutage, Manifest
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict import repairs
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.reports import (
    list_figures,
    list_missing,
    render_json,
    render_last_line,
)
from tests.support.summaries import make_failed_record, make_manifest, make_record

OLD_RUNS = Path(__file__).parents[2] / "results" / "runs" / "old_runs"
SECONDS = re.compile(r"(\d+(?:\.\d+)?) s\b")  # "48 s" or "80.2 s"
BOUNDS = re.compile(ENGLISH("wait_at_most", time=r"(\d+) s"))  # "at most 48 s"
BOUND = WaitLength(47.985, Precision.AT_MOST)
VIP_MOVE = make_record("V1", play="stop", outage=1.1, ordinary_outage=BOUND)


def list_runs() -> list[Manifest]:
    """Return the stored runs, and one for each way in which another test's figures can relate to a bound."""
    runs = [read_manifest(folder, asked_by="the test", with_ledgers=False) for folder in OLD_RUNS.glob("format-*")]
    for tuned, ordinary, needed_repair in product((2.0, 46.0, 78.0), (3.0, 50.0, 80.2), (False, True)):
        figures = {"outage": tuned, "ordinary_outage": WaitLength(ordinary), "needed_repair": needed_repair}
        for scenario in ("V2", "V6"):  # V2 shares its row with V1
            runs.append(make_manifest(VIP_MOVE, make_record(scenario, play="other", **figures)))
    return runs


def test_no_summary_figure_is_lower_than_a_scenarios() -> None:
    for run in list_runs():
        measured = [record.measured for record in run.scenarios if record.kind == "promise"]
        outage = max((figures.outage or 0.0 for figures in measured), default=0.0)
        ordinary = max((figures.ordinary_outage.seconds for figures in measured if figures.ordinary_outage), default=0)
        last_line = format_last_line(assess(run))
        rows = " ".join(row.outage for row in list_fault_rows(ENGLISH, assess(run)))
        clients = dict(list_client_rows(ENGLISH, run)).get(ENGLISH("ordinary_clients"), "")

        for text, longest in ((last_line, outage), (rows, outage), (clients, ordinary)):
            figures = [float(figure) for figure in SECONDS.findall(text)]
            is_endless = ENGLISH("outage_without_end") in text or ENGLISH("no_recovery") in text
            assert not figures or is_endless or max(figures) >= round(longest, 1), text
        for text in (last_line, *format_final_lines(assess(run))):
            assert all(int(bound) >= ordinary for bound in BOUNDS.findall(text)), text


def test_bound_names_its_test_and_is_followed_by_a_longer_measurement() -> None:
    split = make_record("V6", play="split", outage=78.0, ordinary_outage=WaitLength(80.152), needed_repair=True)
    held = make_record("V2", play="kill", outage=3.0, longest_delay=WaitLength(185, Precision.AT_MOST))

    (_, clients), (_, delay) = list_client_rows(ENGLISH, make_manifest(VIP_MOVE, split, held))

    assert list_figures(clients) == [48, 1.1, 80.2]
    assert list_missing(clients, "V1", "V6") == []
    assert BOUNDS.findall(clients) == ["48"]
    assert BOUNDS.findall(delay) == ["185"]


@pytest.mark.parametrize("is_lower_limit", [True, False])
def test_outage_that_was_cut_short_bounds_no_other_wait(is_lower_limit: bool) -> None:
    waits = {"ordinary_outage": BOUND, "longest_delay": WaitLength(185, Precision.AT_MOST)}
    record = make_record("V2", play="kill", outage=22.0, is_lower_limit=is_lower_limit, **waits)

    rows = list_client_rows(ENGLISH, make_manifest(record))

    assert len([text for _, text in rows if BOUNDS.search(text)]) == (0 if is_lower_limit else 2)


@pytest.mark.parametrize("is_cut_short", [True, False])
def test_outage_is_no_recovery_only_after_the_timers(monkeypatch: pytest.MonkeyPatch, is_cut_short: bool) -> None:
    title = "haproxy killed on lb1"
    note = Event(at=90.0, kind=EventKind.NOTE, subject=title, text="", data={"cut_short": is_cut_short})
    monkeypatch.setattr(repairs, "outages", lambda *_: [FaultOutage(title, waited_until_repair=90.0)])
    monkeypatch.setattr(repairs, "_is_recovery_ruled_out", lambda *_: True)
    faults = repairs.add_waits([FaultOutage(title, 91.0)], [None], [note])  # type: ignore[list-item]
    stall = Check("publishing_stalls_for_at_most(15 s)", FAILED, "it stalled", value=91.0, limit=15.0, unit="s")
    record = make_failed_record("V4", stall, play="kill", outage=91.0)

    run = repairs.mark_run(make_manifest(record, outages={"kill": faults}))

    [experiment] = render_json(run)["experiments"]
    figure = ENGLISH.outage(91.0, needed_repair=not is_cut_short, is_lower_limit=is_cut_short)
    assert (experiment["is_lower_limit"], experiment["needed_repair"]) == (is_cut_short, not is_cut_short)
    assert figure in render_last_line(run)
    [cell] = [row.outage for row in list_fault_rows(ENGLISH, assess(run)) if row.has_figures]
    assert cell == (figure if is_cut_short else ENGLISH("outage_without_end"))
    assert run.scenarios[0].checks[0].needed_repair is not is_cut_short


def test_no_sentence_ends_inside_a_name() -> None:
    name = "quorum queue capture-results in vhost lab"
    for padding in range(0, 200, 7):
        first = f"{'x' * padding} {name} had no leader (limit 15 s; agreed)".strip()
        message = f"{first}; this also counts for {name}. See {name}"
        run = make_manifest(make_failed_record("G4", Check("led", FAILED, message)))

        line = render_last_line(run)

        assert first in line
        assert line.count(name.split()[0]) == line.count(name)


def test_endless_clause_is_cut_between_words() -> None:
    assert keep_first_clauses("capture-results " * 100, 140).endswith(" capture-results [...]")
