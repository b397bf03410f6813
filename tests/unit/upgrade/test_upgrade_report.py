"""The findings, the runbook and the sign-off of an upgrade, in every kind of report."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.releases.upgrade_steps import Waypoint, plan_upgrade
from pytest_rmqha.report.ci.annotations import Checkout, build_annotations
from pytest_rmqha.report.ci.markdown import format_markdown
from pytest_rmqha.report.html import page
from pytest_rmqha.report.terminal.summary import format_summary
from pytest_rmqha.results.model import Check, Deselected, Error, Manifest, Setting
from pytest_rmqha.results.runbook import RunbookStep
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.upgrade_findings import (
    CHECK_NAMES,
    STEP_RAN,
    ReleaseNote,
    UpgradeFinding,
    UpgradeImpact,
    UpgradeStepReport,
)
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT
from pytest_rmqha.upgrade.host_needs import find_host_needs
from pytest_rmqha.upgrade.plugin import NOT_UPGRADED
from pytest_rmqha.upgrade.rehearsal.reporting import add_checklist
from tests.support.summaries import LOSS, make_failed_record, make_record
from tests.support.upgrades import load_files, write_cluster, write_compose_broker

LINE = Location("rabbitmq.conf", 7, "old_key = 1", fix="Remove the old key.")
STOPS = UpgradeFinding(UpgradeImpact.STOPS_UPGRADE, "it does not start", LINE)
CHANGES = UpgradeFinding(UpgradeImpact.CHANGES_BEHAVIOUR, "the limit is 20", replace(LINE, line=9, fix="Set a limit."))
STOPPED = Check(CHECK_NAMES[STOPS.impact], "failed", STOPS.text, locations=(LINE,))
GATE = make_record("N1")


def make_step(number, outcome="passed", **fields):
    report = UpgradeStepReport(
        number=number, step_count=2, title=f"title {number}", origin="3.13", target="4.3", is_complete=True, seconds=61
    )
    entry = RunbookStep("act", commands=(f"command {number}",), host=f"mq{number}", is_point_of_no_return=number == 2)
    record = replace(make_record("R9"), nodeid=f"t.py::test_step[{number}]", outcome=outcome)
    return replace(record, upgrade=replace(report, **fields), runbook=(entry,))


FIRST = make_step(1)
SECOND = make_step(2)
BLOCKED = replace(make_step(2, "failed", findings=(CHANGES, STOPS)), checks=(STOPPED,))
UNREACHED = replace(make_step(2, "undecided", is_complete=False, seconds=0), runbook=())


def make_manifest(*records, upgrade_first=True, left_out=()):
    settings = {"upgrade_first": Setting(upgrade_first)}
    manifest = Manifest(run="r", settings=settings, scenarios=list(records), left_out=list(left_out))
    return Manifest.model_validate_json(manifest.model_dump_json())


@pytest.fixture(params=["terminal", "html", "markdown"])
def render(request, tmp_path):
    def render(manifest):
        if request.param == "terminal":
            return "\n".join(format_summary(assess(manifest), None, 300))
        doc = page.write(manifest, tmp_path)
        return format_markdown(doc) if request.param == "markdown" else (tmp_path / "verdict.html").read_text()

    return render


def test_every_report_lists_host_requirements_and_the_terminal_counts_changes(render, tmp_path, request):
    files = load_files(write_cluster(tmp_path / "shop"))
    steps = plan_upgrade(Series("3.13"), [Waypoint("4.3")])
    report = add_checklist(FIRST.upgrade, files, files, steps, completed=steps)

    text = render(make_manifest(replace(FIRST, upgrade=report), SECOND, GATE))

    assert "RabbitMQ 4.2 needs Erlang 27.0 to 27.x" in text
    assert "First move" not in text
    if request.node.callspec.id == "terminal":
        assert f"lists {len(report.release_notes) - 1} breaking changes to check" in text  # all but mirroring
        assert "amqplib" not in text
    else:
        untested = ["to check yourself", "Partly tested", "release-notes/4.1.0.md", "amqplib"]
        parts = [*untested, "that the rehearsal tested", "searched for mirroring", "Federation links"]
        assert sorted(parts, key=text.index) == parts


def test_conclusion_warns_of_data_that_is_in_no_volume(render, tmp_path):
    files = load_files(write_compose_broker(tmp_path / "shop", environment={"RABBITMQ_MNESIA_BASE": "/srv"}))
    first = make_step(1, host_needs=find_host_needs(files, ()))

    assert "First move the brokers" in render(make_manifest(first, SECOND, GATE))


def test_stored_change_brings_no_markup_or_script_link(render):
    note = ReleaseNote(key="retired", version="4.0", text="<img src=x>", source="javascript:alert(1)")

    text = render(make_manifest(make_step(1, release_notes=(note,)), SECOND))

    assert "javascript:" not in text
    assert "<img src=x>" not in text


def test_safe_upgrade_has_one_runbook_in_order(render):
    text = render(make_manifest(SECOND, FIRST, GATE))

    assert "safe to upgrade from 3.13 to 4.3" in text
    assert "The other scenarios ran after the upgrade, on RabbitMQ 4.3." in text
    assert "Do not follow" not in text
    parts = ["mq1", "command 1", "POINT OF NO RETURN", "before action 2", "mq2", "command 2"]
    assert sorted(parts, key=text.index) == parts
    assert text.count("command 1") == 1


@pytest.mark.parametrize(
    ("manifest", "reason"),
    [
        (make_manifest(FIRST, BLOCKED), "step 2 (title 2) failed"),
        (make_manifest(make_step(1, "undecided"), UNREACHED), "step 2 (title 2) was not completed"),
        (make_manifest(FIRST, make_step(2, is_complete=False)), "step 2 (title 2) was not completed"),
        (make_manifest(FIRST, make_step(2, "harness")), "step 2 (title 2) is undecided"),
        (make_manifest(FIRST, make_step(2, "accepted")), "step 2 (title 2) relies on an accepted deviation"),
        (make_manifest(SECOND, GATE), "step 1 has no result"),
        (make_manifest(FIRST, SECOND, make_failed_record("N1", LOSS)), "the run as a whole did not"),
        (make_manifest(FIRST, SECOND, GATE, upgrade_first=False), "tests the other scenarios on 4.3"),
    ],
)
def test_upgrade_is_not_signed_off(render, manifest, reason):
    text = render(manifest)

    assert "safe to upgrade" not in text.lower()
    assert reason in text
    assert "Do not follow this runbook" in text
    assert "--rmq-resume" not in text


def test_loss_is_not_blamed_on_the_first_step(render):
    steps = [replace(step, outcome="failed", checks=(LOSS,)) for step in (FIRST, SECOND)]

    text = render(make_manifest(*steps))

    assert "NOT SAFE" in text and "the step is not known" in text
    assert "step 1 (title 1) failed" not in text
    assert "Do not follow this runbook" in text


def test_missing_step_leaves_the_run_without_a_verdict():
    assert assess(make_manifest(FIRST, GATE)).exit_code == NO_VERDICT


def test_each_finding_is_listed_once(render):
    text = render(make_manifest(FIRST, BLOCKED, make_failed_record("R9", STOPPED)))
    text = text.rpartition("</nav>")[2]  # the first page of verdict.html quotes the findings

    assert text.count(LINE.fix) == text.count(STOPS.text) == 1
    assert "1 finding stops the upgrade, 1 finding changes behaviour" in text
    assert text.lower().index("stops the upgrade (1)") < text.lower().index("changes behaviour (1)")
    assert "rabbitmq.conf:9" in text
    assert "The cause is unknown" not in text


def test_findings_hide_no_other_problem(render):
    crashed = replace(BLOCKED, exception=Error("InvariantNotUpheld", "mq2 crashed"))

    text = render(make_manifest(FIRST, crashed, make_failed_record("R9", STOPPED, LOSS)))

    assert "mq2 crashed" in text
    assert "remove it" in text


def test_finding_is_shown_if_the_test_of_its_step_did_not_run(render):
    assert LINE.fix in render(make_manifest(FIRST, make_failed_record("R9", STOPPED)))


def test_stopped_upgrade_is_not_blamed_on_the_command_line(render):
    manifest = make_manifest(FIRST, UNREACHED, left_out=[Deselected.because(NOT_UPGRADED, GATE.nodeid, GATE.ids)])

    for text in (render(manifest), render(merge([manifest], "merged"))):
        assert "because the upgrade did not succeed" in text
        assert "not reached" in text
        assert "command line" not in text
        assert "other scenarios ran" not in text


def test_terminal_is_bounded_and_the_page_is_not(tmp_path):
    manifest = make_manifest(FIRST, make_step(2, findings=tuple(replace(CHANGES, text=f"q{n}") for n in range(40))))

    doc = page.write(manifest, tmp_path, lang="zh")

    html = (tmp_path / "verdict.html").read_text()
    assert html.count("Set a limit.") == 40
    assert "可以安全地从 3.13 升级到 4.3" in html
    assert format_markdown(doc).count("Set a limit.") == 25
    assert "  and 35 more (-v, or the report)" in format_summary(assess(manifest), None)
    assert format_summary(assess(manifest), None, verbose=True).count("    Fix: Set a limit.") == 40


def test_passwords_and_control_characters_are_masked(render):
    text = "\x1b[2J amqp://app:hunter2222@mq1"
    finding = replace(CHANGES, text=text, location=Location(text, 1, text, fix=text))
    entry = RunbookStep(text, files=(text,), commands=(text,), host=text, problem=text)

    report = render(make_manifest(FIRST, replace(make_step(2, findings=(finding,)), runbook=(entry,))))

    assert "hunter2222" not in report
    assert "\x1b" not in report


def test_each_finding_annotates_its_own_line(tmp_path):
    (tmp_path / ".git").mkdir()
    (tmp_path / LINE.file).touch()
    manifest = make_manifest(FIRST, BLOCKED, make_failed_record("R9", STOPPED))

    error, notice, _untested = build_annotations(assess(manifest), Checkout(str(tmp_path), tmp_path))

    assert (error.level, error.line, notice.level, notice.line) == ("error", 7, "notice", 9)
    assert error.text.startswith("Stops the upgrade at step 2 (title 2): it does not start.")
    assert error.text.count(LINE.fix) == 1


def test_report_names_the_replaced_functions_and_the_pause(render):
    first = make_step(1, replaced_functions=("ask", "stop"), client_pause=41.4)

    text = render(make_manifest(first, SECOND, GATE))

    assert "ask, stop" in text
    assert "41.4" in text.replace("\\", "")
    assert "were never run" not in text


def test_commands_of_a_stored_run_are_not_called_rehearsed(render):
    assert "were never run" in render(make_manifest(FIRST, SECOND, GATE))


def test_page_shows_the_script_as_text(tmp_path):
    (tmp_path / "upgrade.sh").write_text("echo '</pre><b>'")

    page.write(make_manifest(make_step(1, replaced_functions=("ask",)), SECOND), tmp_path)

    assert "&lt;/pre&gt;&lt;b&gt;" in (tmp_path / "verdict.html").read_text()


def test_step_that_did_not_run_has_an_annotation_although_it_has_no_finding(tmp_path):
    unreached = replace(UNREACHED, checks=(Check(STEP_RAN, "undecided", "the step was not reached"),))

    warning, _untested = build_annotations(assess(make_manifest(FIRST, unreached)), Checkout("", tmp_path))

    assert (warning.level, warning.text) == ("warning", "the step was not reached")
