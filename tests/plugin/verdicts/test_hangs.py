"""How the record of the ordinary clients affects a test and its reports. The stack is a fake."""

import json
from pathlib import Path

import pytest

from pytest_rmqha.model.releases.known_hangs import UNANNOUNCED_LEADER
from pytest_rmqha.model.waits import Precision, WaitLength
from pytest_rmqha.report.allure.verdict import RESULT_FILE, write_verdict
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.summary import format_summary
from pytest_rmqha.results.model import WAIT_CHECKS
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.assessment import assess
from tests.plugin.conftest import CONFTEST, REQUIRE_NO_PROMISES

BODY = """
from dataclasses import replace
from unittest.mock import Mock

from pytest_rmqha.checkers.availability.ordinary_record import (
    Hang, LostConnection, MissingMessages, OrdinaryRecord, Strike
)
from pytest_rmqha.client.amqp.stall import CONSUMER, PUBLISHER
from pytest_rmqha.scenarios.experiment import experiment
from pytest_rmqha.scenarios.ordinary_clients import OrdinaryClients
from pytest_rmqha.plugin.runtest import stage_fixture
from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK
from pytest_rmqha.workload.history import History, TrafficGap
from tests.support.doubles.fakes import FakeClient, FakeStack, World
from tests.support.doubles.fake_publishing import publish

STRIKE = Strike(title="killed", start=10, healed=20, gone=30, hits_leader=True, hits_entry_point=True)
HANG = Hang(role=PUBLISHER, opened=11, start=11, end=40, is_over=False, was_served=False, nacks=0)
FIELDS = dict(
    unknown=dict(hangs=(HANG,), version="4.3.6"),
    known=dict(hangs=(replace(HANG, unserved_until=24),), version="3.10.8"),
    late=dict(history=History((), gaps=(TrafficGap(PUBLISHER, "publish", 10, 180),))),
    absent=dict(obstacle="they never started"),
    bounded=dict(
        history=History((), gaps=(TrafficGap(CONSUMER, "deliver", 10, 14),)),
        lost_connections=(LostConnection(role=CONSUMER, start=10, end=13.5, was_probed=True),),
        missing=MissingMessages(held=1),
    ),
)["{case}"]


def declare(clients):
    clients.record = OrdinaryRecord(**dict(history=History(()), heartbeat=20, strikes=(STRIKE,)) | FIELDS)


@pytest.fixture
def observe(request, monkeypatch):
    stack = request.config.stash[STACK] = FakeStack(World(), FakeClient())
    for name in ("make_ready", "reduce_queues"):
        monkeypatch.setattr(stage_fixture, name, Mock())
    monkeypatch.setattr(OrdinaryClients, "declare", declare)
    yield stage_fixture.rmq_observe.__wrapped__(request, stack, stage_fixture.Observations())
    del request.config.stash[STACK]


@experiment(faults={faults})
def load(stage):
    publish(stage, lost=0)


@pytest.mark.rmq_scenario("N2", kind="{kind}")
{markers}
def test_it(observe):
    observe(load)
    judge(Verdict(Outcome.HELD, "publishing_stalls_for_at_most(15 s)", "short", measured=1.0, budget=15, unit="s"))
"""
ORDINARY = "@pytest.mark.rmq_ordinary_clients"
BOTH = f"{ORDINARY}\n@pytest.mark.rmq_safety_checks"


@pytest.fixture
def run(session, pytester):
    pytester.makeconftest(CONFTEST + REQUIRE_NO_PROMISES)

    def run(case, *, markers=BOTH, kind="promise", faults="None"):
        session(BODY.format(case=case, markers=markers, kind=kind, faults=faults))
        [folder] = Path("reports").glob("*")
        return folder, read_manifest(folder, asked_by="the test")

    return run


@pytest.mark.slow
@pytest.mark.parametrize(
    ("case", "options", "outcome"),
    [
        pytest.param("unknown", {}, "failed", id="hang"),
        pytest.param("unknown", {"markers": ORDINARY}, "failed", id="hang without the safety checks"),
        pytest.param("unknown", {"markers": ""}, "passed", id="not asked for"),
        pytest.param("unknown", {"faults": "[]"}, "passed", id="no fault to witness"),
        pytest.param("unknown", {"kind": "demonstration"}, "passed", id="demonstration"),
        pytest.param("absent", {}, "undecided", id="never served"),
    ],
)
def test_record_decides_only_a_promise_that_has_asked_for_it(run, case, options, outcome):
    _, manifest = run(case, **options)

    assert [record.outcome for record in manifest.scenarios] == [outcome]


@pytest.mark.slow
def test_long_wait_is_stored_as_a_wait_of_the_clients_in_seconds(run):
    _, manifest = run("late")

    [record] = manifest.scenarios
    [check] = [check for check in record.checks if check.outcome == "failed"]
    assert record.outcome == "failed"
    assert check.name in WAIT_CHECKS
    assert (check.value, check.limit, check.unit, check.metric) == (150, 15, "s", "publishing")


@pytest.mark.slow
def test_known_hang_passes_with_a_risk_that_names_its_fix(run):
    _, manifest = run("known")

    [record] = manifest.scenarios
    assert record.outcome == "passed"
    assert UNANNOUNCED_LEADER.risk in [note.text for note in record.notes]


@pytest.mark.slow
def test_summary_document_and_allure_give_both_waits_and_call_them_bounds(run, tmp_path):
    folder, manifest = run("bounded")
    write_verdict(tmp_path / "allure", manifest, folder)

    [record] = manifest.scenarios
    assert record.outcome == "passed"
    assert record.measured.outage in (None, 0)
    assert record.measured.ordinary_outage == WaitLength(14, Precision.AT_MOST)

    summary = "\n".join(format_summary(assess(manifest), None, width=200))
    document = (folder / "verdict.html").read_text()
    first_page, _, _ = document.partition("</section>")
    environment = (tmp_path / "allure" / "environment.properties").read_text()
    allure = json.loads((tmp_path / "allure" / RESULT_FILE).read_text())["descriptionHtml"]
    for report in (summary, first_page, allure):
        assert ENGLISH("wait_at_most", time="14 s") in report
    for report in (summary, document, environment):
        assert ENGLISH("wait_at_most", time="65 s") in report
