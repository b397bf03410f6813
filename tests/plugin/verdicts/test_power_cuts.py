"""What the reports say of an accepted recovery point, and of a run without disks."""

import re
from pathlib import Path

import pytest

from pytest_rmqha.plugin.output.allure_view import render_scenario
from pytest_rmqha.report.ci.markdown import format_markdown
from pytest_rmqha.report.html import page
from pytest_rmqha.report.html.document import build_document
from pytest_rmqha.report.locales.translator import ENGLISH, LANGUAGES
from pytest_rmqha.report.terminal.comparison import format_comparison
from pytest_rmqha.results.compare.comparison import RunFolder, compare
from pytest_rmqha.results.migrations.chain import parse_manifest
from pytest_rmqha.results.runs.manifest import DOCUMENT, read_manifest
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT
from pytest_rmqha.results.verdict.open_items import OpenReason
from tests.plugin.conftest import REQUIRE_NO_PROMISES
from tests.support.reports import (
    list_figures,
    render_last_line,
)

AGREED = """
recovery_points: [{pattern: ^log, seconds: 30, reason: replayed}]
deviations: [{scenario: G20, measure: boot, seconds: 200, owner: Ann, reason: slow disks, expires: 2099-12-31}]
"""
CUT = """
@pytest.mark.rmq_scenario("G20")
def test_cut(request):
    request.node.stash[MEASURED] = Measured(outage=12.0, lost=40)
    reason, queue = "log lost 40 of 900 messages", ("/", "log")
    judge(Verdict(Outcome.BROKEN, "recovery_point", reason, (), {age}, 0, "recovery_point", unit="s", queue=queue))
    {more}
"""
ACCEPTED = "log lost 40 of 900 messages; accepted up to 30 s: replayed"
WITH_STACK = """
from unittest.mock import MagicMock, Mock
from pytest_rmqha.plugin.collection import collecting
from pytest_rmqha.plugin.lifecycle import stack_fixture

stack = MagicMock(cluster=Mock(nodes=[Mock(without_disk={obstacle!r})]), notes=[])
stack.describe_files = dict
stack.describe_stack = lambda *_: {{"stack": {{}}}}
collecting._check_machine = lambda *_: None
stack_fixture.lifecycle = MagicMock()
stack_fixture.get_backend = lambda _: Mock(make_stack=lambda *_: stack)
for name in ("live", "Journal", "failure_evidence"):
    setattr(stack_fixture, name, MagicMock())


@pytest.mark.rmq_scenario("G3")
def test_other(_rmq_stack):
    holds()


@pytest.mark.rmq_scenario("G20")
@pytest.mark.rmq_requires("disks")
def test_cut(rmq_stage):
    holds()
"""


@pytest.fixture
def run(session):
    def run(body, *options):
        Path("agreed.yaml").write_text(AGREED)
        before = {*Path("reports").glob("*")}
        result = session(f"{REQUIRE_NO_PROMISES}\n{body}", "--rmq-agreement=agreed.yaml", *options)
        [folder] = {*Path("reports").glob("*")} - before
        return result, RunFolder(read_manifest(folder, asked_by="the test"), folder)

    return run


def read_document(stored, lang="en"):
    page.write(stored.manifest, stored.folder, lang=lang)
    return re.sub(r"<[^>]+>", " ", (stored.folder / DOCUMENT).read_text(encoding="utf-8")).replace("&#39;", "'")


def list_limits(stored):
    texts = {lang: read_document(stored, lang) for lang in LANGUAGES}
    return [key for lang in texts for key in ("limit_power", "limit_no_power") if LANGUAGES[lang](key) in texts[lang]]


@pytest.mark.slow
def test_accepted_recovery_point_is_a_condition_of_its_own_and_no_outage(run):
    result, stored = run(CUT.format(age=27.5, more="holds()"), "--junitxml=junit.xml")
    _, later = run(CUT.format(age=2, more="holds()"))
    _, sound = run('@pytest.mark.rmq_scenario("G20")\ndef test_cut(): holds()')

    assert result.ret == pytest.ExitCode.OK
    result.stdout.fnmatch_lines(["SAFE with conditions: *"])
    assert {40, 12} <= set(list_figures(render_last_line(stored.manifest)))
    reports = {
        "summary": result.stdout.str(),
        "sign-off": read_document(stored),
        "Markdown": format_markdown(build_document(stored.manifest, stored.folder, "en")),
        "Allure": render_scenario(stored.manifest.scenarios[0], {"G20": ""}, (), ""),
        "JUnit": Path("junit.xml").read_text(),
        "compare": "\n".join(format_comparison(compare(sound, stored))),
    }
    for name, text in reports.items():
        assert ACCEPTED in text and not re.search(r"deviation|Accepted by|27\.5 s", text), name
    assert not compare(later, stored).times
    assert list_limits(stored) == ["limit_power"] * 2


def test_recovery_point_and_deviation_are_named_apart(run):
    slow = 'judge(Verdict(Outcome.BROKEN, "healthy", "slow", (), 150, 120, "boot"))'

    _, stored = run(CUT.format(age=2, more=slow))

    assert assess(stored.manifest).verdict == "conditions"
    assert [check.accepted_as for check in stored.manifest.scenarios[0].checks] == ["recovery point", "deviation"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("body", "limit"),
    [("broken()", "limit_power"), ('judge(Verdict(Outcome.UNDECIDED, "cut", "not cut"))', "limit_no_power")],
)
def test_only_a_power_cut_with_a_result_counts_as_tested(run, body, limit):
    _, stored = run(f'@pytest.mark.rmq_scenario("G19")\ndef test_cut(): {body}')

    assert list_limits(stored) == [limit] * 2


@pytest.mark.slow
def test_waived_power_cuts_leave_the_run_safe_and_are_named(run):
    result, stored = run(WITH_STACK.format(obstacle="disks are turned off"), "--rmq-disks=off")

    assert result.ret == pytest.ExitCode.OK
    assert [entry.ids for entry in stored.manifest.scenarios] == [("G3",)]
    assert assess(stored.manifest).verdict == "safe"
    assert ENGLISH("power_cuts_waived") in render_last_line(stored.manifest)
    assert ENGLISH("power_cuts_waived") in read_document(stored)
    assert list_limits(stored) == ["limit_no_power"] * 2


@pytest.mark.slow
def test_machine_without_disks_leaves_the_run_incomplete_also_when_merged_or_stored_earlier(run):
    result, stored = run(WITH_STACK.format(obstacle="no loop devices"))
    as_stored_earlier = stored.manifest.model_dump(mode="json")
    as_stored_earlier["left_out"][0]["code"] = "not_applicable"

    assert result.ret == pytest.ExitCode.TESTS_FAILED
    result.stdout.fnmatch_lines(["*no loop devices*", "INCOMPLETE: *"])
    assert "--disks=off" in read_document(stored)
    for manifest in (stored.manifest, merge([stored.manifest], "merged"), parse_manifest(as_stored_earlier)):
        assert assess(manifest).exit_code == NO_VERDICT
        assert assess(manifest).find_open(OpenReason.NO_DISKS).ids == ("G20",)


@pytest.mark.slow
def test_merge_of_shards_is_incomplete_if_one_lacked_disks(run):
    body = WITH_STACK.format(obstacle="no loop devices")
    shards = [run(body, "--rmq-seed=1", f"--rmq-shard={number}/2")[1].manifest for number in (1, 2)]

    merged = merge(shards, "merged")

    assert [(item.why, item.ids) for item in assess(merged).open] == [(OpenReason.NO_DISKS, ("G20",))]
