"""The wait for a value that no longer changes."""

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import BudgetSpent
from pytest_rmqha.probes.waits import await_stable
from tests.support.doubles.fakes import FakeClock


@pytest.fixture
def wait(monkeypatch):
    """Provide a wait for 3 s of stability, which passes the elapsed time to ``ask`` and returns it with the answer."""
    clock = FakeClock()
    clock.install(monkeypatch)
    began = clock.now()

    def run(ask, *accepts):
        answer = await_stable(lambda: ask(clock.now() - began), 3, *accepts, what="x", within=seconds(10), every=1)
        return answer, clock.now() - began

    return run


def test_a_change_restarts_the_period(wait):
    assert wait(lambda elapsed: min(elapsed, 4)) == (4, 7)


def test_a_stable_answer_that_is_not_accepted_times_out(wait):
    with pytest.raises(BudgetSpent):
        wait(lambda _: "lb1", lambda holder: holder == "lb2")
