"""The terminal summary: the table of faults, the failures, the notes and the counts.

``tests/snapshots`` has its sentences and its layout.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from datetime import date

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.known_failures import Baseline
from pytest_rmqha.plugin.runtest.error_record import to_error
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.known_failures import describe_groups
from pytest_rmqha.results.known.comparison import compare
from pytest_rmqha.results.known.entries import Standing
from pytest_rmqha.results.model import Deselected, Error, Manifest
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.causes import CauseKind
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION
from tests.support.reports import (
    SUMMARIES,
    claims_no_loss,
    list_figures,
    list_missing,
    render_terminal,
)
from tests.support.summaries import (
    LIMIT,
    LOSS,
    make_failed_record,
    make_manifest,
    make_record,
    summarise,
)


def test_many_faults_are_summed_up_unless_verbose() -> None:
    outages = [number + 0.5 for number in range(30)]
    run = make_manifest(*(make_record("N1", play=f"kill {outage}", outage=outage) for outage in outages))

    assert set(list_figures(render_terminal(run))).intersection(outages) == {max(outages)}
    assert set(list_figures(render_terminal(run, verbose=True))).issuperset(outages)


def test_tests_with_the_same_problem_are_shown_once() -> None:
    run = make_manifest(*(make_failed_record(name, LOSS, play="kill", lost=54) for name in ("G4", "G5")))

    text = render_terminal(run)

    assert [text.count(part) for part in (LIMIT.text, LIMIT.why, LIMIT.fix, *LOSS.findings)] == [1, 1, 1, 1]
    assert 2 * 54 not in list_figures(text)


def test_a_stack_that_did_not_start_is_one_failure() -> None:
    error = Error("InvariantNotUpheld", "two VIP holders", stack_not_up=True)
    run = make_manifest(*(make_failed_record(name, exception=error) for name in ("G1", "N1", "N2", "V1")))

    assert [cause.kind for cause in assess(run).causes] == [CauseKind.NO_START]
    assert render_terminal(run).count(error.message) == 1


def test_an_exception_that_is_not_a_check_is_shown_too() -> None:
    run = make_manifest(make_failed_record("N1", LOSS, exception=Error("KeyError", "not found: q")))

    assert list_missing(render_terminal(run), LOSS.message, "not found: q") == []


def test_only_the_verbose_summary_names_the_class_of_an_error() -> None:
    error = to_error(KeyError("q"))
    record = replace(make_record("N1"), outcome="harness", exception=error)

    summary = "\n".join(summarise(record))

    assert "KeyError" not in summary + error.summary
    assert error.message in summary
    assert "KeyError" in "\n".join(summarise(record, verbose=True))


def test_text_is_wrapped_without_breaking_a_path() -> None:
    location = replace(LIMIT, file="a folder with a long name/" * 3 + "x.cfg")
    lines = summarise(make_failed_record("P3", replace(LOSS, message="word " * 50, locations=(location,))), width=60)

    assert " ".join(lines[:-1]).count("word") == 50
    assert all(len(line) <= 60 or location.position in line for line in lines)
    assert any(location.position in line for line in lines[:-1])
    assert lines[-1].startswith("NOT SAFE: ")


@pytest.mark.parametrize("lost", [0, 37])
@pytest.mark.parametrize("render", SUMMARIES.values(), ids=SUMMARIES)
def test_unverified_messages_are_never_shown_as_no_loss(lost: int, render: Callable[[Manifest], str]) -> None:
    text = render(make_manifest(make_record("N1", outage=1.5, lost=lost, undecided=412, why_undecided="big is down")))

    assert 412 in list_figures(text)
    assert lost == 0 or lost in list_figures(text)
    assert not claims_no_loss(text)


def test_a_loss_is_not_intended_if_a_promise_of_the_same_experiment_failed() -> None:
    shown = make_record("N15", DEMONSTRATION, play="kill", lost=54)
    failed = make_failed_record("N1", LOSS, play="kill", lost=54)
    intended = ENGLISH("n_intended", n=54)

    assert intended in render_terminal(make_manifest(shown))
    assert intended not in render_terminal(make_manifest(failed, shown))


def test_details_come_with_verbose() -> None:
    record = make_record("N1", play="kill", outage=1.5, duplicated=313, unknown=727)
    run = make_manifest(record, left_out=[Deselected("b", ("C2",), "requires a RAM node")])
    details = ["313", "727", "requires a RAM node"]

    assert list_missing(render_terminal(run, verbose=True), *details) == []
    assert list_missing(render_terminal(run), *details) == details


def test_access_to_a_kept_stack_is_shown() -> None:
    assert "AMQP 198.18.40.46:5672" in render_terminal(make_manifest(kept=["AMQP 198.18.40.46:5672"]))
    assert summarise() == []


def test_a_failed_start_with_several_suspects_is_one_cause() -> None:
    suspects = tuple(Location(f"{name}.conf", 1, "x", fix=f"Correct {name}.") for name in ("first", "second"))
    error = Error("InvariantNotUpheld", "two VIP holders", suspects, stack_not_up=True)

    run = make_manifest(make_failed_record("G1", exception=error))

    assert list_missing(render_terminal(run), "first.conf:1", "second.conf:1") == []
    assert len(assess(run).causes) == 1


def test_a_failed_start_is_one_new_cause_however_many_shards_have_seen_it() -> None:
    error = Error("InvariantNotUpheld", "two VIP holders", stack_not_up=True)
    records = [make_failed_record(name, exception=error) for name in ("G1", "N1", "V1")]
    baseline = Baseline(day=date(2026, 1, 31))

    [cause] = describe_groups(ENGLISH, baseline, compare(baseline, records))[Standing.NEW]

    assert len(cause.details) == 1
