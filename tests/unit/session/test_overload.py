"""A saturated machine leaves time limits on large definitions undecided, and never excuses a loss."""

from __future__ import annotations

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.location import Location
from pytest_rmqha.session import overload
from pytest_rmqha.workload.history import History, Stream


@pytest.mark.parametrize(
    ("queues", "busy", "lost", "error"),
    [
        (1000, 97, 0, NoVerdict),
        (1000, 50, 0, InvariantNotUpheld),
        (2, 97, 0, InvariantNotUpheld),
        (1000, 97, 1, InvariantNotUpheld),
    ],
)
def test_a_timeout_is_blamed_on_the_machine_only_if_many_queues_saturated_it(monkeypatch, queues, busy, lost, error):
    monkeypatch.setattr(overload, "read_cpu_times", iter([(0, 0), (busy, 100)]).__next__)
    stage = SimpleNamespace(histories=[History((Stream("p", "q", lost, confirmed=Bitmap.first(lost)),))])
    failure = InvariantNotUpheld("not healthy within 60 s")
    failure.locations = (Location("rabbitmq.conf", 3, "x"),)

    with pytest.raises(error) as raised, overload.watch_for_overload(nullcontext(stage), queues):
        raise failure

    assert ("too slow" in str(raised.value)) == ("rabbitmq.conf" not in str(raised.value)) == (error is NoVerdict)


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

    assert overload.excuse_time_limit(verdict, "too slow").outcome is outcome
