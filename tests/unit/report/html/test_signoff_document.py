"""The sign-off document is complete and self-contained, and escapes user text."""

from __future__ import annotations

import hashlib
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.plugin.output.allure_view import render_scenario
from pytest_rmqha.report.html import page
from pytest_rmqha.report.html.rendering import TEMPLATES
from pytest_rmqha.report.locales.translator import CHINESE, ENGLISH
from pytest_rmqha.results.migrations.chain import parse_manifest
from pytest_rmqha.results.migrations.legacy import parse_check
from pytest_rmqha.results.model import Check, ScenarioRecord
from pytest_rmqha.results.runs.manifest import DOCUMENT
from pytest_rmqha.results.verdict.open_items import OpenReason
from tests.support.html_pages import FETCHING_TAGS, HOSTILE_TEXT, ParsedPage
from tests.support.manifests import left_out
from tests.support.reports import (
    list_figures,
    list_missing,
    render_first_page,
    render_json,
)
from tests.support.run_folders import EXPERIMENT, measured, old_manifest, write_run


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
        "SAFE",
        "rmq3 killed",
        "2025-01-01",
        "3node",
        "198.18.40.46",
        "3.10.8",
        "2.6.12-1",
        "broker:1",
        "sha256:aa",
        "c" * 64,
        "/srv/stack",
        "abc123",
    )
    assert list_missing(text, *wanted) == []


def test_promise_is_shown_with_its_value_and_limit(tmp_path: Path) -> None:
    text = render_document(tmp_path, old_manifest()).text

    row = text[text.index(ENGLISH.title("N1")) :]
    assert list_figures(row)[:5] == [6.3, 15, 0, 98, 0]


def test_the_picture_has_each_outage_in_its_phases(tmp_path: Path) -> None:
    rendered = render_document(tmp_path, old_manifest())
    assert {5.54, 0.78} <= set(list_figures(rendered.text))
    assert "lb1 killed" not in rendered.text, "after that fault no client stalled"


def test_failed_promise_is_shown_with_its_details(tmp_path: Path) -> None:
    message = (
        "BROKEN the_vip_is_taken_over: lb1 took the VIP not at all, budget 10 s; "
        "see lb1/keepalived.conf:25: advert_int 10 "
        "(three of them pass, then), config/check.sh: nothing says track (no check) (measured 11, budget 10)"
    )
    faults = ("00:10:03", "rmq3 killed", "00:10:20", "lb1 killed")
    lines = ("lb1/keepalived.conf:25", "advert_int 10", "three of them pass", "config/check.sh")

    text = render_document(tmp_path, old_manifest("old", measured(outcome="failed", verdicts=[message]))).text

    assert list_missing(text, "lb1 took the VIP not at all", *faults, *lines, f"scenarios/{EXPERIMENT}.svg") == []
    assert "evidence/" not in text


def test_failed_demonstration_is_listed_but_not_as_a_failed_test(tmp_path: Path) -> None:
    shown = {**measured(("S1",), outcome="failed"), "kind": "demonstration"}

    document = render_document(tmp_path, old_manifest("old", measured(), shown))

    assert ENGLISH.title("S1") in document.text
    assert "NOT SAFE" not in document.text


def test_untested_scenarios_are_listed_with_the_reason(tmp_path: Path) -> None:
    deselected = [
        left_out("a", "3node has 3 brokers, it takes exactly 1", ("B13",)),
        left_out("b", "belongs to shard 2/3"),
    ]
    text = render_document(
        tmp_path, old_manifest(left_out=[*old_manifest()["left_out"], *deselected], not_reached=["x.py::test_it_holds"])
    ).text
    assert list_missing(text, "x.py::test_it_holds", "nightly", ENGLISH.title("N3"), "2/3", ENGLISH.title("N2")) == []
    assert list_missing(text, "3node has 3 brokers, it takes exactly 1", ENGLISH.title("B13")) == []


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
    assert doc.assessment.find_open(OpenReason.ALTERED_EVIDENCE).detail == alteration
    assert alteration in ParsedPage((folder / DOCUMENT).read_text()).text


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
    assert ENGLISH("verify_none") in text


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
    assert CHINESE("verdict_safe") in render_document(tmp_path / "a", manifest).text
    assert CHINESE("verdict_safe") not in render_document(tmp_path / "b", manifest, lang="en").text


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


def test_undecided_messages_are_shown_beside_lost_ones(tmp_path: Path) -> None:
    manifest = old_manifest()
    unread = {"undecided": 12, "why_undecided": "big could not be read to the end"}
    manifest["scenarios"][0]["measured"].update(unread)

    assert "big could not be read to the end" in render_document(tmp_path, manifest).text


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
    word = render_json(parse_manifest(manifest, tmp_path))["verdict"]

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


def test_uncommitted_changes_are_stated() -> None:
    texts = []
    for is_changed in (True, False):
        manifest = old_manifest(config_commit={"commit": "abc123", "changed": is_changed}, settings={"config": "/srv"})
        texts.append(render_first_page(parse_manifest(manifest)))

    assert texts[0] != texts[1]
