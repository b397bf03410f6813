"""Every summary begins with the same list of causes."""

import html
import json
import re
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.cli.output.json_document import describe_result
from pytest_rmqha.model.findings.known_failures import Baseline
from pytest_rmqha.model.findings.known_risks import HELD_MESSAGES, UNNOTICED_CONNECTION_LOSS
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note
from pytest_rmqha.model.waits import WaitLength
from pytest_rmqha.report.allure import allure
from pytest_rmqha.report.allure.verdict import write_verdict
from pytest_rmqha.report.ci.markdown import format_markdown
from pytest_rmqha.report.html import page
from pytest_rmqha.report.html.document import build_document
from pytest_rmqha.report.locales.translator import CHINESE
from pytest_rmqha.report.terminal.summary import format_summary
from pytest_rmqha.results.model import Check, Deselected, Error, FaultOutage, Manifest, Setting
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.definitions.replication import CLASSIC_QUEUE
from tests.support.summaries import make_failed_record, make_record, summarise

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


def read_document(folder, lang="en"):
    page.write(RUN, folder, lang=lang)
    markup = (folder / "verdict.html").read_text(encoding="utf-8").partition('id="section-appendix"')[0]
    return html.unescape(re.sub("<[^>]+>", "", markup))


SUMMARIES = {
    "terminal": lambda folder: "\n".join(format_summary(assess(RUN), None, width=400)),
    "markdown": lambda folder: format_markdown(build_document(RUN, folder, "en")).replace("\\", ""),
    "html": read_document,
    "json": lambda folder: json.dumps(describe_result(assess(RUN), folder, "verify")["causes"]),
}


def test_terminal_begins_with_the_worst_cause_and_names_it_again_at_the_end():
    lines = format_summary(assess(RUN), None)

    assert lines[:9] == [
        "causes, worst first:",
        " 1. A network partition loses messages",
        "    rabbitmq.conf:5   cluster_partition_handling = autoheal",
        "    Seen: one broker isolated: 10,036 confirmed messages were lost (P2, P3, P7)",
        f"    Fix:  {RULES_BY_ID[AUTOHEAL.rule].fix}",
        "",
        " 2. The VIP stays on a balancer whose HAProxy hangs",
        "    lba/keepalived.conf:5 (also lbb)   script <killall>",
        "    Seen: haproxy frozen on lba: no recovery until the fault was repaired (G7)",
    ]
    assert 'The worst of 3 causes is "A network partition loses messages". See rabbitmq.conf:5.' in lines[-3]


@pytest.mark.parametrize("summary", SUMMARIES)
def test_summary_has_each_remedy_once_and_the_state_where_no_rule_applies(summary, tmp_path):
    text = SUMMARIES[summary](tmp_path)
    parts = [RULES_BY_ID[AUTOHEAL.rule].fix, RULES_BY_ID[KILLALL[0].rule].fix, MARKED_DOWN]

    assert [text.count(part) for part in parts] == [1, 1, 1]
    assert sorted(parts, key=text.index) == parts
    assert "test_" not in text


def test_document_is_translated_and_quotes_lines_as_text(tmp_path):
    text = read_document(tmp_path, "zh")

    assert all(part in text for part in CHINESE.causes[AUTOHEAL.rule])
    assert "丢失了 10,036 条已确认的消息" in text
    assert "script <killall>" in text


def test_cause_is_shown_with_an_effect_of_its_own_rather_than_a_shared_one():
    shared = make_failed_record("G7", replace(STALL, locations=(*KILLALL, AUTOHEAL)))

    lines = summarise(shared, RUN.scenarios[-1])

    assert "    Seen: link between two brokers cut: no broker paused (G7, P7)" in lines


def test_checks_behind_a_cause_need_the_verbose_summary():
    assert "  no broker paused" not in format_summary(assess(RUN), None)
    assert "  no broker paused" in format_summary(assess(RUN), None, verbose=True)


def test_many_queues_are_one_short_cause():
    queues = [Location("d.json", line, f"queue {line}", rule="definitions.classic-queue") for line in range(1000)]

    lines = summarise(make_failed_record("G4", replace(LOSS, locations=tuple(queues))))

    assert "    and 996 more lines (-v)" in lines
    assert len(lines) < 30


def test_known_risks_are_only_counted_beside_failures():
    risky = replace(make_record("N2"), notes=(Note(KNOWN_RISK, "one"), Note(KNOWN_RISK, "two")))

    assert "weakness: two" in summarise(risky)
    assert "weakness: two" in summarise(risky, *RUN.scenarios, verbose=True)
    [count] = [line for line in summarise(risky, *RUN.scenarios) if "weakness" in line]
    assert count.endswith(": 2 weaknesses.")


def test_advice_for_ordinary_clients_is_given_once():
    notes = (Note(KNOWN_RISK, UNNOTICED_CONNECTION_LOSS), Note(KNOWN_RISK, HELD_MESSAGES))
    record = replace(make_record("V2", play="kill", outage=2.0, ordinary_outage=WaitLength(40.0)), notes=notes)

    text = "\n".join(summarise(record, width=400))

    assert text.count("a shorter heartbeat") == 1
    assert text.count("weakness: ") == 2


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

    assert list_categories("t.py::test_P2") == ["1. A network partition loses messages"]
    assert list_categories(both.nodeid) == [
        "1. A network partition loses messages; 2. The VIP stays on a balancer whose HAProxy hangs"
    ]


def test_rule_does_not_hide_what_the_hosts_reported_on_servers_or_at_a_failed_start():
    finding = "keepalived.service is not enabled on lbb"
    stalled = make_failed_record("H2", replace(STALL, locations=KILLALL, findings=(finding,)))
    no_start = Error("InvariantNotUpheld", "no VIP", locations=KILLALL, findings=(finding,), stack_not_up=True)

    assert f"    State: {finding}" in summarise(stalled, settings={"servers": Setting("my-stack")})
    assert f"    State: {finding}" in summarise(make_failed_record("G1", exception=no_start))
    assert f"    State: {finding}" not in summarise(stalled)


@pytest.mark.parametrize("locations", [KILLALL, ()])
def test_wait_that_never_ended_is_not_given_as_a_finite_one(locations):
    finite = replace(STALL, metric="publishing", locations=locations)
    endless = Check("delivery_stalls_for_at_most", "failed", "it never ended", value=11, unit="s", locations=locations)

    causes, _, _ = "\n".join(summarise(make_failed_record("G7", finite, endless))).partition("\n\n")

    assert "it never ended" in causes


def test_failure_of_a_resumed_run_is_not_said_to_lack_a_remedy():
    earlier = Deselected("t.py::test_P2", ("P2",), "it failed in run one", code="failed_earlier", run="one")

    text = "\n".join(summarise(make_record("N1"), left_out=[earlier]))

    assert "it failed in run one" in text
    assert "No rule knows" not in text


def test_remedy_for_a_classic_queue_warns_of_the_setting_that_would_drop_messages():
    fix = RULES_BY_ID[CLASSIC_QUEUE].fix

    assert "reject-publish-dlx" in fix
    assert "--plan -v" in fix


def test_summary_has_one_count_of_causes_and_one_of_untested_items():
    remedy = Check("x", "failed", "too slow", fix="Raise the limit.")
    untested = Note("not_tested", "a power cut", ("queue a", "queue b", "queue c"))
    records = [replace(make_failed_record("G19", remedy), notes=(untested,)), make_failed_record("G20", remedy)]
    manifest = RUN.model_copy(
        update={"scenarios": [*records, RUN.scenarios[1]], "baseline": Baseline(day="2027-01-08")}
    )

    text = " ".join(format_summary(assess(manifest), None, 200))

    assert len(assess(manifest).causes) == 2
    assert re.findall(r"(\d+) (?:causes|new or worse)", text) == ["2"]
    assert re.findall(r"(\d+) (?:untested )?items", text) == ["3"]
