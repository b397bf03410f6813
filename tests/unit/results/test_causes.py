"""The order of a run's problems, the list of what to change, and the final line that follows from them."""

import math
from dataclasses import replace

import pytest

from pytest_rmqha.base.location import Location
from pytest_rmqha.model.severity import Severity
from pytest_rmqha.report.document import AcceptedFailure, build_document
from pytest_rmqha.report.html import page
from pytest_rmqha.results.causes import (
    READ_EVIDENCE,
    REVIEW,
    UPGRADE,
    Change,
    list_changes,
    rank_causes,
)
from pytest_rmqha.results.model import Check, Error, Manifest, Setting
from pytest_rmqha.results.problems import collect_problems
from pytest_rmqha.results.runs.manifest import parse_manifest
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION
from tests.support.summaries import make_failed_record, make_record, summarise


def fail(checker, *locations, **fields):
    return Check(checker, "failed", f"{checker} was seen", locations=locations, **fields)


def suspect(line, fix):
    return Location("a.cfg", line, "text", "why", fix)


OPEN = make_failed_record("G9", fail("no_open_doors", suspect(1, "Require a login."), severity=Severity.EXPOSURE))
SLOW = make_failed_record("V2", fail("stalls", suspect(2, "Check faster."), value=12, unit="s"))
NEVER = make_failed_record(
    "V4", fail("moves", suspect(3, "Check faster."), suspect(4, "Track it."), value=math.inf, unit="s")
)
RISK = make_failed_record(
    "G3", fail("each_queue_has_its_replicas", suspect(5, "Replicate."), severity=Severity.RISK, risks_loss=True)
)
LOST = make_failed_record("P3", fail("own", suspect(6, "Pause."), value=3, unit="messages", limit=0, total=9), lost=3)


def test_loss_comes_before_outages_risks_and_exposure():
    ranked = rank_causes([OPEN, RISK, SLOW, NEVER, LOST])

    assert [cause.record for cause in ranked] == [LOST, NEVER, SLOW, RISK, OPEN]


def test_outage_that_can_lead_to_a_loss_comes_before_a_longer_one():
    strategy = Location("rabbitmq.conf", fix="Use pause_minority.", rule="rabbitmq.no-partition-strategy")
    split = make_failed_record("P2", fail("stalls", strategy, value=5, unit="s"))

    assert [cause.record for cause in rank_causes([NEVER, split])] == [split, NEVER]


def test_changes_that_prevent_a_loss_come_before_those_for_outages():
    ticktime = Location("rabbitmq.conf", fix="Lower net_ticktime.", rule="rabbitmq.default-ticktime")
    strategy = Location("rabbitmq.conf", fix="Use pause_minority.", rule="rabbitmq.no-partition-strategy")
    split = make_failed_record("P1", fail("stalls", ticktime, strategy, value=5, unit="s"))

    fixes = [change.fix for change in list_changes([OPEN, RISK, SLOW, split, LOST])]

    assert fixes[:3] == ["Pause.", "Use pause_minority.", "Replicate."]
    assert fixes[3:] == ["Lower net_ticktime.", "Check faster.", "Require a login."]


def test_run_that_stored_no_severities_is_ranked_as_before():
    def without_severity(record):
        return replace(record, checks=tuple(replace(check, severity=None, risks_loss=False) for check in record.checks))

    records = [without_severity(record) for record in (OPEN, RISK, SLOW)]
    stored = Manifest(run="r", settings={}, scenarios=records, left_out=[]).as_dict()

    manifest = parse_manifest(stored)

    assert [problem.severity for problem in collect_problems(manifest)] == ["outage", "risk", "exposure"]
    assert list_changes(manifest.scenarios)[0].fix == "Replicate."


def test_summary_ends_with_each_fix_once_and_the_most_serious_cause():
    lines = summarise(OPEN, SLOW, NEVER)

    assert lines[-9:-1] == [
        "what to change, most serious first:",
        "  1. Check faster.",
        "     in a.cfg:3, a.cfg:2; affects V2 V4",
        "  2. Track it.",
        "     in a.cfg:4; affects V4",
        "  3. Require a login.",
        "     in a.cfg:1; affects G9",
        "",
    ]
    assert "\n".join(lines).count("Check faster.") == 1
    assert "(G9 V2 V4); the most serious is V4: moves was seen. See a.cfg:3." in lines[-1]


def test_final_line_does_not_borrow_the_suspect_of_a_lesser_failure():
    assert "See" not in summarise(OPEN, make_failed_record("V4", fail("moves", unit="s")))[-1]


@pytest.mark.parametrize(
    ("test", "change"),
    [
        (make_failed_record("G13", fail("alone", fix="Add a proxy.")), Change("Add a proxy.", (), ("G13",))),
        (make_failed_record("G16", fail("ports", Location("a.cfg", 1))), Change(REVIEW, ("a.cfg:1",), ("G16",))),
        (make_failed_record("N1", fail("unknown")), Change(READ_EVIDENCE, (), ("N1",))),
        (replace(OPEN, exception=Error("", "hangs", known_defects=("a bug",))), Change(UPGRADE, (), ("G9",))),
    ],
)
def test_every_failure_gets_advice(test, change):
    assert list_changes([test]) == [change]


def test_nothing_is_advised_for_demonstrations_passes_or_harness_errors():
    harness = replace(make_record("N2"), outcome="harness", exception=Error("ToolFailed", "no answer"))

    assert list_changes([replace(LOST, kind=DEMONSTRATION), make_record("N1"), harness]) == []


def test_document_lists_the_changes_except_for_accepted_failures(tmp_path):
    manifest = Manifest(run="r", settings={}, scenarios=[OPEN, SLOW], left_out=[])
    page.write(manifest, tmp_path)

    assert "<b>V2</b>: Check faster. <code>a.cfg:2</code>" in (tmp_path / "verdict.html").read_text()
    accepted = build_document(manifest, tmp_path, "en", [AcceptedFailure(SLOW.nodeid, "agreed")])
    assert [change.ids for change in accepted.list_changes()] == [("G9",)]


@pytest.mark.parametrize(
    ("settings", "subject"),
    [
        ({"topology": "3node"}, "the reference stack (3node)"),
        ({"topology": None, "deployment": "/srv/shop"}, "the deployment /srv/shop"),
        ({"topology": "3node", "config": "/srv/conf"}, "the configuration folder /srv/conf, on the topology 3node"),
        ({"topology": "/srv/four"}, "the reference configuration, on the topology /srv/four"),
    ],
)
@pytest.mark.parametrize("test", [make_record("N1"), OPEN])
def test_final_line_names_what_was_tested(test, settings, subject):
    lines = summarise(test, settings={name: Setting(value) for name, value in settings.items()})

    assert f" Tested: {subject}. " in lines[-1]
