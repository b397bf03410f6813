"""Every format shows each problem and each untested item of the manifest."""

import json
import re
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.importers.describe import Description
from pytest_rmqha.model.findings.difference import DifferenceKind, make_missing_part
from pytest_rmqha.model.findings.notes import CONDITION, NOT_TESTED, Note
from pytest_rmqha.report.html.cover import build_cover
from pytest_rmqha.report.html.document import build_document
from pytest_rmqha.results.model import NO_MESSAGE, Check, Deselected, Error, Reason, requires_profile
from pytest_rmqha.results.runs import manifest as manifests
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.untested import collect_untested
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION
from tests.support import reports
from tests.support.manifests import validate
from tests.support.sample_runs import CONDITION_NOTE, DEVIATION, LONG_STALL, RUNS
from tests.support.summaries import LOSS, make_failed_record, make_manifest, make_record

OLD_RUNS = Path(__file__).parents[2] / "results" / "runs" / "old_runs"
UNMEASURED = Check("stalls", "undecided", "the stall was not measured")
PORTS = Note(
    NOT_TESTED, "no scenario connects to it", tuple(f"port {port} (haproxy.cfg:30)" for port in range(5550, 5570))
)
DEPLOYMENT = Description(
    folder="shop",
    rows=(("mq1", "198.18.0.1", "eth0", "RabbitMQ"),),
    entry_point="VIP 198.18.0.9",
    joined_by="peer discovery",
    substitutions=tuple(f"Routine substitution {number}." for number in range(8)),
    orchestrator="Kubernetes",
)


def leave_out(name, reason):
    return Deselected.because(reason, f"t.py::test_{name}", (name,))


SAMPLES = {
    "exceptions": make_manifest(
        make_failed_record(
            "N1",
            UNMEASURED,
            exception=Error("InvariantNotUpheld", "rmq2 did not rejoin", further_errors=("Also: rmq3 crashed",)),
        ),
        make_failed_record("N2", UNMEASURED, exception=Error("AssertionError", "")),
        replace(make_record("N3"), outcome="harness", exception=Error("TimeoutError", "")),
        make_failed_record("N4", LOSS, exception=Error("InvariantNotUpheld", "BROKEN loss", repeats_check=True)),
        replace(make_failed_record("S1", Check("loss_is_seen", "failed", "no loss was seen")), kind=DEMONSTRATION),
    ),
    "gaps": make_manifest(
        replace(make_record("N1"), notes=(PORTS,)),
        deployment=DEPLOYMENT,
        missing_parts=[
            make_missing_part(
                DifferenceKind.PLUGIN, "my_plugin", Location("enabled_plugins", 1), broker_version="4.3.6"
            )
        ],
        not_reached=["t.py::test_last"],
        left_out=[
            leave_out("N2", Reason("not chosen", "not_selected")),
            leave_out("N3", requires_profile("nightly")),
            leave_out("N4", Reason("it would reach mysql", "withheld")),
            leave_out("N5", Reason("failed already in run-1", "failed_earlier", run="run-1")),
        ],
    ),
    "refused": make_manifest(
        not_reached=["t.py::test_first"],
        refused=[f"haproxy.cfg:{line}: error: unknown keyword {line}" for line in (3, 4)],
        refused_locations=[Location("haproxy.cfg", line, f"error: unknown keyword {line}") for line in (3, 4)],
    ),
}
EXPECTED_PROBLEMS = {
    "exceptions": [
        "54 were lost",
        "rmq2 did not rejoin",
        NO_MESSAGE,
        "the stall was not measured",
        "the stall was not measured",
        NO_MESSAGE,
        "no loss was seen",
        "Also: rmq3 crashed",
    ],
    "gaps": ["failed already in run-1"],
    "refused": ["haproxy.cfg:3: error: unknown keyword 3", "haproxy.cfg:4: error: unknown keyword 4"],
}


def render_json_lists(manifest):
    document = reports.render_json(manifest)
    return json.dumps([document["problems"], document["untested"]], ensure_ascii=False).replace('\\"', '"')


FORMATS = {
    "terminal": lambda manifest: reports.render_terminal(manifest, verbose=True),
    "json": render_json_lists,
    "html": reports.render_later_pages,  # the first page may clip its lists
    "markdown": reports.render_markdown_text,
    "github": lambda manifest: reports.render_github(manifest).replace("%25", "%"),
    "gitlab": lambda manifest: " ".join(issue["description"] for issue in reports.render_gitlab(manifest)),
}
VERDICT = re.compile("NOT SAFE|SAFE with conditions|SAFE|UNDECIDED|INCOMPLETE")


def list_wanted_texts(manifest):
    texts = [problem.message for problem in assess(manifest).problems]
    for item in collect_untested(manifest):
        texts += [item.text, *item.names]
        if not item.is_general:
            texts += item.ids
    return texts


@pytest.mark.parametrize("render", FORMATS.values(), ids=FORMATS)
@pytest.mark.parametrize("sample", [*SAMPLES, "format-1", "format-2", "format-3"])
def test_format_shows_every_item(render, sample):
    manifest = SAMPLES.get(sample) or manifests.read_manifest(OLD_RUNS / sample, asked_by="the test")

    text = " ".join(render(manifest).split())

    assert collect_untested(manifest)
    assert [wanted for wanted in list_wanted_texts(manifest) if wanted not in text] == []


@pytest.mark.parametrize("sample", SAMPLES)
def test_problems_are_listed_once_and_by_severity(sample):
    assert [problem.message for problem in assess(SAMPLES[sample]).problems] == EXPECTED_PROBLEMS[sample]


def test_what_is_untested_about_the_stack_comes_before_the_general_limits():
    codes = [item.code for item in collect_untested(SAMPLES["gaps"])]

    assert codes[:6] == ["orchestrator", "missing_part", "note", "not_reached", "not_selected", "withheld"]
    assert codes[6:] == ["servers", "power_cuts", "application", "protocols", "profile"]


@pytest.mark.parametrize("sample", SAMPLES)
def test_stored_manifest_has_both_lists(tmp_path, sample):
    manifests.write(tmp_path, manifests.serialise(SAMPLES[sample]))

    stored = json.loads((tmp_path / "manifest.json").read_text(encoding="utf-8"))

    validate(stored)
    assert [problem["message"] for problem in stored["problems"]] == EXPECTED_PROBLEMS[sample]
    assert [item["text"] for item in stored["untested"]] == [item.text for item in collect_untested(SAMPLES[sample])]


def test_stored_lists_cannot_hide_a_problem_of_the_records():
    stored = SAMPLES["exceptions"].as_dict() | {"problems": [], "untested": "anything"}

    manifest = manifests.parse_manifest(stored)

    assert len(assess(manifest).problems) == len(EXPECTED_PROBLEMS["exceptions"])
    assert manifests.serialise(manifest)["untested"][0]["code"] == "servers"


def test_first_page_prefers_what_is_untested_to_substitutions(tmp_path):
    notes = tuple(Note(NOT_TESTED, f"untested part {number}") for number in range(14))
    manifest = make_manifest(replace(make_record("N1"), notes=notes), deployment=DEPLOYMENT)

    lists = {entry.section: entry for entry in build_cover(build_document(manifest, tmp_path, "en")).lists}

    assert lists["not_tested"].omitted == 0
    assert lists["understood"].omitted > 0


@pytest.mark.parametrize("name", ["terminal", "html", "markdown"])
def test_warning_about_the_files_reaches_the_reports(name):
    warning = "haproxy.cfg:9: the run generates a certificate instead"

    assert warning in FORMATS[name](make_manifest(make_record("N1"), preflight=[warning]))


@pytest.mark.parametrize(
    ("name", "verdict", "exit_code"),
    [
        ("sound", "SAFE", 0),
        ("conditions", "SAFE with conditions", 0),
        ("failing", "NOT SAFE", 1),
        ("undecided", "UNDECIDED", 3),
        ("incomplete", "INCOMPLETE", 2),
        ("no-start", "NOT SAFE", 1),
        ("refused", "INCOMPLETE", 4),
        ("harmless-change", "NOT SAFE", 0),
        ("harmful-change", "NOT SAFE", 1),
    ],
)
def test_every_summary_has_the_verdict_of_the_run(name, verdict, exit_code):
    """A renewed snapshot could hide a wrong verdict; this cannot."""
    run = RUNS[name]

    assert (reports.render_json(run)["verdict"], assess(run).exit_code) == (verdict, exit_code)
    for form, render in reports.SUMMARIES.items():
        words = set(VERDICT.findall(render(run)))
        assert verdict in words, form
        assert words - {verdict} <= {"UNDECIDED"}, form  # that is also the result of a row


@pytest.mark.parametrize("render", reports.SUMMARIES.values(), ids=reports.SUMMARIES)
def test_every_summary_has_what_makes_the_verdict_conditional(render):
    statement, _, _ = CONDITION_NOTE.text.partition(". ")
    wanted = [statement, *CONDITION_NOTE.names, DEVIATION.scenario, LONG_STALL.message]

    assert reports.list_missing(render(RUNS["conditions"]), *wanted) == []


@pytest.mark.parametrize("render", reports.SUMMARIES.values(), ids=reports.SUMMARIES)
def test_every_summary_has_the_loss_of_a_failing_run(render):
    text = render(RUNS["failing"])

    assert 96 in reports.list_figures(text)
    assert not reports.claims_no_loss(text)


@pytest.mark.parametrize("name", [*reports.SUMMARIES, "html", "github", "gitlab"])
def test_no_report_shows_a_password(name):
    text = "amqp://load:hunter2@vip was refused"
    check = Check("x", "failed", text, locations=(Location("a.cfg", 1, text, text, text),), findings=(text,))
    record = replace(make_failed_record("N1", check), notes=(Note(CONDITION, text, (text,)),))

    report = (FORMATS | reports.SUMMARIES)[name](make_manifest(record))

    assert "amqp://load:***@vip" in report
    assert "hunter2" not in report
