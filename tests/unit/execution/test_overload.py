"""A starved machine leaves time limits undecided, and never excuses a loss."""

from __future__ import annotations

from contextlib import nullcontext
from itertools import chain, repeat
from types import SimpleNamespace

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.checkers.time_limits import excuse_time_limit
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.execution import overload
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.scenarios.lease_state import LeaseState
from pytest_rmqha.workload.history import History, Stream


def measure(monkeypatch, busy, waiting, stolen=0):
    """Let the next monitor find these percentages. ``waiting`` is None on a kernel without pressure information."""
    monkeypatch.setattr(overload, "read_cpu_times", chain([(0, 0, 0)], repeat((busy, stolen, 100))).__next__)
    if waiting is None:
        pressure = repeat(None)
    else:
        pressure = chain([overload.CpuPressure(7, 0)], repeat(overload.CpuPressure(7 + waiting, 100)))
    monkeypatch.setattr(overload, "read_pressure", pressure.__next__)


@pytest.mark.parametrize(
    ("queues", "busy", "waiting", "stolen", "expected"),
    [
        (1000, 90, 60, 0, "too slow for 1000 queues"),
        (1000, 50, 30, 0, ""),
        (2, 99, 70, 10, ""),
        (2, 99, 90, 0, "cores 90% of the time"),
        (2, 99, 60, 75, "cores 90% of the time"),
        (2, 99, None, 0, "99% busy"),
        (2, 90, None, 0, ""),
    ],
)
def test_busy_machine_does_not_count_as_starved(monkeypatch, queues, busy, waiting, stolen, expected):
    measure(monkeypatch, busy, waiting, stolen)

    description = overload.CpuMonitor(queues).describe_overload()

    assert expected in description if expected else not description


@pytest.mark.parametrize(
    ("waiting", "timed_out", "lost", "error"),
    [
        (97, True, 0, NoVerdict),
        (50, True, 0, InvariantNotUpheld),
        (97, False, 0, InvariantNotUpheld),
        (97, True, 1, InvariantNotUpheld),
    ],
)
def test_only_a_timeout_without_loss_is_blamed_on_the_machine(monkeypatch, waiting, timed_out, lost, error):
    measure(monkeypatch, 99, waiting)
    stage = SimpleNamespace(
        histories=[History((Stream("p", "q", lost, confirmed=Bitmap.first(lost)),))], lease=LeaseState()
    )
    failure = InvariantNotUpheld("not healthy")
    failure.locations = (Location("rabbitmq.conf", 3, "x"),)

    def fail():
        try:
            await_match(lambda: not timed_out, bool, what="health", within=seconds(0))
        finally:
            raise failure

    with pytest.raises(error) as raised, overload.watch_for_overload(nullcontext(stage), 2):
        fail()

    assert ("starved" in str(raised.value)) == ("rabbitmq.conf" not in str(raised.value)) == (error is NoVerdict)


def test_a_count_that_depends_on_timing_is_excused():
    verdict = Verdict(Outcome.BROKEN, "check", "2 clients were not served", depends_on_timing=True)

    assert excuse_time_limit(verdict, "starved").outcome is Outcome.UNDECIDED


@pytest.mark.parametrize(
    ("budget", "unit", "outcome"),
    [
        (15, "s", Outcome.UNDECIDED),
        (15, "messages", Outcome.BROKEN),
        (15, "", Outcome.BROKEN),
        (0, "s", Outcome.BROKEN),
        (None, "s", Outcome.BROKEN),
    ],
)
def test_only_time_limits_are_excused(budget, unit, outcome):
    verdict = Verdict(Outcome.BROKEN, "check", "too much", (), 20, budget, unit=unit)

    assert excuse_time_limit(verdict, "too slow").outcome is outcome
