"""Stalls and unserved connections, on synthetic histories."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Callable

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.availability.availability import (
    delivery_stalls_for_at_most,
    gaps_under_load,
    new_connections_are_served_within,
    publishing_stalls_for_at_most,
    quiet_clients_are_served_within,
)
from pytest_rmqha.client import meter
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.workload.history import MOST_GAPS, Connect, History, Interval, Stream, TrafficGap

END = 60.0


def history(
    *gaps: TrafficGap,
    connects: tuple[Connect, ...] = (),
    confirmed: int = 100,
    delivered: int = 100,
    window: tuple[float, float] = (0.0, END),
    last_confirm: float | None = None,
) -> History:
    load = Stream("p.q", "q", 100, confirmed=Bitmap.first(confirmed), delivered=Bitmap.first(delivered))
    rates = {"publish": ((0.0, 50), (last_confirm, 50))} if last_confirm is not None else {}
    return History(streams=(load,), gaps=gaps, connects=connects, rates=rates, window=window)


def publish(start: float, end: float, role: str = "p.q") -> TrafficGap:
    return TrafficGap(role, "publish", start, end)


def served(*tries: tuple[float, float, bool], within: float = 5) -> Verdict:
    connects = tuple(
        Connect("prober", at, duration, ok, "" if ok else "timed out", "rmq1" if ok else "")
        for at, duration, ok in tries
    )
    return new_connections_are_served_within(seconds(within))(history(connects=connects))


def test_gap_within_the_budget_passes_and_shows_value_and_budget() -> None:
    verdict = publishing_stalls_for_at_most(seconds(15))(history(publish(10, 13.6), publish(20, 21)))

    assert (verdict.outcome, verdict.measured, verdict.budget) == (Outcome.HELD, 3.6, 15)
    assert verdict.checker == "publishing_stalls_for_at_most(15 s)"
    assert verdict.reason == ("the longest wait for a confirm was 3.6 s (limit 15 s); 100 messages confirmed in 60.0 s")


def test_gaps_over_the_budget_fail_and_the_longest_is_listed_first() -> None:
    load = history(publish(10, 13), publish(20, 21), publish(30, 38, "p.r"))
    verdict = publishing_stalls_for_at_most(seconds(2))(load)

    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, 8)
    assert verdict.evidence == ("p.r: 8.0 s from +30.0 s", "p.q: 3.0 s from +10.0 s")


def test_gap_equal_to_the_budget_passes() -> None:
    assert publishing_stalls_for_at_most(seconds(3))(history(publish(10, 13))).outcome is Outcome.HELD


def test_open_gap_lasts_until_the_end_of_the_workload() -> None:
    for end in (END, math.inf):
        verdict = publishing_stalls_for_at_most(seconds(5))(history(publish(50, end)))

        assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, 10)
        assert verdict.evidence == ("p.q: 10.0 s from +50.0 s, not recovered when the workload ended",)
        assert "at least 10.0 s (limit 5 s)" in verdict.reason


def test_history_without_gaps_passes() -> None:
    assert publishing_stalls_for_at_most(seconds(1))(history()).measured == 0.0


def test_publishing_and_delivery_are_different_stalls() -> None:
    stalled = history(TrafficGap("c.q", "deliver", 10, 30))

    assert publishing_stalls_for_at_most(seconds(5))(stalled).outcome is Outcome.HELD
    assert delivery_stalls_for_at_most(seconds(5))(stalled).measured == 20


def test_consumer_stall_counts_in_full_even_after_publishing_ends() -> None:
    hangs = history(TrafficGap("c.q", "deliver", 10, 45), last_confirm=20)

    verdict = delivery_stalls_for_at_most(seconds(20))(hangs)
    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, 35)
    assert verdict.evidence == ("c.q: 35.0 s from +10.0 s",)


@pytest.mark.parametrize("start", [19.2, 20.1, 50.0])
def test_late_redelivery_from_a_dead_session_is_not_a_stall(start: float) -> None:
    late = history(TrafficGap("c.q", "deliver", start, 60), last_confirm=20)

    assert delivery_stalls_for_at_most(seconds(5))(late).measured == 0
    assert gaps_under_load(late, "deliver") == ()


def test_publisher_without_further_confirms_stalls_until_the_end() -> None:
    assert publishing_stalls_for_at_most(seconds(5))(history(publish(20, END), last_confirm=20)).measured == 40


def test_nothing_confirmed_or_delivered_at_all_is_undecided() -> None:
    silent = history(publish(0, END), confirmed=0, delivered=0)

    confirms = publishing_stalls_for_at_most(seconds(90))(silent)
    deliveries = delivery_stalls_for_at_most(seconds(90))(silent)

    assert (confirms.outcome, confirms.reason) == (Outcome.UNDECIDED, "not measured: no message was confirmed")
    assert (deliveries.outcome, deliveries.reason) == (Outcome.UNDECIDED, "not measured: no message was delivered")


def test_an_empty_running_time_is_undecided() -> None:
    assert publishing_stalls_for_at_most(seconds(5))(history(window=(3.0, 3.0))).outcome is Outcome.UNDECIDED


def test_successful_connection_is_measured_by_its_duration() -> None:
    verdict = served((0, 0.02, True), (0.5, 0.8, True))

    assert (verdict.outcome, verdict.measured) == (Outcome.HELD, 0.8)
    assert verdict.reason == "connecting took 0.8 s (limit 5 s); 2 of 2 attempts succeeded"


def test_connection_outage_lasts_until_the_next_success() -> None:
    verdict = served((0, 0.1, True), (10, 5, False), (15.5, 1, False), (17, 0.5, True), within=6)

    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, 7.5)
    expected = "prober: 7.5 s from +10.0 s (2 failed attempts, last error: timed out; then served by rmq1)"
    assert verdict.evidence == (expected,)


def every_third_hangs(start: float, end: float) -> list[tuple[float, float, bool]]:
    """Return two attempts a second, while one broker of three accepts connections and hangs for 5 s."""
    tries, at = [], start
    while at < end:
        tries += [(at, 5.0, False), (at + 5.0, 0.1, True), (at + 5.5, 0.1, True)]
        at += 6.0
    return tries


def test_minute_in_which_every_third_attempt_hangs_is_one_outage() -> None:
    verdict = served((0, 0.1, True), *every_third_hangs(10, 70), within=10)

    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, 59.1)
    expected = (
        "prober: 59.1 s from +10.0 s (10 failed attempts with 18 successful in between, last error: timed out; "
        "then served by rmq1)"
    )
    assert verdict.evidence == (expected,)


def test_five_seconds_without_a_failure_separate_two_outages() -> None:
    first, last = (10, 1, False), (16, 2, False)
    successes = [(11 + n, 0.1, True) for n in range(5)]

    assert served(first, *successes, last, (18, 0.5, True)).measured == 2.5
    assert served(first, *successes, (15.9, 2, False), (18, 0.5, True)).measured == 8.5


def probe_twice_a_second(until: float, hangs: Callable[[float], bool]) -> list[tuple[float, float, bool]]:
    """Return overlapping attempts, of which those that hang time out after 5 s."""
    starts = [step / 2 for step in range(int(2 * until))]
    return [(at, 5.0, False) if hangs(at) else (at, 0.1, True) for at in starts]


def test_outage_ends_when_attempts_are_served_and_not_when_the_last_times_out() -> None:
    assert served(*probe_twice_a_second(30, lambda at: 10 <= at < 17)).measured == 7.1


def test_outage_ends_with_the_first_attempt_to_succeed_and_not_with_the_first_to_begin() -> None:
    assert served((0, 0.1, False), (4, 0.1, False), (4.5, 3, True), (5, 0.1, True)).measured == 5.1


def test_timeout_of_the_last_failure_does_not_join_two_outages() -> None:
    assert served(*probe_twice_a_second(40, lambda at: 10 <= at < 17 or 23 <= at < 25)).measured == 7.1


def test_hangs_that_follow_one_another_are_one_outage_although_others_are_served_beside_them() -> None:
    tries = probe_twice_a_second(40, lambda at: at in (10, 15.5, 21))
    tries = [(at, 0.0 if ok else duration, ok) for at, duration, ok in tries]

    assert served(*tries, within=10).measured == 11.5


@pytest.mark.parametrize(
    ("error", "measured"),
    [
        ("AMQPConnectorStackTimeout Timeout during AMQP handshake", 3),
        ("AMQPConnectionError AMQPConnectorSocketConnectError: TimeoutError", 1.6),
    ],
)
def test_overtaken_failure_counts_with_its_own_duration_if_a_peer_had_accepted_it(error, measured) -> None:
    connects = (Connect("prober", 10, 3, False, error), Connect("prober", 11.5, 0.1, True))

    assert new_connections_are_served_within(seconds(5))(history(connects=connects)).measured == measured


def test_time_without_attempts_does_not_count_as_stable_service() -> None:
    assert served((0, 0.1, True), (10, 1, False), (30, 1, False), (31, 1, True)).measured == 22


def test_isolated_success_near_the_end_is_reported_with_the_open_outage() -> None:
    verdict = served((40, 5, False), (45, 0.1, True), (46, 5, False))

    expected = (
        "prober: 20.0 s from +40.0 s, not recovered when the workload ended "
        "(2 failed attempts with 1 successful in between, last error: timed out)"
    )
    assert verdict.evidence == (expected,)


def test_slow_successful_attempt_counts_after_an_outage_too() -> None:
    assert served((0, 1, False), (1.5, 0.1, True), (2, 8, True)).measured == 8


def test_single_slow_connection_fails() -> None:
    assert served((0, 70, True)).outcome is Outcome.BROKEN


def test_client_that_never_reconnects_fails_with_an_outage_up_to_the_end() -> None:
    verdict = served((0, 0.1, True), (40, 5, False))

    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, 20)
    expected = (
        "prober: 20.0 s from +40.0 s, not recovered when the workload ended (1 failed attempt, last error: timed out)"
    )
    assert verdict.evidence == (expected,)


def test_success_of_one_client_does_not_end_the_outage_of_another() -> None:
    connects = (
        Connect("p.q", 10, 1, False, "refused", ""),
        Connect("prober", 11, 0.1, True, "", "rmq2"),
        Connect("p.q", 18, 1, True, "", "rmq3"),
    )

    assert new_connections_are_served_within(seconds(5))(history(connects=connects)).measured == 9


def test_no_attempts_or_no_successes_is_undecided() -> None:
    unserved = served((0, 5, False), (6, 5, False))

    assert served().reason == "not measured: no client tried to connect"
    assert (unserved.outcome, unserved.reason) == (
        Outcome.UNDECIDED,
        "no connection succeeded in 2 attempts; last error: timed out",
    )


def test_quiet_clients_are_judged_without_those_that_a_scenario_pins_to_a_broker() -> None:
    def expected(*tries: Connect) -> Verdict:
        return quiet_clients_are_served_within(seconds(5))(history(connects=tries))

    prober = [Connect("prober", at, 0.1, True, "", "rmq1") for at in range(1, 60, 4)]
    pinned = Connect("pinned", 2.0, 1.0, False, "refused"), Connect("pinned", 40.0, 0.1, True, "", "rmq2")
    idle = Connect("idle", 2.0, 1.0, False, "refused"), Connect("idle", 10.0, 0.1, True, "", "rmq2")

    assert expected(*prober, *pinned).outcome is Outcome.HELD
    assert expected(*prober, *idle).outcome is Outcome.BROKEN
    assert expected(*prober, *idle).reason.startswith("connecting took 8.1 s (limit 5 s)")
    assert expected(*pinned, *idle).reason == "not measured: the connection prober did not run"


def test_prober_that_stopped_trying_gives_no_evidence() -> None:
    tries = tuple(Connect("prober", at, 0.1, True, "", "rmq1") for at in range(1, 50, 4))
    verdict = quiet_clients_are_served_within(seconds(5))(history(connects=tries))

    assert verdict.outcome is Outcome.UNDECIDED
    assert verdict.reason == "not measured: the connection prober made no attempt for 10.9 s (limit 5 s)"


def test_discarded_attempts_give_no_evidence() -> None:
    load = dataclasses.replace(history(connects=(Connect("prober", 1.0, 0.1, True),)), connects_unwritten=3)

    for checker in (new_connections_are_served_within, quiet_clients_are_served_within):
        verdict = checker(seconds(90))(load)
        assert verdict.outcome is Outcome.UNDECIDED and "3 connection attempts could not be recorded" in verdict.reason


def test_only_a_finished_outage_has_a_value_that_can_be_accepted() -> None:
    check = publishing_stalls_for_at_most(seconds(5))

    assert check(history(publish(1, 9))).measure == "publishing"
    assert check(history(publish(1, 20), publish(50, END))).measure == ""
    assert delivery_stalls_for_at_most(seconds(5))(history(TrafficGap("c.q", "deliver", 1, 9))).measure == "delivery"
    assert served((1, 9, False), (10, 1, True)).measure == "connecting"


def test_check_cannot_pass_if_waits_were_discarded() -> None:
    short = [publish(at / 1000, at / 1000 + 0.3) for at in range(MOST_GAPS)]
    stalls = publishing_stalls_for_at_most(seconds(15))

    assert MOST_GAPS == meter.MOST_GAPS
    assert stalls(history(*short[:-1])).outcome is Outcome.HELD
    assert stalls(history(*short)).outcome is Outcome.UNDECIDED
    assert stalls(history(*short, publish(20, 40))).outcome is Outcome.BROKEN


def add_fault(load: History, *activity: tuple[str, float, float]) -> History:
    clients = tuple(Interval("client", *fields) for fields in activity)
    return dataclasses.replace(load, faults=(Interval("lb1 killed", "fault", 20, 30),), activity=clients)


@pytest.mark.parametrize(
    ("kind", "checker"), [("publish", publishing_stalls_for_at_most), ("deliver", delivery_stalls_for_at_most)]
)
@pytest.mark.parametrize(("start", "end", "measured"), [(0, END, 0.0), (31, END, None), (0, 19, None)])
def test_a_stall_is_measured_only_by_a_client_that_ran_during_the_fault(kind, checker, start, end, measured) -> None:
    verdict = checker(seconds(5))(add_fault(history(), (kind, start, end)))

    assert (verdict.outcome, verdict.measured) == (Outcome.UNDECIDED if measured is None else Outcome.HELD, measured)


def test_a_consumer_with_nothing_to_receive_measures_nothing() -> None:
    load = add_fault(history(last_confirm=10), ("deliver", 0, END))

    assert delivery_stalls_for_at_most(seconds(5))(load).outcome is Outcome.UNDECIDED


def test_a_load_that_is_consumed_after_it_was_published_measures_no_delivery_stall() -> None:
    load = dataclasses.replace(history(), rates={"publish": ((1.0, 100),), "deliver": ((50.0, 100),)})

    assert delivery_stalls_for_at_most(seconds(5))(load).outcome is Outcome.UNDECIDED


def test_a_measured_stall_fails_even_if_a_fault_had_no_client() -> None:
    assert publishing_stalls_for_at_most(seconds(5))(add_fault(history(publish(1, 9)))).outcome is Outcome.BROKEN


@pytest.mark.parametrize(("at", "outcome"), [(1, Outcome.UNDECIDED), (25, Outcome.HELD), (40, Outcome.UNDECIDED)])
def test_connections_count_only_if_one_was_tried_during_the_fault(at, outcome) -> None:
    load = add_fault(history(connects=(Connect("prober", at, 0.1, True),)))

    assert new_connections_are_served_within(seconds(5))(load).outcome is outcome


def test_wait_of_a_publisher_that_was_stopped_is_not_reported_as_ended() -> None:
    refused = dataclasses.replace(history(publish(10, 17)), activity=(Interval("p.q", "publish", 0, 17),))

    verdict = publishing_stalls_for_at_most(seconds(15))(refused)

    assert "7.0 s (limit 15 s), and had not ended when the publisher was stopped" in verdict.reason
