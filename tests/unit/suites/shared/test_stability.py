"""The wait for a value that no longer changes."""

import importlib
from types import SimpleNamespace

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import BudgetSpent
from tests.support.doubles.fakes import FakeClock


@pytest.fixture
def wait(monkeypatch):
    """Provide a wait for 3 s of stability, which passes the elapsed time to ``ask`` and returns it with the answer."""
    module, fake_clock = importlib.import_module("pytest_rmqha.probes.waits"), FakeClock()
    monkeypatch.setattr(module, "clock", SimpleNamespace(now=fake_clock.now))
    began, options = (
        fake_clock.at,
        {"what": "x", "within": seconds(10), "every": 1, "clock": fake_clock.now, "sleep": fake_clock.sleep},
    )
    return lambda ask, *more: (
        module.await_stable(lambda: ask(fake_clock.at - began), 3, *more, **options),
        fake_clock.at - began,
    )


def test_a_change_restarts_the_period(wait):
    assert wait(lambda elapsed: min(elapsed, 4)) == (4, 7)


def test_a_stable_answer_that_is_not_accepted_times_out(wait):
    with pytest.raises(BudgetSpent):
        wait(lambda _: "lb1", lambda holder: holder == "lb2")
