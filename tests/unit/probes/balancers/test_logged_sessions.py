"""V23: each client session has its own line in the HAProxy log."""

from __future__ import annotations

from datetime import datetime
from types import SimpleNamespace

import pytest

from pytest_rmqha.base import clock
from pytest_rmqha.probes.balancers import balancer_logs
from pytest_rmqha.workload.history import Connect, History
from tests.support.doubles.fakes import FakeClock

WAY = "198.18.2.100:5672"


def make_connect(at: float, role: str = "prober", took: float = 0.02, ok: bool = True, peer: str = WAY) -> Connect:
    return Connect(role, at, took, ok, "", peer)


def line(accepted: float, lasted: float = 0.05, server: str = "rmq1", times: str = "1/0") -> str:
    moment: datetime = clock.utc(accepted)
    stamp = f"{moment:%d/%b/%Y:%H:%M:%S}.{moment.microsecond // 1000:03d}"
    return f"198.18.2.60:41234 [{stamp}] amqp amqp_brokers/{server} {times}/{round(lasted * 1000)} 900 -- 9/8/7/3/0 0/0"


def unmatched(tries: list[Connect], lines: list[str]) -> list[float]:
    return [c.at for c in balancer_logs.find_unmatched(tries, balancer_logs.parse_sessions(lines))]


def test_log_line_gives_the_start_and_end_of_the_session() -> None:
    (session,) = balancer_logs.parse_sessions(
        [line(1000.25, lasted=5.0), "Server amqp_brokers/rmq2 is DOWN, reason: Layer4 timeout"]
    )

    assert (session.accepted, session.ended) == (pytest.approx(1000.25, abs=0.002), pytest.approx(1005.25, abs=0.002))


@pytest.mark.parametrize("times", ["-1/-1", "1/-1"])
def test_client_that_reached_no_broker_has_no_session(times: str) -> None:
    assert balancer_logs.parse_sessions([line(1000.0, times=times)]) == ()


def test_each_session_with_a_line_of_its_own_is_matched() -> None:
    tries = [make_connect(1000 + number / 2) for number in range(40)]

    assert unmatched(tries, [line(c.at + 0.003) for c in tries]) == []


@pytest.mark.parametrize("gone", [0, 17, 39])
def test_neighbouring_lines_do_not_replace_a_missing_one(gone: int) -> None:
    tries = [make_connect(1000 + number / 2) for number in range(40)]
    lines = [line(c.at + 0.003) for number, c in enumerate(tries) if number != gone]

    assert len(unmatched(tries, lines)) == 1


def test_lines_from_another_time_match_no_session() -> None:
    """Counting lines would miss this: there are twice as many as sessions, but none matches."""
    lines = [line(1000 + number / 100) for number in range(50)]

    assert unmatched([make_connect(1000.2), make_connect(1005.0)], lines) == [1005.0]


def test_slow_attempt_does_not_take_the_line_of_another_session() -> None:
    tries = [make_connect(1000.0, took=9.0), make_connect(1003.0), make_connect(1006.0)]

    assert unmatched(tries, [line(1003.01), line(1006.01), line(1008.0)]) == []
    assert unmatched(tries, [line(1003.01), line(1006.01)]) == [1000.0]


def test_ended_sessions_are_those_of_probers_and_reconnected_clients() -> None:
    connects = (
        make_connect(1000.0),
        make_connect(1009.8),
        make_connect(1001.0, role="idle"),
        make_connect(1005.0, role="idle", ok=False),
        make_connect(1006.0, role="idle"),
        make_connect(1002.0, role="held"),
        make_connect(1003.0, peer="198.18.2.1:5672"),
        make_connect(1020.0, role="held"),
    )
    history = History((), connects=connects)

    over = balancer_logs.sessions_ended_before(history, WAY, until=1010.0)

    assert [(c.role, c.at) for c in over] == [("prober", 1000.0), ("idle", 1001.0)]


def test_lines_must_be_in_the_order_in_which_sessions_ended() -> None:
    lines = balancer_logs.parse_sessions([line(1001, lasted=0.1), line(1000, lasted=1.3), line(1000.5, lasted=0.7)])

    assert balancer_logs.find_out_of_order(lines, 990.0) == ()


def test_late_log_line_is_reported() -> None:
    lines = balancer_logs.parse_sessions([line(1000, lasted=9.0), line(1000.5, lasted=0.7), line(1010)])

    assert balancer_logs.find_out_of_order(lines, 990.0) == (
        "a session that ended at +11.2 s is logged after one that ended at +19.0 s",
    )


def test_session_that_may_span_a_freeze_is_exempt_from_ordering() -> None:
    frozen_for = 4.0
    left_over, younger = line(980, lasted=16.0 - frozen_for), line(993, lasted=2.5)

    lines = balancer_logs.parse_sessions([younger, left_over])

    assert balancer_logs.find_out_of_order(lines, 990.0) == ()
    assert balancer_logs.find_out_of_order(lines, 970.0) == (
        "a session that ended at +22.0 s is logged after one that ended at +25.5 s",
    )


@pytest.mark.parametrize(("late", "missing"), [(3.0, ()), (60.0, ("prober at +5.0 s",))])
def test_log_line_may_lag_only_up_to_a_limit(
    monkeypatch: pytest.MonkeyPatch, late: float, missing: tuple[str, ...]
) -> None:
    fake_clock = FakeClock()
    fake_clock.install(monkeypatch)
    balancer = SimpleNamespace(
        clock=clock.RemoteClock(),
        read_log=lambda _since: [line(1005.0)] if fake_clock.at > 100 + late else [],
    )

    result = balancer_logs.check_session_log(balancer, [make_connect(1005.0)], since=1000.0)

    assert (result.made, result.missing) == (1, missing)


def test_log_line_in_another_format_is_ignored() -> None:
    assert (
        balancer_logs.parse_sessions(["198.18.2.60:1 [today] amqp amqp_brokers/rmq1 1/0/50 900 -- 9/8/7/3/0 0/0"]) == ()
    )
