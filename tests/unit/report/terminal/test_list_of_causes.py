"""Every summary begins with the same list of causes."""

import json
import re
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note
from pytest_rmqha.report.allure import allure
from pytest_rmqha.report.allure.verdict import write_verdict
from pytest_rmqha.report.locales.translator import CHINESE, ENGLISH
from pytest_rmqha.results.model import Check, Deselected, Error, FaultOutage, Manifest, Setting
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.definitions.replication import CLASSIC_QUEUE
from tests.support.reports import (
    convert_to_text,
    list_figures,
    render_json,
    render_markdown_text,
    render_markup,
    render_terminal,
)
from tests.support.summaries import make_failed_record, make_manifest, make_record, summarise

OLD_RUNS = Path(__file__).parents[2] / "results" / "runs" / "old_runs"
AUTOHEAL = Location("rabbitmq.conf", 5, "cluster_partition_handling = autoheal", rule="rabbitmq.partition-strategy")
KILLALL = tuple(
    Location(f"{host}/keepalived.conf", 5, "script <killall>", rule="keepalived.process-only-command")
    for host in ("lba", "lbb")
)
LOSS = Check(
    "nothing_confirmed_is_lost",
    "failed",
    "10036 of 50000 were lost",
    value=10036,
    unit="messages",
    limit=0,
    total=50000,
    locations=(replace(AUTOHEAL, rule="rabbitmq.lossy-partition-strategy"),),
)
STALL = Check("publishing_stalls_for_at_most", "failed", "a confirm took 12 s", value=12, unit="s", limit=10)
MARKED_DOWN = "HAProxy marked the running broker mq1 DOWN"
RUN = Manifest(
    run="r",
    settings={},
    left_out=[],
    outages={"turns": [FaultOutage("haproxy frozen on lba", 12, needed_repair=True)]},
    scenarios=[
        make_failed_record("G7", replace(STALL, needed_repair=True, locations=KILLALL), play="turns"),
        replace(make_failed_record("N1", STALL), observed=(MARKED_DOWN,)),
        make_failed_record("P2", LOSS, play="cut", lost=10036),
        make_failed_record("P3", LOSS, play="cut", lost=10036),
        make_failed_record("P7", Check("pauses", "failed", "no broker paused", locations=(AUTOHEAL,))),
    ],
)


def read_document(lang="en"):
    before_appendix, _, _ = render_markup(RUN, lang).partition('id="section-appendix"')
    return convert_to_text(before_appendix)


SUMMARIES = {
    "terminal": lambda: render_terminal(RUN),
    "markdown": lambda: render_markdown_text(RUN),
    "html": read_document,
    "json": lambda: json.dumps(render_json(RUN)["causes"]),
}


def test_causes_have_their_lines_and_scenarios_and_the_worst_is_first():
    causes = render_json(RUN)["causes"]

    assert [(cause["rule"], cause["lines"], cause["ids"]) for cause in causes] == [
        (AUTOHEAL.rule, ["rabbitmq.conf:5"], ["P2", "P3", "P7"]),
        (KILLALL[0].rule, ["lba/keepalived.conf:5", "lbb/keepalived.conf:5"], ["G7"]),
        (None, [], ["N1"]),
    ]


@pytest.mark.parametrize("summary", SUMMARIES)
def test_summary_has_each_remedy_once_and_the_state_where_no_rule_applies(summary):
    text = SUMMARIES[summary]()
    parts = [RULES_BY_ID[AUTOHEAL.rule].fix, RULES_BY_ID[KILLALL[0].rule].fix, MARKED_DOWN]

    assert [text.count(part) for part in parts] == [1, 1, 1]
    assert sorted(parts, key=text.index) == parts
    assert "test_" not in text


def test_document_is_translated_and_quotes_lines_as_text():
    text = read_document("zh")

    assert all(part in text for part in CHINESE.causes[AUTOHEAL.rule])
    assert 10036 in list_figures(text)
    assert "script <killall>" in text


def test_cause_is_shown_with_an_effect_of_its_own_rather_than_a_shared_one():
    shared = make_failed_record("G7", replace(STALL, locations=(*KILLALL, AUTOHEAL)))

    text = render_terminal(make_manifest(shared, RUN.scenarios[-1]))

    assert "no broker paused" in text


def test_checks_behind_a_cause_need_the_verbose_summary():
    assert "no broker paused" not in render_terminal(RUN)
    assert "no broker paused" in render_terminal(RUN, verbose=True)


def test_many_queues_are_one_short_cause():
    queues = [Location("d.json", line, f"queue {line}", rule="definitions.classic-queue") for line in range(1000)]

    lines = summarise(make_failed_record("G4", replace(LOSS, locations=tuple(queues))))

    assert 996 in list_figures(" ".join(lines))
    assert len(lines) < 30


def test_known_risks_beside_failures_need_the_verbose_summary():
    risky = replace(make_record("N2"), notes=(Note(KNOWN_RISK, "a race"), Note(KNOWN_RISK, "a slow client")))

    assert "a slow client" in render_terminal(make_manifest(risky))
    assert "a slow client" in render_terminal(make_manifest(risky, *RUN.scenarios), verbose=True)
    assert "a slow client" not in render_terminal(make_manifest(risky, *RUN.scenarios))


@pytest.mark.parametrize("stored", ["format-1", "format-2", "format-3"])
def test_every_problem_has_a_cause(stored):
    manifest = read_manifest(OLD_RUNS / stored, asked_by="the test")
    manifest = manifest.model_copy(update={"scenarios": [*manifest.scenarios, *RUN.scenarios]})

    attributed = {problem for cause in assess(manifest).causes for problem in cause.problems}

    assert attributed == set(assess(manifest).problems)


def test_category_of_a_test_in_allure_names_all_its_causes(tmp_path):
    both = replace(make_failed_record("V6", replace(STALL, locations=(*KILLALL, AUTOHEAL))), nodeid="t.py::test_P2[a]")
    write_verdict(tmp_path, RUN.model_copy(update={"scenarios": [*RUN.scenarios, both]}), tmp_path)
    categories = json.loads((tmp_path / allure.CATEGORIES_FILE).read_text())

    def list_categories(nodeid):
        trace = allure.TEST_LINE.format(nodeid) + "the\ntraceback"
        return [category["name"] for category in categories if re.fullmatch(category.get("traceRegex", ""), trace)]

    titles = [RULES_BY_ID[location.rule].title for location in (AUTOHEAL, KILLALL[0])]
    [of_one] = list_categories("t.py::test_P2")
    [of_both] = list_categories(both.nodeid)
    assert [title in of_one for title in titles] == [True, False]
    assert [title in of_both for title in titles] == [True, True]


def test_rule_does_not_hide_what_the_hosts_reported_on_servers_or_at_a_failed_start():
    finding = "keepalived.service is not enabled on lbb"
    stalled = make_failed_record("H2", replace(STALL, locations=KILLALL, findings=(finding,)))
    no_start = Error("InvariantNotUpheld", "no VIP", locations=KILLALL, findings=(finding,), stack_not_up=True)

    assert finding in render_terminal(make_manifest(stalled, settings={"servers": Setting("my-stack")}))
    assert finding in render_terminal(make_manifest(make_failed_record("G1", exception=no_start)))
    assert finding not in render_terminal(make_manifest(stalled))


@pytest.mark.parametrize("locations", [KILLALL, ()])
def test_wait_that_never_ended_is_not_given_as_a_finite_one(locations):
    finite = replace(STALL, metric="publishing", locations=locations)
    endless = Check("delivery_stalls_for_at_most", "failed", "it never ended", value=11, unit="s", locations=locations)

    [cause] = render_json(make_manifest(make_failed_record("G7", finite, endless)))["causes"]

    assert "it never ended" in " ".join(cause["seen"])


def test_failure_of_a_resumed_run_is_not_said_to_lack_a_remedy():
    earlier = Deselected("t.py::test_P2", ("P2",), "it failed in run one", code="failed_earlier", run="one")

    text = render_terminal(make_manifest(make_record("N1"), left_out=[earlier]))

    assert "it failed in run one" in text
    assert ENGLISH("fix_read_logs") not in text


def test_remedy_for_a_classic_queue_warns_of_the_setting_that_would_drop_messages():
    fix = RULES_BY_ID[CLASSIC_QUEUE].fix

    assert "reject-publish-dlx" in fix
    assert "--plan -v" in fix
