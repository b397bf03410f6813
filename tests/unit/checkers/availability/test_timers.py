"""A missed limit is undecided only if the load client's last wait for its own timers explains it."""

from __future__ import annotations

import dataclasses
import math

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers import verdict as verdicts
from pytest_rmqha.checkers.availability.availability import delivery_stalls_for_at_most, publishing_stalls_for_at_most
from pytest_rmqha.checkers.availability.timers import excuse_slow_return
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.client.meter import Meter
from pytest_rmqha.model.findings.verdict import Acceptance, Outcome, Verdict
from pytest_rmqha.workload.history import History, Interval, Stream, TrafficGap

STALL, TIMER = TrafficGap("p", "publish", 10, 22), Interval("p", "timer", 18, 21.9)
check = publishing_stalls_for_at_most(seconds(10))


def build_history(gaps, timer=TIMER):
    stream = Stream("p", "q", 9, confirmed=Bitmap.first(9), delivered=Bitmap.first(9))
    return History((stream,), gaps=tuple(gaps), activity=(timer,), window=(0, 60))


def test_missed_limit_within_the_last_timer_is_undecided_and_keeps_its_value():
    verdict = check(build_history([STALL]))

    assert (verdict.outcome, verdict.measured) == (Outcome.UNDECIDED, 12)
    assert "only 8.1 s are known to be the stack's" in verdict.reason


@pytest.mark.parametrize(
    ("gaps", "timer"),
    [
        pytest.param([STALL], Interval("p", "timer", 20.5, 21.9), id="missed before the timer began"),
        pytest.param([STALL], Interval("p", "timer", 10, 18), id="the new connection had to wait too"),
        pytest.param([STALL], Interval("other", "timer", 18, 21.9), id="another client's timer"),
        pytest.param([STALL], Interval("p", "timer", 18, 30), id="a later timer"),
        pytest.param([STALL, TrafficGap("p", "publish", 30, 41)], TIMER, id="a second, shorter miss"),
        pytest.param([TrafficGap("p", "publish", 48, math.inf)], Interval("p", "timer", 48, 59.9), id="never served"),
    ],
)
def test_missed_limit_fails_if_the_timers_do_not_explain_it(gaps, timer):
    assert check(build_history(gaps, timer)).outcome is Outcome.BROKEN


def test_a_consumer_is_excused_by_a_publishers_timer():
    history = build_history([TrafficGap("c", "deliver", 10, 22)])

    assert delivery_stalls_for_at_most(seconds(10))(history).outcome is Outcome.UNDECIDED


def test_an_agreed_deviation_is_still_accepted():
    with verdicts.recording(accept=lambda _verdict: Acceptance(True)):
        assert verdicts.verify(build_history([STALL]), check)[0].is_accepted


@pytest.mark.parametrize(
    ("duration", "gaps", "outcome"),
    [
        (11, [STALL], Outcome.UNDECIDED),
        (15, [STALL], Outcome.BROKEN),
        (math.inf, [STALL], Outcome.BROKEN),
        (11, [], Outcome.BROKEN),
        (11, [STALL, dataclasses.replace(STALL, role="other")], Outcome.BROKEN),
    ],
)
def test_a_slow_return_is_excused_only_if_every_slow_client_is(duration, gaps, outcome):
    missed = Verdict(Outcome.BROKEN, "served_again", "too slow", measured=duration, budget=10)

    assert excuse_slow_return(missed, build_history(gaps)).outcome is outcome


@pytest.mark.parametrize(("error", "since"), [("AMQPConnectorStackTimeout", 5), ("ConnectionResetError", 9)])
def test_a_failed_attempt_shows_an_outage_until_it_was_last_answered(monkeypatch, error, since):
    monkeypatch.setattr("pytest_rmqha.client.meter.time", type("Clock", (), {"monotonic": lambda: 9}))
    meter = Meter()

    meter.record_timer_wait("p", 1)
    meter.record_attempt("p", 5, False, error, "")
    meter.record_attempt("p", 10, True, "", "")

    assert meter.dump()["activity"] == [["p", "timer", since, 10]]


def test_only_the_time_since_the_last_unanswered_attempt_is_the_clients():
    meter = Meter()

    meter.record_timer_wait("p", 1)
    meter.record_unanswered_attempt("p", 5)
    meter.record_unanswered_attempt("p", 6)
    meter.record_attempt("p", 7, True, "", "", ended=7.1)
    meter.record_attempt("p", 5, False, "AMQPConnectorStackTimeout", "", ended=10)
    meter.record_attempt("p", 20, True, "", "", ended=20.1)

    assert meter.dump()["activity"] == [["p", "timer", 6, 7]]


def test_time_on_a_dead_address_is_the_clients_even_if_a_later_attempt_was_faster():
    meter = Meter()

    meter.record_attempt("prober", 5.5, True, "", "", ended=5.6)
    meter.record_attempt("prober", 5, True, "", "", dialled_at=8, ended=8.1)

    assert meter.dump()["activity"] == [["prober", "timer", 5, 8]]
