"""An outage that only the repair ended is not reported as a time, and nothing else is reported like it."""

from __future__ import annotations

import math
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.timeline import Event
from pytest_rmqha.execution.experiments.measurement import to_fault_outages
from pytest_rmqha.model.findings.known_failures import Extent
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.plugin.output.allure_view import render_scenario
from pytest_rmqha.plugin.runtest.recorder import properties
from pytest_rmqha.report.charts.outage_chart import build_outage_chart
from pytest_rmqha.report.charts.plot import plot
from pytest_rmqha.report.ci.markdown import format_markdown
from pytest_rmqha.report.html import page
from pytest_rmqha.report.html.cover import build_cover
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.comparison import format_comparison, format_matrix
from pytest_rmqha.report.terminal.ledger import format_ledger
from pytest_rmqha.results.compare.comparison import RunFolder, compare
from pytest_rmqha.results.compare.matrix import matrix
from pytest_rmqha.results.known.observations import observe
from pytest_rmqha.results.metrics.milestones import outages
from pytest_rmqha.results.migrations.chain import parse_manifest
from pytest_rmqha.results.model import Check, Error, FaultOutage, Manifest, Phase, ScenarioRecord
from pytest_rmqha.results.runs.manifest import serialise
from pytest_rmqha.results.verdict.problems import collect_test_problems
from pytest_rmqha.results.verdict.repairs import add_waits, mark_faults
from pytest_rmqha.workload.history import Connect, History, Interval, TrafficGap
from tests.support.summaries import make_failed_record, make_record, summarise

NO_RECOVERY = "no recovery until the fault was repaired"
FREEZE = FaultOutage("haproxy frozen", 11.9, lasted=11.6, waited_until_repair=11.6)
TAKEOVER = Check("the_vip_is_taken_over", "failed", "lbb did not take over", math.inf, "s", 10)
STALL = Check("publishing_stalls_for_at_most(10 s)", "failed", "the longest wait was 11.8 s", 11.8, "s", 10)
SLOW_CHECK = Location("haproxy.cfg", 3, rule="haproxy.slow-check")
FAILED_TEST = make_failed_record("G7", TAKEOVER, STALL, play="freeze", outage=11.9)


def make_events(*, stops_cluster: bool = False) -> list[Event]:
    return [
        Event(0.0, "scenario.begin", "x"),
        Event(10.0, "fault.injected", "frozen"),
        Event(10.5, "fault.seen", "frozen", data={"stops_cluster": stops_cluster}),
        Event(22.0, "fault.healed", "frozen"),
        Event(23.0, "fault.gone", "frozen"),
    ]


def make_history(start: float, end: float, *, role: str = "p", stopped: float = 90.0) -> History:
    gap = TrafficGap(role, "publish", start, end)
    return History((), gaps=(gap,), activity=(Interval(role, "publish", 1.0, stopped),), window=(1.0, 90.0))


def make_run(record: ScenarioRecord = FAILED_TEST, fault: FaultOutage = FREEZE) -> Manifest:
    records = [make_record("P2", play="cut", outage=85.0), record]
    faults = {"freeze": [FaultOutage("host killed", 4.0), fault]}
    return parse_manifest(serialise(Manifest(run="r", settings={}, scenarios=records, left_out=[], outages=faults)))


@pytest.mark.parametrize(
    ("history", "expected"),
    [
        pytest.param(make_history(10, 22.3), 12, id="served after the repair"),
        pytest.param(make_history(10, 17, stopped=17), 7, id="refused until it was stopped"),
        pytest.param(make_history(10, 21.9), 0, id="served before the repair"),
        pytest.param(make_history(21.9, 70), 0, id="caused by the repair"),
        pytest.param(make_history(10, 22.3, role="pinned"), 0, id="pinned"),
    ],
)
def test_wait_until_the_repair_is_measured_in_every_workload(history: History, expected: float) -> None:
    other = make_history(30, 80)
    faults = to_fault_outages(outages(other, make_events()))

    assert add_waits(faults, [history, other], make_events())[0].waited_until_repair == expected


@pytest.mark.parametrize(("gave_up_at", "expected"), [(16.0, True), (5.0, False)])
def test_wait_that_ends_early_during_the_fault_needs_no_failed_check(gave_up_at, expected) -> None:
    history = replace(make_history(10, 22.3), faults=(Interval("frozen", "fault", 10, 22),))
    events = [*make_events(), Event(gave_up_at, "note", "x", data={"rules_out_recovery": True})]

    (fault,) = add_waits(to_fault_outages(outages(history, events)), [history], events)

    assert fault.needed_repair is expected


def test_stopped_cluster_is_not_expected_to_recover() -> None:
    assert outages(make_history(10, 30), make_events(stops_cluster=True))[0].waited_until_repair == 0
    assert not mark_faults([FREEZE], [make_failed_record("B1", STALL)])[0].needed_repair


def test_stopping_a_refused_publisher_is_not_its_first_confirm() -> None:
    (outage,) = outages(make_history(10, 17, stopped=17), make_events())

    assert [phase.kind for phase in outage.phases] == ["not served again"]


def test_plot_and_ledger_say_that_a_client_was_still_waiting() -> None:
    history = make_history(10, 22.3)

    assert "not served before the repair" in plot(history, make_events(), title="x", anchor=datetime.now(UTC))
    assert "not served before the repair" in format_ledger(history, make_events())


@pytest.mark.parametrize(
    ("check", "expected"),
    [
        pytest.param(TAKEOVER, True, id="never happened"),
        pytest.param(replace(STALL, accepted=True), True, id="accepted"),
        pytest.param(replace(TAKEOVER, value=None, limit=15), True, id="gave up early"),
        pytest.param(replace(STALL, outcome="passed", limit=15), False, id="sound"),
        pytest.param(replace(STALL, outcome="undecided"), False, id="undecided"),
        pytest.param(replace(STALL, value=47, limit=15), False, id="repaired within the limit"),
        pytest.param(replace(TAKEOVER, severity=Severity.RISK), False, id="not about service"),
        pytest.param(replace(STALL, unit="messages"), False, id="not a time"),
    ],
)
def test_stack_must_have_used_up_its_time(check: Check, expected: bool) -> None:
    assert mark_faults([FREEZE], [make_failed_record("X1", check)])[0].needed_repair is expected


@pytest.mark.parametrize(("audit", "expected"), [("", True), ("the_logs_are_clean", False)])
def test_wait_that_aborts_the_scenario_counts_but_an_audit_does_not(audit: str, expected: bool) -> None:
    record = make_failed_record("X1", exception=Error("InvariantNotUpheld", "timed out", check=audit))

    assert mark_faults([FREEZE], [record])[0].needed_repair is expected


@pytest.mark.parametrize(("judged", "expected"), [(11.8, True), (2.0, False)])
def test_older_run_is_judged_by_its_phases_unless_the_client_was_pinned(judged: float, expected: bool) -> None:
    phases = (Phase("client notices", 8.0), Phase("fault lasts", 3.6), Phase("reconnect", 0.3))
    record = make_failed_record("X1", TAKEOVER, replace(STALL, value=judged), play="freeze")

    run = make_run(record, FaultOutage("frozen", 11.9, phases))

    assert run.outages["freeze"][1].needed_repair is expected


def test_figures_are_kept_and_reading_again_changes_nothing() -> None:
    run = make_run()
    record = run.scenarios[1]

    assert record.checks[1] == replace(STALL, needed_repair=True, message=f"{NO_RECOVERY}: {STALL.message}")
    assert {("rmq.outage.seconds", 11.9), ("rmq.outage.needed_repair", "true")} <= set(properties(record))
    assert parse_manifest(serialise(run)).scenarios == run.scenarios


def test_terminal_shows_no_time() -> None:
    lines = summarise(*make_run().scenarios, width=80)

    assert f"* {NO_RECOVERY}" in lines
    assert not any("11.9 s" in line for line in lines)
    assert ENGLISH("no_recovery") in lines[-1]


@pytest.mark.parametrize(("language", "text"), [("en", ENGLISH("no_recovery")), ("zh", "故障修复前未恢复")])
def test_it_outranks_a_longer_outage_in_the_document(tmp_path: Path, language: str, text: str) -> None:
    doc = page.write(make_run(), tmp_path, lang=language)
    headline, _loss = build_cover(doc).figures

    assert (headline.value, headline.detail) == (text, "G7: haproxy frozen")
    assert doc.words.seconds(11.9) not in (tmp_path / "verdict.html").read_text(encoding="utf-8")
    assert ENGLISH("no_recovery") in format_markdown(doc)


def test_allure_shows_no_time() -> None:
    markup = render_scenario(make_run().scenarios[1], {"G7": "title"}, [FREEZE], "")

    assert f"haproxy frozen: {NO_RECOVERY}" in markup
    assert "11.9 s" not in markup


def test_comparison_reports_it_although_the_seconds_are_equal(tmp_path: Path) -> None:
    before = RunFolder(folder=tmp_path, manifest=make_run(fault=replace(FREEZE, waited_until_repair=0.0)))
    now = RunFolder(folder=tmp_path, manifest=make_run())

    assert f"11.8 s, now {NO_RECOVERY}" in "\n".join(format_comparison(compare(before, now)))
    assert NO_RECOVERY in "\n".join(format_matrix(matrix([now])))


def make_refusals(start: int, end: int, *, role: str = "prober", served_at: float = 30.0) -> History:
    """Return a history without a stall, in which a client fails to connect once a second."""
    failures = [Connect(role, at, 1.0, ok=False) for at in range(start, end)]
    return History((), connects=(*failures, Connect(role, served_at, 0.1, ok=True)), window=(1.0, 90.0))


@pytest.mark.parametrize(
    ("history", "expected"),
    [
        pytest.param(make_refusals(12, 29), 10, id="served after the repair"),
        pytest.param(make_refusals(12, 18), 6, id="refused until it was stopped"),
        pytest.param(make_refusals(12, 21, served_at=21.5), 0, id="served before the repair"),
        pytest.param(make_refusals(12, 29, served_at=19.5), 0, id="served in between"),
        pytest.param(History((), connects=(Connect("prober", 16, 5.5, ok=False),)), 0, id="one attempt hangs"),
        pytest.param(make_refusals(22, 29), 0, id="caused by the repair"),
        pytest.param(make_refusals(12, 29, role="pinned"), 0, id="pinned"),
    ],
)
def test_refusal_until_the_repair_is_measured(history: History, expected: float) -> None:
    faults = to_fault_outages(outages(history, make_events()))

    (fault,) = add_waits(faults, [history, make_history(30, 80)], make_events())

    assert (fault.refused_until_repair, fault.waited_until_repair) == (expected, 0)


def test_stopped_cluster_is_not_expected_to_accept_clients() -> None:
    assert outages(make_refusals(12, 29), make_events(stops_cluster=True))[0].refused_until_repair == 0


def test_plot_and_ledger_say_that_a_client_could_not_connect() -> None:
    history = make_refusals(12, 29)

    assert "tried to connect for 10.0 s" in plot(history, make_events(), title="x", anchor=datetime.now(UTC))
    assert "tried to connect for 10.0 s" in format_ledger(history, make_events())


@pytest.mark.parametrize("stalled", [0.0, 0.6])
def test_refused_clients_are_an_outage_although_open_sessions_are_served(tmp_path: Path, stalled: float) -> None:
    connecting = Check("quiet_clients_are_served_within(15 s)", "failed", "connecting took 41.6 s", 41.6, "s", 15)
    publishing = replace(STALL, outcome="passed", value=stalled)
    record = make_failed_record("N2", connecting, publishing, play="freeze", outage=stalled)

    run = make_run(record, FaultOutage("broker stopped", stalled, waited_until_repair=0, refused_until_repair=20))

    assert [check.needed_repair for check in run.scenarios[1].checks] == [True, False]
    assert ENGLISH("no_recovery") in summarise(*run.scenarios, width=80)[-1]
    chart = build_outage_chart(page.write(run, tmp_path, lang="en"))
    assert "broker stopped" in [bar.outage.fault for bar in chart.bars]


@pytest.mark.parametrize("is_worst_case", [False, True])
def test_computed_worst_case_is_not_quoted_as_a_wait_of_clients(is_worst_case) -> None:
    name = "new_connections_are_served_within(15 s)"
    check = Check(name, "failed", "it can take 18 s", 18, "s", 15, metric="connecting", is_worst_case=is_worst_case)

    (problem,) = collect_test_problems(make_failed_record("N5", check))

    assert problem.waited == (None if is_worst_case else 18)


@pytest.mark.parametrize(("last_refusal", "expected"), [(20, 0), (21, 10)])
def test_client_that_backs_off_past_the_recovery_was_not_refused_until_the_repair(last_refusal, expected) -> None:
    served = make_refusals(12, 20, served_at=20.5)
    idle = make_refusals(12, last_refusal + 1, role="idle")
    history = replace(served, connects=(*served.connects, *idle.connects))

    (fault,) = add_waits(to_fault_outages(outages(history, make_events())), [history], make_events())

    assert fault.refused_until_repair == expected


def test_no_ceiling_alone_accepts_a_wait_that_was_cut_short() -> None:
    stall = replace(STALL, metric="publishing")
    record = make_failed_record("G7", stall, replace(stall, value=4.0), play="freeze", outage=11.9)

    marked = make_run(record, replace(FREEZE, is_lower_limit=True)).scenarios[1]
    cut_short, measured = (observation.extent for observation in observe(marked))

    assert not Extent(at_most=60).covers(cut_short)
    assert Extent(at_most=60, cut_short=True).covers(cut_short)
    assert Extent(at_most=60, until_repaired=True).covers(cut_short)
    assert Extent(at_most=60).covers(measured)


@pytest.mark.parametrize("is_ended_by_run", [True, False])
def test_outage_that_the_run_has_ended_after_the_heal_is_a_lower_limit(is_ended_by_run: bool) -> None:
    history = make_history(22.5, 44.5)
    events = [*make_events(), Event(43.0, "note", "frozen", data={"ends_outage": is_ended_by_run})]
    (fault,) = add_waits(to_fault_outages(outages(history, events)), [history], events)
    stall = replace(STALL, value=22.0, metric="publishing")
    record = make_failed_record("V6", stall, replace(stall, value=12.0), play="freeze", outage=22.0)

    marked = make_run(record, fault).scenarios[1]

    assert [check.is_lower_limit for check in marked.checks] == [is_ended_by_run, False]
    assert marked.measured.is_lower_limit is is_ended_by_run
    assert not marked.measured.needed_repair


def test_comparison_does_not_take_a_wait_that_was_cut_short_for_a_measurement(tmp_path: Path) -> None:
    before = RunFolder(folder=tmp_path, manifest=make_run())
    now = RunFolder(folder=tmp_path, manifest=make_run(fault=replace(FREEZE, is_lower_limit=True)))

    text = " ".join(" ".join(format_comparison(compare(before, now))).split())

    assert "now more than 11.8 s" in text


def test_cause_quotes_a_wait_that_was_cut_short_as_a_lower_limit() -> None:
    stall = replace(STALL, metric="publishing", locations=(SLOW_CHECK,), is_lower_limit=True)

    text = " ".join(" ".join(summarise(make_failed_record("V12", stall))).split())

    assert ENGLISH.outage(11.8, is_lower_limit=True) in text
