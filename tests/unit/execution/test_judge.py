"""What the safety checks mean for a scenario's result, for each way in which it can end."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR, LOSS
from pytest_rmqha.checkers.verdict import build_error
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict, ToolFailed, get_further_errors
from pytest_rmqha.execution.judge import Judge, Judgement
from pytest_rmqha.execution.overload import CLOCKS
from pytest_rmqha.model.findings.verdict import FINISHES, RECOVERS, SAFETY_IS_CHECKED, Outcome, Verdict
from pytest_rmqha.plugin.runtest.error_record import classify
from tests.support.doubles.fakes import FakeClient, FakeClock, FakeStack, World
from tests.support.leases import open_lease

LOST = Verdict(Outcome.BROKEN, LOSS, "10 were lost")
UNREAD = Verdict(Outcome.UNDECIDED, LOSS, "10 may still be in their queue")
UNACCOUNTED = Verdict(Outcome.UNDECIDED, ACCOUNTED_FOR, "10 did not arrive")
STEPPED = Verdict(Outcome.UNDECIDED, CLOCKS, "the clock has stepped")
HUNG = Verdict(Outcome.BROKEN, "no_client_hangs", "a client has hung")
WRONG_ORDER = Verdict(Outcome.BROKEN, "order_is_kept", "2 came before 1")

MARKED = Judge(classify=classify)
UNMARKED = replace(MARKED, has_safety_checks=False)
COMPARING = replace(MARKED, compares_failures=True)


def name_checks(judgement):
    return [verdict.checker for verdict in judgement.verdicts]


def fail_a_check():
    return build_error([WRONG_ORDER], Outcome.BROKEN)


@pytest.mark.parametrize(
    ("safety", "kind"), [([], type(None)), ([UNREAD], NoVerdict), ([STEPPED, LOST], InvariantNotUpheld)]
)
def test_scenario_that_has_passed_gets_the_worst_safety_check(safety, kind):
    judgement = MARKED.conclude(safety)

    assert (list(judgement.verdicts), type(judgement.error)) == (safety, kind)


@pytest.mark.parametrize("kind", [NoVerdict, ToolFailed, ZeroDivisionError, pytest.skip.Exception])
def test_failed_safety_check_replaces_any_other_outcome(kind):
    judgement = MARKED.conclude([STEPPED, LOST], kind("its own"))

    assert isinstance(judgement.error, InvariantNotUpheld)
    assert name_checks(judgement) == [LOSS]


@pytest.mark.parametrize("kind", [InvariantNotUpheld, AssertionError, pytest.fail.Exception])
def test_failed_safety_check_counts_beside_another_failure(kind):
    error = kind("its own")

    judgement = MARKED.conclude([LOST, STEPPED], error)

    assert (name_checks(judgement), judgement.error) == ([LOSS], None)
    assert error.__notes__ == [f"Also: {STEPPED}", f"Also: {LOST}"]


def test_check_that_the_scenario_has_failed_itself_is_not_repeated():
    assert name_checks(MARKED.conclude([LOST], fail_a_check(), ordinary=[HUNG], reported=[LOST])) == [HUNG.checker]


@pytest.mark.parametrize(
    ("safety", "ordinary", "checks"),
    [
        ([LOST], [], []),
        ([LOST, STEPPED], [], [CLOCKS]),
        ([LOST], [HUNG], [HUNG.checker]),
        ([STEPPED], [HUNG], [CLOCKS, HUNG.checker]),
    ],
)
def test_only_clocks_and_ordinary_clients_count_without_the_marker(safety, ordinary, checks):
    judgement = UNMARKED.conclude(safety, ordinary=ordinary)

    assert (name_checks(judgement), judgement.error is not None) == (checks, bool(checks))


@pytest.mark.parametrize("kind", [NoVerdict, AssertionError, pytest.skip.Exception])
def test_error_of_a_test_without_the_marker_hides_no_hang(kind):
    assert name_checks(UNMARKED.conclude([LOST], kind("its own"), ordinary=[HUNG])) == [HUNG.checker]
    assert UNMARKED.conclude([LOST], kind("its own")) == Judgement([])


@pytest.mark.parametrize(
    ("error", "checks"),
    [
        (InvariantNotUpheld("clients are not served"), [SAFETY_IS_CHECKED, ACCOUNTED_FOR, CLOCKS]),
        (fail_a_check(), [LOSS, ACCOUNTED_FOR, CLOCKS]),
        (NoVerdict("a precondition is not met"), [LOSS, ACCOUNTED_FOR, CLOCKS]),
        (pytest.skip.Exception("it does not apply"), []),
    ],
    ids=["aborted", "failed check", "undecided", "skipped"],
)
def test_undecided_checks_are_recorded_under_the_names_that_agreements_store(error, checks):
    assert name_checks(COMPARING.conclude([UNREAD, UNACCOUNTED, STEPPED], error)) == checks


def test_failure_that_may_be_known_keeps_the_error_that_it_replaces():
    crash = ZeroDivisionError("a defect of the test")

    assert name_checks(COMPARING.conclude([LOST], NoVerdict("it ended early"))) == [LOSS, FINISHES]
    assert name_checks(COMPARING.conclude([LOST], build_error([STEPPED], Outcome.UNDECIDED))) == [LOSS]
    assert list(get_further_errors(COMPARING.conclude([LOST], crash).error).values()) == [crash]


@pytest.fixture
def leased(monkeypatch):
    FakeClock(stride=25).install(monkeypatch)
    lease = open_lease(FakeStack(World(), FakeClient()))
    return lease, lease.__enter__()


@pytest.mark.parametrize(("judge", "is_over"), [(MARKED, True), (UNMARKED, False)])
def test_failed_check_aborts_the_lease_only_if_no_check_follows(leased, judge, is_over):
    lease, stage = leased
    error = fail_a_check()

    ending = judge.end_lease(lease, stage, error)

    assert (ending.worst, ending.is_over, stage.lease.is_broken_off) == (error, is_over, not is_over)


def test_failed_audit_is_reported_before_a_failed_check(leased):
    lease, stage = leased
    stage.cluster.nodes[2].kill()

    ending = MARKED.end_lease(lease, stage, fail_a_check())

    assert ending.worst.check == RECOVERS
    assert ending.worst.__notes__ == [f"Also: {WRONG_ORDER}"]


def test_checks_are_void_if_a_fault_has_missed(leased):
    lease, stage = leased
    stage.chaos._refused.append(Mock(title="a fault"))

    ending = MARKED.end_lease(lease, stage, fail_a_check())

    assert (ending.are_checks_void, type(ending.worst), stage.lease.is_disturbed) == (True, NoVerdict, True)


def test_interrupt_ends_the_lease_and_is_raised(leased):
    lease, stage = leased

    with pytest.raises(KeyboardInterrupt):
        MARKED.end_lease(lease, stage, KeyboardInterrupt())

    assert stage.lease.is_broken_off and stage.stack.needs_rebuild
