"""The sign-off document is complete and self-contained, and escapes user text."""

from __future__ import annotations

import hashlib
import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.plugin.output.allure_view import render_scenario
from pytest_rmqha.report.html import page
from pytest_rmqha.report.html.rendering import TEMPLATES
from pytest_rmqha.report.terminal.final_line import format_final_lines
from pytest_rmqha.results.migrations.chain import parse_manifest
from pytest_rmqha.results.migrations.legacy import parse_check
from pytest_rmqha.results.model import Check, ScenarioRecord
from pytest_rmqha.results.runs.manifest import DOCUMENT
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.html_pages import FETCHING_TAGS, HOSTILE_TEXT, ParsedPage
from tests.support.manifests import left_out, scenario
from tests.support.run_folders import ANY_STACK, EXPERIMENT, LEDGER, measured, old_manifest, write_run


def render_document(place: Path, manifest: dict[str, Any], **fields: Any) -> ParsedPage:
    folder = write_run(place, manifest)
    page.write(parse_manifest(manifest, folder), folder, **fields)
    return ParsedPage((folder / DOCUMENT).read_text(encoding="utf-8"))


def test_document_states_the_result_and_what_was_tested(tmp_path: Path) -> None:
    own = {"value": "/srv/stack", "source": "option"}
    commit = {"commit": "abc123", "changed": True}
    manifest = old_manifest(config_commit=commit)
    manifest["settings"]["config"] = own
    text = render_document(tmp_path, manifest).text

    wanted = (
        ("SAFE Every applicable scenario of the profile “gate” was tested and has passed. 12 tests: 12 passed"),
        "longest outage from a single failure 6.3 s N1: rmq3 killed confirmed messages lost 0",
        "2025-01-01 00:00 to 2025-01-01 01:00 UTC",
        "RabbitMQ 3.10, topology 3node, VIP 198.18.40.46",
        "RabbitMQ 3.10.8 · HAProxy 2.6.12-1",
        "rmq1 rmq2 broker:1 sha256:aa",
        f"rmq1 rmq2 rabbitmq.conf {'c' * 64}",
        (
            "/srv/stack, with missing files taken from the reference configuration; "
            "Git commit abc123, with uncommitted changes"
        ),
    )
    assert [message for message in wanted if message not in text.replace("\u00a0", " ")] == []


def test_promise_is_shown_with_its_value_and_limit(tmp_path: Path) -> None:
    text = render_document(tmp_path, old_manifest()).text
    row = text[text.index("N1 a synchronised replica takes over from a killed queue leader") :]
    assert row.startswith(
        "N1 a synchronised replica takes over from a killed queue leader passed plot longest outage of a publisher 6.3 "
        "s, limit 15 s "
        "confirmed messages lost 0 of 98, limit 0"
    )


def test_the_picture_has_each_outage_in_its_phases(tmp_path: Path) -> None:
    rendered = render_document(tmp_path, old_manifest())
    assert (
        "rmq3 killed N1 new leader 5.54 s first confirm 0.78 s 6.3 s longest phase: new leader, 5.5 s" in rendered.text
    )
    assert "lb1 killed" not in rendered.text, "after that fault no client stalled"


def test_failed_promise_is_shown_with_its_details(tmp_path: Path) -> None:
    message = (
        "BROKEN the_vip_is_taken_over: lb1 took the VIP not at all, budget 10 s; "
        "see lb1/keepalived.conf:25: advert_int 10 "
        "(three of them pass, then), config/check.sh: nothing says track (no check) (measured 11, budget 10)"
    )
    text = render_document(tmp_path, old_manifest("old", measured(outcome="failed", verdicts=[message]))).text

    failure_section = text[text.rindex("Failed tests") : text.rindex("Outages")]
    assert "failed N1 a synchronised" in failure_section
    assert "Injected faults 00:10:03 UTC: rmq3 killed, for 6.0 s 00:10:20 UTC: lb1 killed" in failure_section
    assert "What happened lb1 took the VIP not at all, budget 10 s" in failure_section
    assert "The outage lasted 6.3 s. Its longest phase: new leader, 5.5 s." in failure_section
    assert (
        "Where to look lb1/keepalived.conf:25 : advert_int 10 Why: three of them pass, then config/check.sh : nothing"
        in failure_section
    )
    assert f"scenarios/{EXPERIMENT}.svg" in failure_section and "evidence/" not in failure_section


def test_demonstrations_are_listed_separately(tmp_path: Path) -> None:
    shown = {**measured(("S1",), outcome="failed"), "kind": "demonstration"}
    text = render_document(tmp_path, old_manifest("old", measured(), shown)).text
    assert "Failed tests" not in text
    assert (
        text.index("Demonstrations never count against the stack.")
        < text.index("S1 restarts without")
        < text.rindex("failed")
    )


def test_untested_scenarios_are_listed_with_the_reason(tmp_path: Path) -> None:
    deselected = [
        left_out("a", "3node has 3 brokers, it takes exactly 1", ("B13",)),
        left_out("b", "belongs to shard 2/3"),
    ]
    text = render_document(
        tmp_path, old_manifest(left_out=[*old_manifest()["left_out"], *deselected], not_reached=["x.py::test_it_holds"])
    ).text
    assert "x.py::test_it_holds not reached before the run ended" in text
    assert "scenarios of the nightly profile (1) N3 killing a mirror or follower does not move the queue leader" in text
    assert "3node has 3 brokers, it takes exactly 1 B13 a single broker" in text
    assert "in shard 2/3 N2" in text


def test_checksum_covers_the_checksum_file_which_omits_the_document(tmp_path: Path) -> None:
    text = render_document(tmp_path, old_manifest()).text
    sums = (tmp_path / "old" / "SHA256SUMS").read_bytes()
    assert hashlib.sha256(sums).hexdigest() in text
    assert DOCUMENT.encode() not in sums


@pytest.mark.parametrize("alteration", ["timeline.jsonl", f"scenarios/{EXPERIMENT}.txt"])
def test_altered_evidence_does_not_pass(tmp_path: Path, alteration: str) -> None:
    folder = write_run(tmp_path, old_manifest())
    (folder / alteration).write_text("better numbers")
    doc = page.write(parse_manifest(old_manifest(), folder), folder)
    assert doc.verdict == "incomplete"
    assert (
        f"Files were changed or removed after the run: {alteration}" in ParsedPage((folder / DOCUMENT).read_text()).text
    )


def test_checksum_paths_outside_the_folder_are_not_followed(tmp_path: Path) -> None:
    folder = write_run(tmp_path, old_manifest())
    (tmp_path / "outside").write_text("x")
    outside = hashlib.sha256(b"x").hexdigest()
    (folder / "SHA256SUMS").write_text(f"{outside}  ../outside\n{outside}  {tmp_path}/outside\n")
    assert page.write(parse_manifest(old_manifest(), folder), folder).evidence.altered == (
        "../outside",
        f"{tmp_path}/outside",
    )


def test_a_run_that_was_killed_has_a_document(tmp_path: Path) -> None:
    manifest = old_manifest(unfinished=True, exit_status=None, not_reached=["x.py::test_more"])
    for key in ("stack", "images", "image_tags", "config_sha256"):
        manifest.pop(key)
    folder = tmp_path / "old"
    folder.mkdir()
    doc = page.write(parse_manifest(manifest, folder), folder)
    text = ParsedPage((folder / DOCUMENT).read_text()).text
    assert doc.verdict == "incomplete"
    assert "the stack did not start" in text and "The run ended before it wrote its checksums" in text


@pytest.mark.parametrize("lang", ["en", "zh"])
def test_user_text_is_escaped(tmp_path: Path, lang: str) -> None:
    """This covers every place where a run's folder holds user text."""
    check = f"BROKEN x: {HOSTILE_TEXT}; see {HOSTILE_TEXT}:1: {HOSTILE_TEXT}"
    failing = measured(
        (HOSTILE_TEXT,), outcome="failed", nodeid=f"t.py::test_{HOSTILE_TEXT}", verdicts=[check], error=HOSTILE_TEXT
    )
    shown = {**failing, "kind": "demonstration", "nodeid": "d"}
    outage = {
        "fault": HOSTILE_TEXT,
        "at": HOSTILE_TEXT,
        "lasted": 1.0,
        "seconds": 2.0,
        "phases": [{"label": HOSTILE_TEXT, "seconds": 2.0}],
    }
    manifest = old_manifest(
        "old",
        failing,
        shown,
        outages={EXPERIMENT: [outage]},
        left_out=[left_out("n", HOSTILE_TEXT, (HOSTILE_TEXT,)), left_out("m", f"passed already in {HOSTILE_TEXT}")],
        not_reached=[HOSTILE_TEXT],
        lacking=[HOSTILE_TEXT],
        merged=[HOSTILE_TEXT],
        own_scenarios={HOSTILE_TEXT: HOSTILE_TEXT},
        images={HOSTILE_TEXT: HOSTILE_TEXT},
        image_tags={HOSTILE_TEXT: HOSTILE_TEXT},
        config_sha256={HOSTILE_TEXT: {HOSTILE_TEXT: HOSTILE_TEXT}},
        config_commit={"commit": HOSTILE_TEXT, "changed": False},
        stack={"vip": HOSTILE_TEXT, "rabbitmq": HOSTILE_TEXT},
        again=HOSTILE_TEXT,
        started=HOSTILE_TEXT,
        versions={"pytest-rmqha": HOSTILE_TEXT},
    )
    manifest["settings"]["config"] = {"value": HOSTILE_TEXT, "source": "option"}
    read = render_document(tmp_path, manifest, lang=lang)

    assert not FETCHING_TAGS & set(read.tags)
    assert read.text.count("<script>alert(\"q\")</script> & 'x' {ids} \ufffd[31m") > 20
    assert "\x1b" not in read.text


@pytest.mark.parametrize(
    ("message", "secret"),
    [
        ("PLAIN amqp://load:hunter2@198.18.40.46 refused", "hunter2"),
        ("see lb1/keepalived.conf:9: auth_pass s3same", "s3same"),
        ("default_pass = tr0ub4dor", "tr0ub4dor"),
    ],
)
def test_passwords_never_appear(tmp_path: Path, message: str, secret: str) -> None:
    failing = measured(outcome="failed", error=message, verdicts=[f"BROKEN x: {message}; see {message}"])
    manifest = old_manifest(
        "old",
        failing,
        again=f"{message}\n{message}",
        left_out=[left_out("n", message)],
        merged=[message],
        lacking=[message],
    )
    folder = write_run(tmp_path, manifest)
    page.write(parse_manifest(manifest, folder), folder)
    markup = (folder / DOCUMENT).read_text()
    assert secret not in markup
    assert markup.count("***") > 4


def test_document_is_self_contained(tmp_path: Path) -> None:
    read = render_document(tmp_path, old_manifest("old", measured(outcome="failed")))
    addresses = {value for name, value in read.attributes if name in ("src", "href", "srcset", "xlink:href", "data")}
    style = (TEMPLATES / "page.css").read_text()
    assert {address for address in addresses if not str(address).startswith("#")} == {f"scenarios/{EXPERIMENT}.svg"}
    assert not FETCHING_TAGS & set(read.tags) and not [name for name, _ in read.attributes if name.startswith("on")]
    assert not re.search(r"url\(|@import|//", style)


def test_language_is_that_of_the_run_unless_another_is_requested(tmp_path: Path) -> None:
    manifest = old_manifest()
    manifest["settings"]["lang"] = {"value": "zh", "source": "option"}
    assert "通过" in render_document(tmp_path / "a", manifest).text
    assert "SAFE Every" in render_document(tmp_path / "b", manifest, lang="en").text


@pytest.mark.parametrize(
    ("line", "wanted"),
    [
        ("HELD x(15 s): took 2.0 s, budget 15 s (measured 2, budget 15)", ("x", 2.0, 15.0, "s", ())),
        ("HELD x: 3 %, budget 67 % of all (measured 3, budget 67)", ("x", 3.0, 67.0, "%", ())),
        ("HELD x: all are there", ("x", None, None, "", ())),
        ("BROKEN x: no; see a.cfg:3: b, c, d.conf:9 e", ("x", None, None, "", ("a.cfg:3: b, c", "d.conf:9: e"))),
        ("somebody's own: line", ("", None, None, "", ())),
    ],
)
def test_checker_line_is_split_into_its_parts(line: str, wanted: tuple[object, ...]) -> None:
    check = parse_check(line)
    assert (check.name, check.value, check.limit, check.unit, tuple(map(str, check.locations))) == wanted


def test_sample_run_resembles_a_real_one() -> None:
    assert {name for record in old_manifest()["scenarios"] for name in record["ids"]} == {*ANY_STACK, "N1"}
    assert "by phases" in LEDGER and json.dumps(scenario("a"))


def test_undecided_messages_are_shown_beside_lost_ones(tmp_path: Path) -> None:
    manifest = old_manifest()
    unread = {"undecided": 12, "why_undecided": "big could not be read to the end"}
    manifest["scenarios"][0]["measured"].update(unread)

    assert (
        "confirmed messages lost 0 12 could not be verified: big could not be read to the end"
        in render_document(tmp_path, manifest).text
    )


def with_records(place: Path, *records: ScenarioRecord) -> str:
    folder = write_run(place, old_manifest())
    manifest = parse_manifest(old_manifest(), folder)
    page.write(manifest.model_copy(update={"scenarios": list(records)}), folder)
    return ParsedPage((folder / DOCUMENT).read_text(encoding="utf-8")).text


def test_causes_and_conditions_come_before_the_appendix(tmp_path: Path) -> None:
    line = Location("a.cfg", 3, "inter 60s", "checks are rare", "set inter 2s")
    check = Check("x", "failed", "too slow", locations=(line,), findings=("lb1 logged a timeout",))
    notes = (Note("assumption", "clients reconnect"), Note("known_risk", "a race", ("q",)))
    record = ScenarioRecord(("N1",), "t::a", "promise", "failed", 1, checks=(check,), notes=notes, costs=("5 s more",))
    text = with_records(tmp_path, record)

    parts = (
        "NOT SAFE Do not rely on this stack",
        "Signatures",
        "Contents",
        "Seen: queue leader killed: too slow",
    )
    parts += ("Conditions", "a race", "clients reconnect", "5 s more")
    parts += ("Appendix", "What happened too slow", "hosts reported lb1 logged")
    parts += ("a.cfg:3 : inter 60s", "Why: checks are rare", "Fix: set inter 2s")
    positions = [text.rindex(part) for part in (*parts, "Outages", "Scenarios and measurements", "sha256:aa")]
    assert positions == sorted(positions)


def test_tests_are_counted_as_pytest_counts_them_and_keep_the_catalogues_title(tmp_path: Path) -> None:
    text = with_records(
        tmp_path,
        ScenarioRecord(("P2",), "t::test_cut_cleanly", "promise", "passed", 1),
        ScenarioRecord(("P2",), "t::test_cut_silently", "promise", "harness", 1),
        ScenarioRecord(("S1", "S2"), "t::test_two_restarts", "demonstration", "passed", 1),
    )

    assert "3 tests, including 1 demonstration: 1 undecided, 2 passed" in text
    assert "test_cut_cleanly" in text and "cut cleanly" not in text and "two restarts" not in text


def test_without_a_workload_nothing_is_shown_as_measured(tmp_path: Path) -> None:
    empty = Check("nothing_confirmed_is_lost", "undecided", "no message was published", 0, "messages", 0, total=0)
    text = with_records(
        tmp_path,
        ScenarioRecord(("N1",), "t::a", "promise", "undecided", 1, checks=(empty,)),
        ScenarioRecord(("S1",), "t::b", "demonstration", "passed", 1),
    )

    assert "from a single failure not measured confirmed messages lost not measured" in text
    assert "messages lost: not measured; outage: not measured" in text and "0 of 0" not in text


@pytest.mark.parametrize(
    "record",
    [
        *(measured(outcome=outcome) for outcome in ("passed", "accepted", "failed", "undecided", "harness")),
        {**measured(("S1",), outcome="failed"), "kind": "demonstration"},
    ],
)
@pytest.mark.parametrize("fields", [{}, {"not_reached": ["t::x"]}])
def test_result_matches_the_final_line(tmp_path: Path, record: dict[str, Any], fields: dict[str, Any]) -> None:
    manifest = old_manifest("old", record, **fields)
    word = format_final_lines(assess(parse_manifest(manifest, tmp_path)))[-1].partition(":")[0]

    assert render_document(tmp_path, manifest).text.strip().startswith(f"{word} – ")


def test_the_allure_page_masks_and_escapes() -> None:
    text = f"{HOSTILE_TEXT} amqp://load:hunter2@vip"
    check = Check("x", "failed", text, locations=(Location(text, 1, text, text, text),), findings=(text,))
    record = ScenarioRecord(("X1",), text, "promise", "failed", 1, checks=(check,))
    markup = render_scenario(record, {"X1": text}, (), "")

    assert "hunter2" not in markup and not FETCHING_TAGS & set(ParsedPage(markup).tags)


@pytest.mark.slow
def test_loading_the_plugin_does_not_import_jinja() -> None:
    code = "import sys, pytest_rmqha.plugin.hooks; sys.exit('jinja2' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0
