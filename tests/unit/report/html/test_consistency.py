"""All summaries report the same figures and the same problems."""

from dataclasses import replace

import pytest

from pytest_rmqha.results.model import Check, Error
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.causes import CauseKind
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION
from tests.support.reports import (
    SUMMARIES,
    claims_no_loss,
    list_figures,
    render_json,
    render_last_line,
    render_later_pages,
    render_markdown_text,
    render_terminal,
)
from tests.support.summaries import LOSS, make_failed_record, make_manifest, make_record

NO_LOSS = Check("nothing_confirmed_is_lost", "passed", "", 0, "messages", 0, total=90)
STALL = Check("publishing_stalls_for_at_most", "passed", "", 12.0, "s", 15)
DEMONSTRATED = make_record("N15", DEMONSTRATION, play="kill", outage=90.0, lost=500)

each_summary = pytest.mark.parametrize("render", SUMMARIES.values(), ids=SUMMARIES)


@each_summary
def test_the_outage_of_a_promise_counts_if_a_demonstration_shares_its_experiment(render):
    promise = replace(make_record("N1", play="kill", outage=90.0, lost=500), checks=(NO_LOSS, STALL))
    run = make_manifest(promise, DEMONSTRATED, make_record("N2", play="stop", outage=0.5))

    figures = list_figures(render_last_line(run) if render is render_terminal else render(run))

    assert 12 in figures
    assert {90, 500}.isdisjoint(figures)


@each_summary
def test_the_loss_of_a_promise_counts_if_a_demonstration_shares_its_experiment(render):
    failed = make_failed_record("N1", replace(NO_LOSS, outcome="failed", value=73), play="kill", lost=573)

    assert 73 in list_figures(render(make_manifest(failed, DEMONSTRATED)))


@each_summary
def test_a_loss_that_no_promise_forbids_is_not_shown_as_zero(render):
    allowed = replace(make_record("G4", play="kill", outage=1.0, lost=40), checks=(NO_LOSS,))

    text = render(make_manifest(allowed))

    assert 40 in list_figures(text)
    assert not claims_no_loss(text)


@each_summary
def test_the_losses_of_a_parametrised_test_add_up(render):
    records = [replace(make_failed_record("N1", lost=31), nodeid=f"t.py::test_it[{n}]") for n in (1, 2)]

    assert 62 in list_figures(render(make_manifest(*records)))


@pytest.mark.parametrize("outcome", ["undecided", "harness", "failed"])
def test_a_workload_without_confirms_has_not_lost_zero_messages(outcome):
    empty = Check("nothing_confirmed_is_lost", "undecided", "none was confirmed")
    run = make_manifest(replace(make_record("N1", outage=30.0), outcome=outcome, checks=(empty,)))

    assert [experiment["lost"] for experiment in render_json(run)["experiments"]] == [None]
    for name, render in SUMMARIES.items():
        assert 0 not in list_figures(render(run)), name
        assert not claims_no_loss(render(run)), name


@pytest.mark.parametrize("render", [render_terminal, render_markdown_text, render_later_pages])
def test_an_accepted_check_does_not_hide_the_error_that_failed_the_test(render):
    accepted = replace(STALL, outcome="failed", message="stalled for long", accepted=True)
    audited = make_failed_record("N1", accepted, exception=Error("InvariantNotUpheld", "rmq2 crashed"))

    assert "rmq2 crashed" in render(make_manifest(audited))


def test_a_check_with_a_limit_does_not_hide_the_other_checks():
    served = Check("connections_through_the_vip", "passed", "", 47, "connections", 43, is_minimum=True)
    spread = Check("connections_are_spread", "passed", "every active broker received a share")

    text = render_later_pages(make_manifest(replace(make_record("G6"), checks=(served, spread))))

    assert {47, 43} <= set(list_figures(text))
    assert spread.message in text


def test_undecided_check_of_a_failed_test_is_not_counted_as_a_failure():
    run = make_manifest(make_failed_record("V12", LOSS, Check("connecting", "undecided", "not judged")))

    assert [cause.kind for cause in assess(run).causes] == [CauseKind.FAILURE, CauseKind.UNDECIDED]
    assert "not judged" in render_terminal(run)
