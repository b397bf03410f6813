"""The end of a run says SAFE only if every promise passed. Otherwise it names the worst problem.

``tests/snapshots`` has its sentences.
"""

from dataclasses import replace

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.results.model import Check, Deselected, Error, Gap
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION, list_promises
from tests.support.reports import (
    claims_no_loss,
    list_figures,
    list_missing,
    render_json,
    render_last_line,
    render_terminal,
)
from tests.support.summaries import LIMIT, LOSS, make_failed_record, make_manifest, make_record

KILL = make_record("N1", play="kill", outage=4.2)
COLD = make_record("B1", play="cold", outage=38.0)
SHOWN = make_record("S1", DEMONSTRATION, play="restarts", outage=90.0, lost=500)
BROKER_BUG = Error("InvariantNotUpheld", "rmq1 is away", (LIMIT,), known_defects=("its boot hangs",))
RESUME = "resume=r"


@pytest.fixture(params=["terminal", "JSON"])
def conclude(request):
    """Return a function that returns the last line of a run, or the ``summary`` of its JSON."""

    def render(*records, **fields):
        manifest = make_manifest(*records, **fields)
        return render_last_line(manifest) if request.param == "terminal" else render_json(manifest)["summary"]

    return render


def leave_undecided(name, error=None, outcome="undecided"):
    return replace(make_record(name), outcome=outcome, exception=error)


def leave_out(code, **details):
    return [Deselected("t.py::test_P2", ("P2",), "a reason", code=code, **details)]


def test_safe_run_has_the_figures_of_its_promises_and_none_of_a_demonstration(conclude):
    kill = make_record("N1", play="kill", outage=4.2, at_risk=5460)
    shares = make_record("S2", play="restarts", outage=90.0, lost=500)

    line = conclude(kill, COLD, SHOWN, shares)

    assert line.startswith("SAFE:")
    assert claims_no_loss(line)
    assert {5460, 38} <= set(list_figures(line))
    assert {90, 500}.isdisjoint(list_figures(line))


def test_unmeasured_figures_are_omitted(conclude):
    line = conclude(make_record("G10"))

    assert line.startswith("SAFE:")
    assert not claims_no_loss(line)
    assert list_figures(line) == []


def test_safe_run_shows_the_number_of_unverified_messages(conclude):
    line = conclude(make_record("N1", outage=4.2, undecided=12, why_undecided="big could not be read"))

    assert 12 in list_figures(line)
    assert not claims_no_loss(line)


def test_loss_is_counted_and_names_the_line_to_look_at(conclude):
    line = conclude(make_failed_record("N1", LOSS, play="kill", lost=317), COLD)

    assert line.startswith("NOT SAFE:")
    assert 317 in list_figures(line)
    assert LIMIT.position in line
    assert not claims_no_loss(line)


def test_other_failed_promise_shows_its_observation(conclude):
    slow = Check("x", "failed", "refused for 34 s", locations=(Location("my files/k.conf", 9),))

    line = conclude(KILL, make_failed_record("V2", slow, play="host", outage=34.0))

    assert line.startswith("NOT SAFE:")
    assert list_missing(line, "refused for 34 s", "my files/k.conf:9") == []


def test_known_broker_bug_is_not_blamed_on_the_files_and_hides_no_loss(conclude):
    line = conclude(make_failed_record("N1", exception=BROKER_BUG, play="kill", lost=317))

    assert line.startswith("NOT SAFE:")
    assert "its boot hangs" in line
    assert LIMIT.position not in line
    assert 317 in list_figures(line)


def test_stack_that_never_started_names_its_line_and_claims_no_figure(conclude):
    error = Error("InvariantNotUpheld", "two holders", (LIMIT,), stack_not_up=True)

    line = conclude(*(make_failed_record(name, exception=error) for name in ("G1", "N1", "V1")))

    assert line.startswith("NOT SAFE:")
    assert line.count(LIMIT.position) == 1
    assert not claims_no_loss(line)


@pytest.mark.parametrize("outcome", ["undecided", "harness"])
def test_undecided_promise_is_named_with_its_reason(conclude, outcome):
    line = conclude(KILL, leave_undecided("N2", Error("NoVerdict", "this machine was starved"), outcome))

    assert line.startswith("UNDECIDED:")
    assert list_missing(line, "N2", "this machine was starved", RESUME) == []


def test_untestable_promise_is_named_without_advice_to_resume(conclude):
    untestable = leave_undecided("G8", Error("UnsupportedSetting", "preempt_delay is too long"))

    line = conclude(KILL, leave_undecided("N2", outcome="harness"), untestable)

    assert line.startswith("UNDECIDED:")
    assert list_missing(line, "G8", "preempt_delay is too long") == []
    assert RESUME not in line


def test_demonstration_never_counts_against_the_configuration(conclude):
    blind = replace(make_failed_record("S1", Check("x", "failed", "nothing was lost")), kind=DEMONSTRATION)

    assert conclude(KILL, blind).startswith("UNDECIDED:")
    assert conclude(SHOWN).startswith("INCOMPLETE:")


@pytest.mark.parametrize(
    ("fields", "names"),
    [
        ({"left_out": leave_out("not_selected")}, ["P2"]),
        ({"left_out": leave_out("shard", shard="2/3")}, ["P2"]),
        ({"left_out": leave_out("passed_earlier", run="run-0")}, ["P2", "run-0"]),
        ({"not_reached": ["a"], "promises": ["N1", "N2"]}, ["N2", RESUME]),
        ({"not_reached": ["a"]}, [RESUME]),
        ({"promises": ["N1", "N2", "G1"]}, ["G1", "N2"]),
        ({"uncollected": ["a.py"]}, ["a.py"]),
        ({"narrowed": ["only a.py was asked"]}, ["only a.py was asked"]),
        ({"gaps": [Gap("a worker died")], "merged": ["a", "b"]}, []),
        ({"gaps": [Gap("a worker died")]}, ["a worker died"]),
        ({"exit_status": 3}, ["3"]),
    ],
)
def test_what_is_left_open_is_named_and_the_run_is_not_safe(conclude, fields, names):
    line = conclude(KILL, **fields)

    assert line.startswith("INCOMPLETE:")
    assert list_missing(line, *names) == []


def test_failed_run_still_names_what_it_left_out():
    manifest = make_manifest(make_failed_record("N1", LOSS), left_out=leave_out("not_selected"))

    assert render_last_line(manifest).startswith("NOT SAFE:")
    assert "P2" in render_terminal(manifest)
    assert "P2" in render_json(manifest)["summary"]


@pytest.mark.parametrize("code", ["profile", "not_applicable"])
def test_inapplicable_or_out_of_profile_promise_is_not_a_gap(conclude, code):
    assert conclude(KILL, left_out=leave_out(code)).startswith("SAFE:")


def test_custom_scenarios_alone_do_not_make_a_run_safe(conclude):
    assert conclude(make_record("X1"), promises=list(list_promises("gate"))).startswith("INCOMPLETE:")


def test_failure_of_an_earlier_run_is_kept(conclude):
    line = conclude(KILL, left_out=leave_out("failed_earlier", run="run-0"))

    assert line.startswith("NOT SAFE:")
    assert list_missing(line, "P2", "run-0") == []


@pytest.mark.parametrize("left_out", [[], leave_out("not_selected")])
def test_run_without_scenarios_has_no_verdict(conclude, left_out):
    assert not conclude(left_out=left_out).startswith(("SAFE", "NOT SAFE", "UNDECIDED", "INCOMPLETE"))
