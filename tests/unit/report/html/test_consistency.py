"""The terminal summary and the sign-off document report the same figures and the same problems."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.report.ci.markdown import format_markdown
from pytest_rmqha.report.html import page
from pytest_rmqha.report.html.cover import build_cover
from pytest_rmqha.report.html.document import build_document
from pytest_rmqha.results.model import Check, Error, Manifest, ScenarioRecord
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION
from tests.support.summaries import LOSS, make_failed_record, make_record, read_first_row, summarise

NO_LOSS = Check("nothing_confirmed_is_lost", "passed", "", 0, "messages", 0, total=90)
STALL = Check("publishing_stalls_for_at_most", "passed", "", 12.0, "s", 15)
DEMONSTRATED = make_record("N15", DEMONSTRATION, play="kill", outage=90.0, lost=500)


def render(folder: Path, *records: ScenarioRecord) -> tuple[list[str], str]:
    """Return the headline figures and the markup."""
    doc = page.write(Manifest(run="r", settings={}, scenarios=list(records), left_out=[]), folder)
    assert doc.describe_counts() in summarise(*records, verbose=True)
    return [figure.value for figure in build_cover(doc).figures], (folder / "verdict.html").read_text(encoding="utf-8")


def test_the_outage_of_a_promise_counts_if_a_demonstration_shares_its_experiment(tmp_path: Path) -> None:
    promise = replace(make_record("N1", play="kill", outage=90.0, lost=500), checks=(NO_LOSS, STALL))
    records = promise, DEMONSTRATED, make_record("N2", play="stop", outage=0.5)

    assert render(tmp_path, *records)[0] == ["12.0 s", "0"]
    assert "no confirmed message was lost. Longest outage: 12.0 s" in summarise(*records)[-1]


def test_the_loss_of_a_promise_counts_if_a_demonstration_shares_its_experiment(tmp_path: Path) -> None:
    records = make_failed_record("N1", replace(NO_LOSS, outcome="failed", value=7), play="kill", lost=507), DEMONSTRATED

    assert render(tmp_path, *records)[0][1] == "7"
    assert "7 confirmed messages were lost" in summarise(*records)[-1]


def test_a_loss_that_no_promise_forbids_is_not_shown_as_zero(tmp_path: Path) -> None:
    allowed = replace(make_record("G4", play="kill", outage=1.0, lost=40), checks=(NO_LOSS,))

    assert render(tmp_path, allowed)[0][1] == "40"
    assert "40 confirmed messages were lost" in summarise(allowed)[-1]


def test_the_losses_of_a_parametrised_test_add_up(tmp_path: Path) -> None:
    records = [replace(make_failed_record("N1", lost=3), nodeid=f"t.py::test_it[{n}]") for n in (1, 2)]

    assert render(tmp_path, *records)[0][1] == read_first_row(summarise(*records)).split()[-3] == "6"


@pytest.mark.parametrize("outcome", ["undecided", "harness", "failed"])
def test_a_workload_without_confirms_has_not_lost_zero_messages(tmp_path: Path, outcome: str) -> None:
    empty = Check("nothing_confirmed_is_lost", "undecided", "not measured: none confirmed")
    unmeasured = replace(make_record("N1", outage=30.0), outcome=outcome, checks=(empty,))

    assert render(tmp_path, unmeasured)[0][1] == "not measured"
    assert read_first_row(summarise(unmeasured)).split()[-4] == "-"


def test_an_accepted_check_does_not_hide_the_error_that_failed_the_test(tmp_path: Path) -> None:
    accepted = replace(STALL, outcome="failed", message="stalled for long", accepted=True)
    audited = make_failed_record("N1", accepted, exception=Error("InvariantNotUpheld", "rmq2 crashed"))

    assert "rmq2 crashed" in render(tmp_path, audited)[1]
    assert "    Seen: queue leader killed: rmq2 crashed (N1)" in summarise(audited)


def test_a_check_with_a_limit_does_not_hide_the_other_checks(tmp_path: Path) -> None:
    served = Check("connections_through_the_vip", "passed", "", 12, "connections", 12, is_minimum=True)
    spread = Check("connections_are_spread", "passed", "every active broker received a share")

    markup = render(tmp_path, replace(make_record("G6"), checks=(served, spread)))[1]

    assert "12, minimum 12" in markup and spread.message in markup


def test_the_markdown_summary_shows_the_fix(tmp_path: Path) -> None:
    manifest = Manifest(run="r", settings={}, scenarios=[make_failed_record("G4", LOSS)], left_out=[])
    assert "<br>**Fix:** remove it\n" in format_markdown(build_document(manifest, tmp_path, "en"))


def test_undecided_check_of_a_failed_test_is_not_headed_as_a_failure() -> None:
    lines = summarise(make_failed_record("V12", LOSS, Check("connecting", "undecided", "not judged")), width=200)

    assert lines[lines.index("    Seen: not judged") - 1].startswith(" 2. Undecided: ")
