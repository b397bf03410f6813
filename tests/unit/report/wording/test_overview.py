"""The table of the four main faults never reads better than the run was, and each report says what to do next."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.model.findings.known_risks import MIRRORED_RACE
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.waits import Precision, WaitLength
from pytest_rmqha.report.html import content, page
from pytest_rmqha.report.locales.translator import ENGLISH, LANGUAGES, Words
from pytest_rmqha.report.wording.overview import RISK_KEYS, list_fault_rows, summarise_risk
from pytest_rmqha.results.model import Check, Deselected, Error, Manifest, ScenarioRecord, ServersReport
from pytest_rmqha.results.verdict.assessment import RunVerdict, assess
from pytest_rmqha.results.verdict.fault_groups import GroupResult, OverviewGroup
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION
from tests.support.features import of_feature
from tests.support.html_pages import FETCHING_TAGS, HOSTILE_TEXT, ParsedPage
from tests.support.summaries import LOSS, make_failed_record, make_record, summarise

KILL = make_record("N1", play="kill", outage=4.0, at_risk=4000)
GATE = (
    KILL,
    make_record("N5", play="kill", outage=4.0, at_risk=4000),
    make_record("G4", play="kill_home", outage=8.0, at_risk=1000),
    make_record("P2", play="cut", outage=9.0, at_risk=2000),
    make_record("B3", play="restart", outage=22.0, at_risk=7000),
    make_record("V2", play="vip", outage=3.0, at_risk=5),
    make_record("G23", play="reload", outage=1.0, at_risk=80),
)
SLOW = Check("x", "failed", "too slow", 9.0, "s", 5)


def make_manifest(*records: ScenarioRecord, **fields: Any) -> Manifest:
    return Manifest(**{"run": "r", "settings": {}, "scenarios": list(records), "left_out": [], **fields})


def read_table(*records: ScenarioRecord, **fields: Any) -> dict[str, tuple[str, str, str, str]]:
    manifest = make_manifest(*records, **fields)
    rows = list_fault_rows(ENGLISH, assess(manifest))
    return {row.fault: (row.at_risk, row.lost, row.outage, row.result_text) for row in rows}


def render(folder: Path, manifest: Manifest, lang: str = "en") -> tuple[ParsedPage, ParsedPage]:
    """Return the first page and the whole document."""
    page.write(manifest, folder, lang=lang)
    markup = (folder / "verdict.html").read_text(encoding="utf-8")
    return ParsedPage(markup.partition("<nav")[0]), ParsedPage(markup)


def test_each_experiment_counts_once_in_one_row() -> None:
    assert read_table(*GATE) == {
        "Broker killed": ("5,000", "0", "8.0 s", "passed"),
        "Network cut": ("2,000", "0", "9.0 s", "passed"),
        "Restart in the wrong order": ("7,000", "0", "22.0 s", "passed"),
        "Virtual IP (VIP) dropped": ("5", "0", "3.0 s", "passed"),
        "Other faults and checks": ("80", "0", "1.0 s", "passed"),
    }


@pytest.mark.parametrize(
    ("name", "fault"), [("P7", "Network cut"), ("V12", "Other faults and checks"), ("X1", "Other faults and checks")]
)
def test_loss_of_any_scenario_shows_in_its_row(name: str, fault: str) -> None:
    table = read_table(*GATE, make_failed_record(name, LOSS, play="lossy", lost=54, outage=30.0))

    assert table[fault][1:] == ("54", "30.0 s", "FAILED")
    assert table["Broker killed"][-1] == "passed"


@pytest.mark.parametrize(
    ("record", "result"),
    [
        (make_failed_record("X1", SLOW, play="kill"), "FAILED"),
        (replace(make_record("N3"), outcome="undecided"), "UNDECIDED"),
        (replace(make_record("N3"), outcome="harness"), "UNDECIDED"),
        (replace(make_record("N3"), outcome="skipped"), "UNDECIDED"),
        (replace(make_record("N3"), outcome="accepted"), "failure accepted"),
        (replace(make_record("N15", DEMONSTRATION, play="kill"), outcome="failed"), "UNDECIDED"),
    ],
)
def test_row_has_the_worst_result_of_its_tests(record: ScenarioRecord, result: str) -> None:
    assert read_table(KILL, record)["Broker killed"][-1] == result


@pytest.mark.parametrize(
    ("fields", "result"),
    [
        ({"left_out": [Deselected("t", ("G4",), "", code="not_selected")]}, "incomplete"),
        ({"left_out": [Deselected("t", ("N1",), "", code="shard", shard="2/2")]}, "incomplete"),
        ({"left_out": [Deselected("t", ("G4",), "", code="failed_earlier", run="q")]}, "FAILED"),
        ({"left_out": [Deselected("t", ("P2",), "", code="not_selected")]}, "passed"),
        ({"left_out": [Deselected("t", ("N3",), "", code="profile", profile="nightly")]}, "passed"),
        ({"promises": ["N1", "G4"]}, "incomplete"),
        ({"not_reached": ["t.py::test_second_test_of_N1"]}, "incomplete"),
    ],
)
def test_row_has_passed_only_if_none_of_its_tests_is_missing(fields: dict[str, Any], result: str) -> None:
    assert read_table(KILL, **fields)["Broker killed"][-1] == result


@pytest.mark.parametrize(
    ("name", "faults"),
    [
        ("V6", ["Virtual IP (VIP) dropped"]),
        ("G19", ["Broker killed"]),
        ("B7", ["Broker killed", "Other faults and checks"]),
        of_feature("servers", "H1", ["Broker killed", "Virtual IP (VIP) dropped"]),
    ],
)
def test_no_row_passes_while_one_of_its_faults_has_failed(name: str, faults: list[str]) -> None:
    table = read_table(*GATE, make_failed_record(name, SLOW, play="slow", outage=23.0))

    assert [fault for fault, cells in table.items() if cells[-1] == "FAILED"] == faults


def test_boot_of_the_whole_cluster_is_not_the_outage_of_a_killed_broker() -> None:
    table = read_table(*GATE, make_record("B7", play="kill_all", outage=40.0))

    assert (table["Broker killed"][2], table["Other faults and checks"][2]) == ("8.0 s", "40.0 s")


def test_row_says_that_a_declared_loss_is_intended() -> None:
    declared = make_record("C4", play="reset", outage=1.0, lost=200, why_intended="their queue has no replica")

    assert read_table(declared)["Other faults and checks"][1] == "200 (intended)"
    assert read_table(declared, make_failed_record("X1", LOSS, lost=54))["Other faults and checks"][1] == "254"


def test_computed_worst_case_is_not_shown_as_seen(tmp_path: Path) -> None:
    message = "HAProxy can take up to 15.0 s to mark it DOWN; in this kill: 11.0 s"
    record = make_failed_record("V11", Check("x", "failed", message, 15.0, "s", 15, is_worst_case=True))

    summary = "\n".join(summarise(record))
    _, document = render(tmp_path, make_manifest(record))

    assert f"Computed: {message} (V11)" in summary
    assert "Seen:" not in summary
    assert "15 s (computed worst case)" in document.text


def test_fault_that_never_struck_was_not_tested() -> None:
    no_start = make_failed_record("N1", exception=Error("StackNotUp", "no broker has started", stack_not_up=True))

    table = read_table(no_start, make_record("V2", DEMONSTRATION, play="vip", outage=3.0))

    assert table["Broker killed"] == table["Virtual IP (VIP) dropped"] == ("-", "-", "-", "not tested")
    assert table["Other faults and checks"][-1] == "FAILED"


def test_figures_claim_no_more_than_was_measured() -> None:
    unverified = make_record("N3", play="unread", outage=1.0, undecided=40)
    uncounted = make_failed_record("P7", LOSS)
    stuck = make_failed_record("V4", SLOW, play="stuck", outage=2.0, needed_repair=True)

    table = read_table(*GATE, unverified, uncounted, stuck)

    assert table["Broker killed"][1] == "40 unverified"
    assert table["Network cut"][1] == "not counted"
    assert table["Virtual IP (VIP) dropped"][2] == "no recovery"
    assert "No confirmed message was lost" not in summarise(*GATE, uncounted)[-1]


def test_last_line_has_the_loss_and_the_longest_outage_of_any_client() -> None:
    waiting = make_record("V1", play="stop", outage=1.0, ordinary_outage=WaitLength(36.1, Precision.AT_MOST))

    assert summarise(*GATE, waiting)[-1] == (
        "SAFE: no confirmed message was lost (14,085 were queued when the faults struck). "
        "Longest outage: 22.0 s (ordinary clients: at most 37 s). Report: reports/r/verdict.html"
    )
    assert (
        "No confirmed message was lost. Longest outage: 22.0 s." in summarise(*GATE, make_failed_record("G1", SLOW))[-1]
    )


@pytest.mark.parametrize("lang", LANGUAGES)
def test_safe_names_the_risk_of_mirrors_and_leaves_its_details_to_a_section(tmp_path: Path, lang: str) -> None:
    words = LANGUAGES[lang]
    mirrored = replace(KILL, notes=(Note("known_risk", MIRRORED_RACE, ("policy ha",)),))

    cover, document = render(tmp_path, make_manifest(mirrored), lang)

    for key in ("mirrors_can_lose", "next_safe_with_mirrors", "risk_mirrored_race"):
        assert words(key) in cover.text
    assert words.note(MIRRORED_RACE) not in cover.text
    assert words.note(MIRRORED_RACE) in document.text
    assert words("each_fault") in document.text
    assert ENGLISH("mirrors_can_lose") in summarise(mirrored)[-1]
    assert ENGLISH("mirrors_can_lose") not in summarise(KILL)[-1]


def test_other_risk_is_its_first_sentence_and_stays_text(tmp_path: Path) -> None:
    note = Note("known_risk", "it drops messages. Raise its limit", ("queue a",))
    hostile = replace(KILL, notes=(Note("known_risk", HOSTILE_TEXT, (HOSTILE_TEXT,)),))

    cover, _ = render(tmp_path, make_manifest(hostile))

    assert summarise_risk(ENGLISH, note) == "queue a: it drops messages"
    assert not FETCHING_TAGS & set(cover.tags)


def test_refused_run_gives_its_reason_and_nothing_about_its_tests(tmp_path: Path) -> None:
    manifest = make_manifest(
        settings={"config": {"value": "/srv/mq", "source": "option"}},
        refused=["/srv/mq/haproxy.cfg:4: error: unknown keyword"],
        not_reached=["t.py::test_kill"],
        exit_status=4,
    )

    cover, _ = render(tmp_path, manifest)

    assert cover.text.count("haproxy.cfg:4: error: unknown keyword") == 1
    assert cover.text.count("not tested") == 4
    assert "Next: Correct the refused lines" in cover.text
    assert [text for text in ("/srv/mq/haproxy.cfg", "test_kill", "exit status") if text in cover.text] == []


def test_second_check_of_a_stall_is_shown_by_its_message() -> None:
    first = Check("publishing_stalls_for_at_most(25 s)", "passed", "the longest wait", 9.2, "s", 25)
    second = replace(first, message="on the queues of your definitions, the longest wait", value=8.8)

    assert content.split_checks(replace(KILL, checks=(first, second))) == ([second], [first])


@pytest.mark.parametrize("words", LANGUAGES.values(), ids=LANGUAGES)
def test_every_computed_key_exists(words: Words) -> None:
    wanted = set(RISK_KEYS.values())
    wanted |= {f"faults_{group}" for group in OverviewGroup}
    wanted |= {f"group_result_{result}" for result in GroupResult}
    wanted |= {f"next_{verdict}" for verdict in RunVerdict}

    assert wanted - words.texts.keys() == set()


def test_no_report_says_that_nothing_was_lost_beside_a_fault_without_a_count(tmp_path: Path) -> None:
    ended_early = replace(make_record("N3"), outcome="failed", exception=Error("InvariantNotUpheld", "no answer"))

    first_page, _ = render(tmp_path, make_manifest(*GATE, ended_early))

    assert read_table(*GATE, ended_early)["Broker killed"][1] == "not counted"
    assert "No confirmed message was lost" not in summarise(*GATE, ended_early)[-1]
    assert "that were queued when the faults struck" not in first_page.text


def test_address_whose_failover_was_not_tested_keeps_the_vip_from_passing() -> None:
    servers = ServersReport("c", (), traces=(), unexplained_addresses=("198.18.0.9",))

    assert read_table(*GATE, servers=servers)["Virtual IP (VIP) dropped"][3] != "passed"
