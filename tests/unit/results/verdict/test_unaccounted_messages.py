"""A known failure excuses no unread message by itself, and no entry for those excuses one that is missing."""

from dataclasses import replace

import pytest

from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR, LOSS
from pytest_rmqha.execution.overload import CLOCKS
from pytest_rmqha.model.findings.known_failures import Extent
from pytest_rmqha.model.findings.verdict import FINISHES, RECOVERS, SAFETY_IS_CHECKED, Outcome, Verdict
from pytest_rmqha.results.model import Measured
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE, UNSAFE
from tests.support.known_runs import check, entry, record, run, standings
from tests.support.stored_gates import GONE, Ending, Missing, StoredTest, replay

HOLDS = Verdict(Outcome.HELD, "disconnected_pair_pauses", "both have paused")
STAYS_DOWN = replace(entry(scenario="P7", check=RECOVERS), cause="P7", extent=Extent(until_repaired=True))
NOT_SERVED = '_run: raise InvariantNotUpheld("clients are not served")'
ENDS = [STAYS_DOWN, entry(scenario="P7", check=FINISHES, subject=NOT_SERVED)]
UNREAD = replace(entry(scenario="P7", check=SAFETY_IS_CHECKED), cause="P7", extent=Extent(messages=250))
KNOWN = [*ENDS, UNREAD]
STALLS = StoredTest("P7", "test_a", [HOLDS], ending=Ending.STALLS_BEFORE_ITS_CHECKS, recovers=False)
FAILS = replace(STALLS, ending=Ending.FAILS_IN_WORKLOAD)
ENDINGS = pytest.mark.parametrize("test", [STALLS, FAILS], ids=["the lease raises", "the test raises"])
BLOCKER = record("G7", check("takeover"))
BLOCKED = [entry(scenario="G7", check="takeover"), entry(scenario="P7", blocked_by="G7")]


@ENDINGS
@pytest.mark.parametrize("missing", GONE)
def test_messages_that_are_missing_from_a_readable_queue_leave_the_run_undecided(test, missing):
    manifest = run(replay(replace(test, missing=missing)), entries=KNOWN)

    assert assess(manifest).exit_code == NO_VERDICT
    assessment = assess(manifest)
    first = assessment.known_failures[0]
    assert (str(first.key), first.standing) == (f"P7 {LOSS} (queue q)", "undecided")
    assert first.message.startswith("1 confirmed message did not arrive, although q had no more to deliver")
    uncovered = [problem.name for problem in assessment.problems if not assessment.is_known(problem)]
    assert ACCOUNTED_FOR in uncovered
    assert SAFETY_IS_CHECKED not in uncovered


@pytest.mark.parametrize("ending", Ending)
def test_queue_that_could_not_be_read_needs_an_entry_of_its_own(ending):
    result = replay(replace(STALLS, ending=ending, missing=Missing.IN_UNREADABLE_QUEUE))
    manifest = run(result, entries=KNOWN)

    assert assess(run(result, entries=ENDS)).exit_code == UNSAFE
    assert assess(manifest).exit_code == SAFE
    assert standings(manifest)[f"P7 {SAFETY_IS_CHECKED}"] == "guards_nothing"


@ENDINGS
def test_checks_that_were_never_made_are_not_guarded_either(test):
    manifest = run(replay(replace(test, missing=Missing.IN_UNREADABLE_QUEUE)), entries=KNOWN)

    unguarded = [item.message for item in assess(manifest).known_failures if item.standing == "guards_nothing"]
    assert "its failure has ended it before the remaining checks" in unguarded


@pytest.mark.parametrize(("queue", "code"), [("queue q", SAFE), ("queue other", NO_VERDICT)])
def test_known_loss_covers_the_missing_messages_of_its_own_queue(queue, code):
    result = replace(replay(replace(STALLS, missing=Missing.FROM_SWEPT_QUEUE)), measured=Measured(undecided=1))
    known_loss = replace(UNREAD, key=replace(UNREAD.key, check=LOSS, subject=queue))

    assert assess(run(result, entries=[*KNOWN, known_loss])).exit_code == code


@pytest.mark.parametrize(
    ("missing", "code"), [(Missing.IN_UNREADABLE_QUEUE, SAFE), (Missing.FROM_QUEUE_WITHOUT_CONSUMER, NO_VERDICT)]
)
def test_blocked_test_is_covered_unless_a_readable_queue_lacks_messages(missing, code):
    blocked = replay(replace(STALLS, recovers=True, missing=missing))

    assert blocked.outcome == "undecided"
    assert assess(run(BLOCKER, blocked, entries=BLOCKED)).exit_code == code


@pytest.mark.parametrize(
    ("missing", "code"), [(Missing.IN_UNREADABLE_QUEUE, SAFE), (Missing.FROM_QUEUE_THAT_RETURNS_EMPTY, NO_VERDICT)]
)
def test_blocked_check_is_covered_unless_a_readable_queue_lacks_messages(missing, code):
    fails = Verdict(Outcome.BROKEN, "whole_again", "a mirror is not synchronised")
    result = replay(StoredTest("G20", "test_a", [fails], missing=missing))
    entries = [entry(scenario="G20", check="whole_again"), entry(scenario="G20", check=LOSS, blocked_by="G20")]

    assert assess(run(result, entries=entries)).exit_code == code


@ENDINGS
def test_failure_does_not_excuse_a_clock_that_has_stepped(test):
    stepped = Verdict(Outcome.UNDECIDED, CLOCKS, "the clock has stepped", blames_machine=True)

    assert assess(run(replay(test), entries=KNOWN)).exit_code == SAFE
    assert assess(run(replay(replace(test, safety=[stepped])), entries=KNOWN)).exit_code == NO_VERDICT
