"""A cause without a remedy shows its leads in every report, and failures with one first lead are one cause."""

from dataclasses import replace

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.leads import Lead
from pytest_rmqha.model.findings.links import BrokenLink, FailureMode, Link
from pytest_rmqha.report.html import page
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.causes import describe_cause
from pytest_rmqha.results.migrations.chain import parse_manifest
from pytest_rmqha.results.model import Check, Manifest
from pytest_rmqha.results.runs.manifest import read_manifest, serialise, write
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.summaries import make_failed_record, summarise

PERSIST = Lead(file="haproxy.cfg", line=23, text="option persist", basis="governs")
STICK = Lead(file="haproxy.cfg", line=22, text="stick on <b>src", basis="governs")
REFRESH = Lead(file="keepalived.conf", line=6, text="garp_master_refresh 60", basis="partner", partner="lb2")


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


def test_failures_without_leads_stay_apart():
    assert len(assess(build_manifest(fail("V12"), fail("P16"))).causes) == 2


def test_cause_that_a_rule_explains_has_no_leads_and_takes_no_other_failure():
    blamed = Location("haproxy.cfg", 3, "text", "why", "Fix it.", rule="haproxy.read-only-check")

    causes = assess(build_manifest(fail("P16", PERSIST, locations=(blamed,)), fail("V12", PERSIST))).causes

    assert {cause.rule: cause.leads for cause in causes} == {"haproxy.read-only-check": (), "": (PERSIST,)}


def test_summary_calls_them_leads():
    lines = summarise(fail("V6", REFRESH))

    assert "    Leads: keepalived.conf:6: garp_master_refresh 60 (not the same on lb2)" in lines


@pytest.mark.parametrize(("language", "label"), [("en", "Leads:"), ("zh", "线索：")])
def test_stored_leads_are_text_in_the_document(tmp_path, language, label):
    write(tmp_path, serialise(build_manifest(fail("V12", STICK))))

    page.write(read_manifest(tmp_path, asked_by="the test"), tmp_path, lang=language)

    html = next(tmp_path.glob("*.html")).read_text()
    assert label in html
    assert "stick on &lt;b&gt;src" in html


UNHELD = BrokenLink(FailureMode.VIP_UNHELD, ("lb1",), "198.18.0.9", 62.0, "VRRP_Script(chk) failed", ("chk",))
KEPT_SESSIONS = Location("haproxy.cfg", 3, "text", "why", "Fix it.", rule="haproxy.no-shutdown-sessions")


def stall(scenario, broken, *leads, locations=(), message="clients waited"):
    check = Check("served", "failed", message, unit="s", locations=locations, broken_link=broken)
    return replace(make_failed_record(scenario, check), leads=leads)


def describe(*records):
    manifest = build_manifest(*records)
    return [describe_cause(ENGLISH, manifest, cause) for cause in assess(manifest).causes]


def test_broken_link_is_the_title_and_the_first_row_without_a_rule():
    (text,) = describe(stall("G5", UNHELD))

    assert text.title == "Nobody held the VIP 198.18.0.9 for 62.0 s"
    assert text.rows[0] == ("label_link", ["the VIP; keepalived reported “VRRP_Script(chk) failed”"])


def test_neither_a_rule_nor_a_lead_of_another_link_is_named():
    record = stall(
        "G5", UNHELD, replace(PERSIST, link=Link.PROXY), replace(REFRESH, link=Link.VIP), locations=(KEPT_SESSIONS,)
    )

    (cause,) = assess(build_manifest(record)).causes

    assert (cause.rule, cause.locations) == ("", ())
    assert [lead.file for lead in cause.leads] == ["keepalived.conf"]
    assert cause.problems[0].locations == (KEPT_SESSIONS,)  # known failures go by these


def test_unknown_link_is_stated_and_rules_out_nothing():
    (text,) = describe(stall("G5", BrokenLink(FailureMode.UNKNOWN), locations=(KEPT_SESSIONS,)))

    assert text.title == "Clients stay connected to a broker that is DOWN"
    assert text.links == ["the run's observations do not show which link failed"]


def test_kept_sessions_quote_no_broker_that_stayed_up():
    stayed_up = stall("P16", BrokenLink(FailureMode.PROXY_KEPT_BROKER), locations=(KEPT_SESSIONS,), message="never")
    was_down = stall("V12", BrokenLink(FailureMode.PROXY_KEPT_SESSIONS), locations=(KEPT_SESSIONS,), message="stayed")

    (alone,) = describe(stayed_up)
    (both,) = describe(stayed_up, was_down)

    assert alone.seen[0].startswith("the files show this")
    assert not alone.links
    assert "stayed" in both.seen[0]


@pytest.mark.parametrize("mode", FailureMode)
def test_each_mode_has_a_sentence(mode):
    assert ENGLISH(f"broke_{mode}")


def test_differences_from_the_reference_in_a_stored_run_are_dropped():
    stored = build_manifest(fail("V12", PERSIST)).model_dump(mode="json")
    stored["scenarios"][0]["leads"].append({"file": "a", "text": "b", "basis": "extra", "reference": ""})

    assert parse_manifest(stored).scenarios[0].leads == (PERSIST,)
