"""The table of the four main faults never reads better than the run was, and each report says what to do next."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pytest_rmqha.model.findings.known_risks import MIRRORED_RACE
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.waits import Precision, WaitLength
from pytest_rmqha.report.html import content
from pytest_rmqha.report.locales.translator import ENGLISH, LANGUAGES, Words
from pytest_rmqha.report.wording.overview import RISK_KEYS, FaultRow, list_fault_rows, summarise_risk
from pytest_rmqha.results.model import Check, Deselected, Error, ScenarioRecord, ServersReport
from pytest_rmqha.results.verdict.assessment import RunVerdict, assess
from pytest_rmqha.results.verdict.fault_groups import GroupResult, GroupSummary, OverviewGroup, summarise_groups
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION
from tests.support.features import of_feature
from tests.support.html_pages import FETCHING_TAGS, HOSTILE_TEXT, ParsedPage
from tests.support.reports import (
    claims_no_loss,
    list_figures,
    render_first_page,
    render_json,
    render_last_line,
    render_later_pages,
    render_markup,
)
from tests.support.summaries import LOSS, make_failed_record, make_manifest, make_record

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


def sum_up(*records: ScenarioRecord, **fields: Any) -> dict[OverviewGroup, GroupSummary]:
    return {summary.group: summary for summary in summarise_groups(assess(make_manifest(*records, **fields)))}


def read_rows(*records: ScenarioRecord) -> dict[OverviewGroup, FaultRow]:
    rows = list_fault_rows(ENGLISH, assess(make_manifest(*records)))
    return dict(zip(sum_up(*records), rows, strict=True))


def test_each_experiment_counts_once_in_one_row() -> None:
    rows = sum_up(*GATE).values()

    assert {row.group: (row.impact.at_risk, row.impact.lost, row.outage, row.result) for row in rows} == {
        "killed_broker": (5000, 0, 8.0, "passed"),
        "cut_network": (2000, 0, 9.0, "passed"),
        "wrong_order": (7000, 0, 22.0, "passed"),
        "dropped_vip": (5, 0, 3.0, "passed"),
        "other": (80, 0, 1.0, "passed"),
    }


@pytest.mark.parametrize(("name", "fault"), [("P7", "cut_network"), ("V12", "other"), ("X1", "other")])
def test_loss_of_any_scenario_shows_in_its_row(name: str, fault: str) -> None:
    table = sum_up(*GATE, make_failed_record(name, LOSS, play="lossy", lost=54, outage=30.0))

    assert (table[fault].impact.lost, table[fault].outage, table[fault].result) == (54, 30.0, "failed")
    assert table["killed_broker"].result == "passed"


@pytest.mark.parametrize(
    ("record", "result"),
    [
        (make_failed_record("X1", SLOW, play="kill"), "failed"),
        (replace(make_record("N3"), outcome="undecided"), "undecided"),
        (replace(make_record("N3"), outcome="harness"), "undecided"),
        (replace(make_record("N3"), outcome="skipped"), "undecided"),
        (replace(make_record("N3"), outcome="accepted"), "accepted"),
        (replace(make_record("N15", DEMONSTRATION, play="kill"), outcome="failed"), "undecided"),
    ],
)
def test_row_has_the_worst_result_of_its_tests(record: ScenarioRecord, result: str) -> None:
    assert sum_up(KILL, record)["killed_broker"].result == result


@pytest.mark.parametrize(
    ("fields", "result"),
    [
        ({"left_out": [Deselected("t", ("G4",), "", code="not_selected")]}, "incomplete"),
        ({"left_out": [Deselected("t", ("N1",), "", code="shard", shard="2/2")]}, "incomplete"),
        ({"left_out": [Deselected("t", ("G4",), "", code="failed_earlier", run="q")]}, "failed"),
        ({"left_out": [Deselected("t", ("P2",), "", code="not_selected")]}, "passed"),
        ({"left_out": [Deselected("t", ("N3",), "", code="profile", profile="nightly")]}, "passed"),
        ({"promises": ["N1", "G4"]}, "incomplete"),
        ({"not_reached": ["t.py::test_second_test_of_N1"]}, "incomplete"),
    ],
)
def test_row_has_passed_only_if_none_of_its_tests_is_missing(fields: dict[str, Any], result: str) -> None:
    assert sum_up(KILL, **fields)["killed_broker"].result == result


@pytest.mark.parametrize(
    ("name", "faults"),
    [
        ("V6", ["dropped_vip"]),
        ("G19", ["killed_broker"]),
        ("B7", ["killed_broker", "other"]),
        of_feature("servers", "H1", ["killed_broker", "dropped_vip"]),
    ],
)
def test_no_row_passes_while_one_of_its_faults_has_failed(name: str, faults: list[str]) -> None:
    table = sum_up(*GATE, make_failed_record(name, SLOW, play="slow", outage=23.0))

    assert [group for group, row in table.items() if row.result == "failed"] == faults


def test_boot_of_the_whole_cluster_is_not_the_outage_of_a_killed_broker() -> None:
    table = sum_up(*GATE, make_record("B7", play="kill_all", outage=40.0))

    assert (table["killed_broker"].outage, table["other"].outage) == (8.0, 40.0)


def test_row_says_that_a_declared_loss_is_intended() -> None:
    declared = make_record("C4", play="reset", outage=1.0, lost=200, why_intended="their queue has no replica")

    assert read_rows(declared)["other"].lost == ENGLISH("n_intended", n=200)
    assert read_rows(declared, make_failed_record("X1", LOSS, lost=54))["other"].lost == "254"


def test_computed_worst_case_is_not_shown_as_seen() -> None:
    message = "HAProxy can take up to 15.0 s to mark it DOWN; in this kill: 11.0 s"
    record = make_failed_record("V11", Check("x", "failed", message, 15.0, "s", 15, is_worst_case=True))

    [cause] = render_json(make_manifest(record))["causes"]

    assert message in cause["computed"][0]
    assert cause["seen"] == []


def test_fault_that_never_struck_was_not_tested() -> None:
    no_start = make_failed_record("N1", exception=Error("StackNotUp", "no broker has started", stack_not_up=True))

    table = sum_up(no_start, make_record("V2", DEMONSTRATION, play="vip", outage=3.0))

    for row in (table["killed_broker"], table["dropped_vip"]):
        assert (row.impact.lost, row.outage, row.result) == (None, None, "not_tested")
    assert table["other"].result == "failed"


def test_figures_claim_no_more_than_was_measured() -> None:
    unverified = make_record("N3", play="unread", outage=1.0, undecided=40)
    uncounted = make_failed_record("P7", LOSS)
    stuck = make_failed_record("V4", SLOW, play="stuck", outage=2.0, needed_repair=True)

    table = read_rows(*GATE, unverified, uncounted, stuck)

    assert table["killed_broker"].lost == ENGLISH("n_unverified", n=40)
    assert table["cut_network"].lost == ENGLISH("not_counted")
    assert table["dropped_vip"].outage == ENGLISH("outage_without_end")
    assert not claims_no_loss(render_last_line(make_manifest(*GATE, uncounted)))


def test_last_line_has_the_loss_and_the_longest_outage_of_any_client() -> None:
    waiting = make_record("V1", play="stop", outage=1.0, ordinary_outage=WaitLength(36.1, Precision.AT_MOST))

    safe = render_last_line(make_manifest(*GATE, waiting))
    failed = render_last_line(make_manifest(*GATE, make_failed_record("G1", SLOW)))

    assert claims_no_loss(safe) and claims_no_loss(failed)
    assert {14085, 22, 37} <= set(list_figures(safe))
    assert 22 in list_figures(failed)


@pytest.mark.parametrize("lang", LANGUAGES)
def test_safe_names_the_risk_of_mirrors_and_leaves_its_details_to_a_section(lang: str) -> None:
    words = LANGUAGES[lang]
    mirrored = make_manifest(replace(KILL, notes=(Note("known_risk", MIRRORED_RACE, ("policy ha",)),)))

    assert words("mirrors_can_lose") in render_first_page(mirrored, lang)
    assert words.note(MIRRORED_RACE) in render_later_pages(mirrored, lang)
    assert ENGLISH("mirrors_can_lose") in render_last_line(mirrored)
    assert ENGLISH("mirrors_can_lose") not in render_last_line(make_manifest(KILL))


def test_other_risk_is_its_first_sentence_and_stays_text() -> None:
    note = Note("known_risk", "it drops messages. Raise its limit", ("queue a",))
    hostile = replace(KILL, notes=(Note("known_risk", HOSTILE_TEXT, (HOSTILE_TEXT,)),))

    document = ParsedPage(render_markup(make_manifest(hostile)))

    assert summarise_risk(ENGLISH, note) == "queue a: it drops messages"
    assert not FETCHING_TAGS & set(document.tags)


def test_refused_run_gives_its_reason_and_nothing_about_its_tests() -> None:
    manifest = make_manifest(
        settings={"config": {"value": "/srv/mq", "source": "option"}},
        refused=["/srv/mq/haproxy.cfg:4: error: unknown keyword"],
        not_reached=["t.py::test_kill"],
        exit_status=4,
    )

    cover = render_first_page(manifest)

    assert cover.count("haproxy.cfg:4: error: unknown keyword") == 1
    assert [text for text in ("/srv/mq/haproxy.cfg", "test_kill") if text in cover] == []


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


def test_no_report_says_that_nothing_was_lost_beside_a_fault_without_a_count() -> None:
    ended_early = replace(make_record("N3"), outcome="failed", exception=Error("InvariantNotUpheld", "no answer"))
    none_lost_of_all = ENGLISH("at_risk_total", n="14,085")

    assert read_rows(*GATE, ended_early)["killed_broker"].lost == ENGLISH("not_counted")
    assert not claims_no_loss(render_last_line(make_manifest(*GATE, ended_early)))
    assert none_lost_of_all in render_first_page(make_manifest(*GATE))
    assert none_lost_of_all not in render_first_page(make_manifest(*GATE, ended_early))


def test_address_whose_failover_was_not_tested_keeps_the_vip_from_passing() -> None:
    servers = ServersReport("c", (), traces=(), unexplained_addresses=("198.18.0.9",))

    assert sum_up(*GATE, servers=servers)["dropped_vip"].result != "passed"


@pytest.mark.parametrize("words", LANGUAGES.values(), ids=LANGUAGES)
def test_no_two_results_read_alike(words: Words) -> None:
    assert len({words(f"group_result_{result}") for result in GroupResult}) == len(GroupResult)
    assert len({words(f"verdict_{verdict}") for verdict in RunVerdict}) == len(RunVerdict)
