"""``verify``, ``judge`` and ``recording``: the worst verdict wins, all are listed, and one is required."""

from __future__ import annotations

import math
from concurrent.futures import ThreadPoolExecutor

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.checkers.verdict import Checker, format_ranges, judge, recording, verify
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, NoVerdict
from pytest_rmqha.model.findings.verdict import Acceptance, Outcome, Verdict, truncate_lines
from pytest_rmqha.workload.history import History

EMPTY = History(())


def make_checker(outcome: Outcome, name: str = "c", *evidence: str) -> Checker:
    return lambda history: Verdict(outcome, name, f"because {name}", evidence)


def test_passing_verdicts_are_returned_in_order() -> None:
    verdicts = verify(EMPTY, make_checker(Outcome.HELD, "a"), make_checker(Outcome.HELD, "b"))

    assert [verdict.checker for verdict in verdicts] == ["a", "b"]


def test_failure_outranks_undecided_and_is_listed_first() -> None:
    with pytest.raises(InvariantNotUpheld) as caught:
        verify(
            EMPTY,
            make_checker(Outcome.HELD, "a"),
            make_checker(Outcome.UNDECIDED, "b"),
            make_checker(Outcome.BROKEN, "c", "p.q: 3"),
        )

    assert str(caught.value) == "BROKEN c: because c\n    p.q: 3\nUNDECIDED b: because b\nHELD a: because a"


def test_undecided_verdict_raises_a_harness_error() -> None:
    with pytest.raises(NoVerdict, match="UNDECIDED b: because b") as caught:
        verify(EMPTY, make_checker(Outcome.HELD, "a"), make_checker(Outcome.UNDECIDED, "b"))

    assert isinstance(caught.value, HarnessError)
    assert not isinstance(caught.value, AssertionError)


@pytest.mark.parametrize("empty_checker", [lambda: verify(EMPTY), judge])
def test_verify_without_checkers_gives_no_verdict(empty_checker: Checker) -> None:
    with pytest.raises(NoVerdict, match="nothing was asserted"):
        empty_checker()  # type: ignore[call-arg]


def test_a_checker_that_crashes_is_undecided_and_the_others_still_run() -> None:
    def crashes(history: History) -> Verdict:
        raise ZeroDivisionError("by zero")

    with recording() as verdicts, pytest.raises(NoVerdict, match="crashed: by zero"):
        verify(EMPTY, crashes, make_checker(Outcome.HELD))

    assert [verdict.outcome for verdict in verdicts] == [Outcome.UNDECIDED, Outcome.HELD]
    assert verdicts[0].checker == "crashes"
    assert "by zero" in verdicts[0].evidence[-1]


def test_a_checker_factory_that_was_not_called_is_named() -> None:
    def stalls_for_at_most(budget: object) -> Checker:
        return make_checker(Outcome.HELD)

    with pytest.raises(NoVerdict, match="returned function instead of a Verdict; call it with its budget"):
        verify(EMPTY, stalls_for_at_most)  # type: ignore[arg-type]


def test_nested_recordings_get_every_verdict_even_if_verify_raises() -> None:
    with recording() as outer:
        with recording() as inner, pytest.raises(InvariantNotUpheld):
            verify(EMPTY, make_checker(Outcome.BROKEN, "a"))
        verify(EMPTY, make_checker(Outcome.HELD, "b"))

    verify(EMPTY, make_checker(Outcome.HELD, "c"))
    assert [verdict.checker for verdict in inner] == ["a"]
    assert [verdict.checker for verdict in outer] == ["a", "b"]


def test_judge_evaluates_and_records_existing_verdicts() -> None:
    held = Verdict(Outcome.HELD, "promoted", "rabbit@rmq2 leads")

    with recording() as verdicts:
        assert judge(held) == (held,)
    assert verdicts == [held]


def test_evidence_is_bounded_when_the_verdict_is_made() -> None:
    verdict = Verdict(Outcome.BROKEN, "c", "r", tuple(f"line {n}" for n in range(50)))

    assert len(verdict.evidence) == 21
    assert verdict.evidence[-1] == "and 30 more"
    assert truncate_lines(verdict.evidence) == verdict.evidence


def test_consecutive_numbers_are_formatted_as_ranges() -> None:
    assert format_ranges([3, 4, 5, 9]) == "3–5, 9"
    assert format_ranges(range(0, 40, 2), shown=3) == "0, 2, 4, and 17 more"
    assert format_ranges([]) == ""


def test_outcomes_are_ordered_by_severity() -> None:
    assert Outcome.HELD < Outcome.UNDECIDED < Outcome.BROKEN


@pytest.fixture
def ann_accepts():
    with recording(accept=lambda _: Acceptance(True, "accepted by Ann")):
        yield


def test_inner_block_keeps_the_terms_that_it_does_not_state(ann_accepts) -> None:
    slow = Verdict(Outcome.BROKEN, "stalls", "68 s", measured=68.0, budget=25.0, measure="publishing")

    with recording(deferred=[]):
        assert judge(slow)[0].is_accepted


def test_verdict_of_another_thread_is_recorded() -> None:
    held = Verdict(Outcome.HELD, "promoted", "rabbit@rmq2 leads")

    with recording() as verdicts, ThreadPoolExecutor() as threads:
        threads.submit(judge, held).result()

    assert verdicts == [held]


def test_agreement_is_shown_before_the_suspect_lines(ann_accepts) -> None:
    slow = Verdict(
        Outcome.BROKEN, "stalls", "68 s", (), 68.0, 25.0, "publishing", locations=(Location("haproxy.cfg", 3, "check"),)
    )
    (verdict,) = judge(slow)

    assert str(verdict) == "ACCEPTED stalls: 68 s; accepted by Ann; see haproxy.cfg:3: check"


def test_the_error_carries_its_verdicts_and_shows_the_diagnosis_of_each() -> None:
    held = Verdict(Outcome.HELD, "a", "fine")
    first = Verdict(
        Outcome.BROKEN, "b", "lost", ("m1",), locations=(Location("my stack/a.conf", 1, "x"),), findings=("y",)
    )
    second = Verdict(Outcome.BROKEN, "c", "late", locations=(Location("b.conf", 2, "auth_pass hunter22"),))

    with pytest.raises(InvariantNotUpheld) as raised:
        judge(held, first, second)

    error = raised.value
    assert (error.verdicts, error.locations, error.findings) == ((first, second, held), first.locations, ("y",))
    assert error.args[0] == "BROKEN b: lost\n    m1\nBROKEN c: late\nHELD a: fine"
    assert str(error) == f"{first}\n{second}\n{held}"
    assert second.locations[0].text == "auth_pass ***"


def test_safety_failures_and_unbounded_values_cannot_be_accepted(ann_accepts) -> None:
    for measured, measure in ((3.0, ""), (math.inf, "publishing"), (None, "publishing")):
        with pytest.raises(InvariantNotUpheld):
            judge(Verdict(Outcome.BROKEN, "x", "it broke", (), measured, 1.0, measure, is_accepted=True))
