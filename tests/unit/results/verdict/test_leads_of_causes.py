"""A cause without a remedy shows its leads in every report, and failures with one first lead are one cause."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.fix.output import fix
from pytest_rmqha.model.findings.leads import Lead
from pytest_rmqha.report.html import page
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.causes import describe_cause
from pytest_rmqha.results.model import Check, Manifest
from pytest_rmqha.results.runs.manifest import read_manifest, serialise, write
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.summaries import make_failed_record, summarise

PERSIST = Lead(file="haproxy.cfg", line=23, text="option persist", basis="extra")
STICK = Lead(file="haproxy.cfg", line=22, text="stick on <b>src", basis="extra")
REFRESH = Lead(file="keepalived.conf", line=6, text="garp_master_refresh 60", basis="differs", reference="refresh 5")


def fail(scenario, *leads, locations=(), **measured):
    check = Check("served", "failed", f"{scenario} was not served", locations=locations)
    return replace(make_failed_record(scenario, check, **measured), leads=leads)


def build_manifest(*records):
    return Manifest(run="r", settings={}, scenarios=list(records), left_out=[])


def test_failures_with_the_same_first_lead_are_one_cause():
    manifest = build_manifest(fail("V12", PERSIST), fail("P16", PERSIST, STICK), fail("V6", REFRESH, PERSIST))

    causes = {frozenset(cause.ids): cause for cause in assess(manifest).causes}

    assert set(causes) == {frozenset({"V12", "P16"}), frozenset({"V6"})}
    joined = causes[frozenset({"V12", "P16"})]
    assert joined.leads == (PERSIST, STICK)
    assert joined.locations == ()
    assert len(describe_cause(ENGLISH, manifest, joined).seen) == 2


def test_one_experiment_stays_one_cause_whatever_its_leads():
    (cause,) = assess(build_manifest(fail("P3", STICK, play="cut"), fail("P16", PERSIST, play="cut"))).causes

    assert set(cause.leads) == {PERSIST, STICK}


def test_summary_of_a_fix_quotes_the_leads_that_it_advises_to_try():
    outcome = Mock(findings=(), decisions=(), dropped=(), settled_by_decisions=(), not_editable={}, without_edit=())

    (suggestion,) = fix._list_suggestions(outcome, assess(build_manifest(fail("V12", PERSIST))))

    assert "Leads: haproxy.cfg:23: option persist" in suggestion


def test_failures_without_leads_stay_apart():
    assert len(assess(build_manifest(fail("V12"), fail("P16"))).causes) == 2


def test_cause_that_a_rule_explains_has_no_leads_and_takes_no_other_failure():
    blamed = Location("haproxy.cfg", 3, "text", "why", "Fix it.", rule="haproxy.read-only-check")

    causes = assess(build_manifest(fail("P16", PERSIST, locations=(blamed,)), fail("V12", PERSIST))).causes

    assert {cause.rule: cause.leads for cause in causes} == {"haproxy.read-only-check": (), "": (PERSIST,)}


def test_summary_calls_them_leads():
    lines = summarise(fail("V6", REFRESH))

    assert "    Leads: keepalived.conf:6: garp_master_refresh 60 (the reference has refresh 5)" in lines


@pytest.mark.parametrize(("language", "label"), [("en", "Leads:"), ("zh", "线索：")])
def test_stored_leads_are_text_in_the_document(tmp_path, language, label):
    write(tmp_path, serialise(build_manifest(fail("V12", STICK))))

    page.write(read_manifest(tmp_path, asked_by="the test"), tmp_path, lang=language)

    html = next(tmp_path.glob("*.html")).read_text()
    assert label in html
    assert "stick on &lt;b&gt;src" in html
