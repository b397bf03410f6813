"""The content of the status line, on a fake clock."""

from __future__ import annotations

import threading

import pytest

from pytest_rmqha.base.timeline import Event, Timeline
from pytest_rmqha.base.waiting import ActiveWait, await_match, get_current_wait, seconds
from pytest_rmqha.errors import BudgetSpent
from pytest_rmqha.plugin.output.status import LoadRates, MessageRates, PlannedTest, Status, WorkersStatus

STEPS = [PlannedTest("a", "N1", "kill", 30), PlannedTest("b", "N5", "kill", 30), PlannedTest("c", "P2", "cut", 60)]


class ManualClock:
    at = 1000.0

    def __call__(self) -> float:
        return self.at


def status(fake_clock: ManualClock, wait: ActiveWait | None = None, **more: object) -> Status:
    return Status(STEPS, 45, awaits=lambda: wait, clock=fake_clock, **more)  # type: ignore[arg-type]


def send_event(shown: Status, fake_clock: ManualClock, kind: str, subject: str = "x") -> None:
    shown.on_event(Event(fake_clock.at, kind, subject))


def test_status_shows_the_phase_of_the_scenario() -> None:
    fake_clock = ManualClock()
    shown = status(fake_clock)
    assert shown.line() == "[≤3 tests] bring-up | session: about 2 min left"

    shown.begin("a")
    send_event(shown, fake_clock, "wait.begin", "bring-up: link proxies")
    assert "[1/≤3 N1] bring-up: link proxies |" in shown.line()
    for kind, expected in (
        ("scenario.begin", "no fault yet"),
        ("fault.injected", "fault injected: kill rmq3"),
        ("fault.seen", "fault in effect: kill rmq3"),
        ("fault.healed", "healing: kill rmq3"),
        ("fault.gone", "fault gone: kill rmq3"),
        ("client", "fault gone: kill rmq3"),
        ("wait.begin", "fault gone: kill rmq3"),
    ):
        send_event(shown, fake_clock, kind, "kill rmq3")
        assert f"[1/≤3 N1] {expected} |" in shown.line()
    send_event(shown, fake_clock, "wait.begin", "steady state afterwards")
    assert "[1/≤3 N1] steady state afterwards |" in shown.line()
    send_event(shown, fake_clock, "scenario.end")
    assert "scenario finished" in shown.line()

    shown.end("a")
    assert shown.line().startswith("[≤3 tests] between scenarios")
    shown.begin("not one of ours")
    assert shown.line().startswith("[≤3 tests] between scenarios")


def test_status_shows_the_current_wait_and_its_remaining_time() -> None:
    fake_clock = ManualClock()
    shown = status(fake_clock, ActiveWait("every broker\nlistening", fake_clock.at + 12, fake_clock))
    assert "| awaiting every broker listening, 12 s left |" in shown.line()
    fake_clock.at += 20
    assert "listening, 0 s left" in shown.line()


def test_narrow_terminal_truncates_text_but_keeps_numbers() -> None:
    fake_clock = ManualClock()
    wait = ActiveWait("messages that a dead session holds", fake_clock.at + 52, fake_clock)
    shown = status(fake_clock, wait, rates=lambda: MessageRates(298, 301))
    shown.begin("a")
    send_event(shown, fake_clock, "fault.gone", "keepalived stopped on the balancer lb1")

    full_line = shown.line()
    assert shown.line(len(full_line)) == full_line
    for width in (79, 100, len(full_line) - 1):
        cut = shown.line(width)
        assert len(cut) <= width
        assert all(part in cut for part in ("[1/≤3 N1] fault go", ", 52 s left", "298/s, 301/s", "2 min left")), cut


def test_status_shows_the_remaining_time_of_the_session() -> None:
    fake_clock = ManualClock()
    shown = status(fake_clock)
    assert shown.left() == 45 + 90
    shown.begin("a")
    fake_clock.at += 20
    assert shown.left() == 25 + 90

    send_event(shown, fake_clock, "scenario.begin")
    assert shown.left() == 90
    fake_clock.at += 10
    assert shown.left() == 80
    fake_clock.at += 1000
    assert shown.left() == 60
    shown.end("a")
    shown.begin("b")  # the same experiment is counted once
    assert shown.left() == 60
    shown.end("b")
    shown.begin("c")
    fake_clock.at += 59
    assert shown.line().endswith("session: about 1 s left")


def test_only_recent_rates_are_shown() -> None:
    fake_clock = ManualClock()
    rates = LoadRates(fake_clock)
    shown = status(fake_clock, rates=rates)
    assert "/s" not in shown.line()
    rates.record(1000, 100, 90)
    rates.record(1000.2, 900, 900)  # too soon to make a rate of
    rates.record(1002, 700, 690)
    fake_clock.at = 1003
    assert "300/s confirmed, 300/s delivered" in shown.line()
    fake_clock.at = 1013
    assert "/s" not in shown.line()


def test_rates_of_a_new_workload_ignore_earlier_totals() -> None:
    fake_clock = ManualClock()
    rates = LoadRates(fake_clock)
    rates.record(1000, 500, 500)
    rates.record(1002, 10, 10)
    assert rates() is None
    rates.record(1004, 30, 30)
    fake_clock.at = 1004
    assert rates() == MessageRates(confirmed=10, delivered=10)


def test_rate_errors_and_control_characters_are_tolerated() -> None:
    fake_clock = ManualClock()
    shown = status(fake_clock, rates=lambda: MessageRates(1 / 0, 0))
    send_event(shown, fake_clock, "fault.seen", "\x1b[31mred\r\nfault")
    assert "fault in effect: [31mred fault |" in shown.line()


# where it comes from: the timeline and the polling loop


def test_listener_receives_events_until_it_is_removed() -> None:
    timeline, received = Timeline(), list[str]()
    end = timeline.subscribe(lambda event: received.append(event.subject))
    timeline.add("note", "one")
    end()
    timeline.add("note", "two")
    assert received == ["one"]


def test_failing_listener_is_dropped_and_the_event_is_kept() -> None:
    timeline, received = Timeline(), list[str]()
    timeline.subscribe(lambda event: 1 / 0)
    timeline.subscribe(lambda event: received.append(event.subject))
    timeline.add("note", "one")
    timeline.add("note", "two")
    assert [event.subject for event in timeline.events] == ["one", "timeline", "two"]
    assert received == ["timeline", "one", "two"]


def test_a_listener_may_read_the_timeline() -> None:
    timeline, event_counts = Timeline(), list[int]()
    timeline.subscribe(lambda _event: event_counts.append(len(timeline.events)))
    timeline.add("note", "one")
    assert event_counts == [1]


def test_innermost_wait_is_shown() -> None:
    received: list[tuple[str, float]] = []

    def note() -> bool:
        wait = get_current_wait()
        assert wait is not None
        received.append((wait.what, round(wait.left)))
        return True

    def outer() -> bool:
        await_match(note, bool, what="inner", within=seconds(5), clock=lambda: 100.0)
        return note()

    assert get_current_wait() is None
    thread = threading.Thread(
        target=lambda: await_match(outer, bool, what="outer", within=seconds(50), clock=lambda: 100.0)
    )
    thread.start()
    thread.join()
    assert received == [("inner", 5), ("outer", 50)]
    with pytest.raises(BudgetSpent):
        await_match(lambda: False, bool, what="nothing", within=seconds(0))
    assert get_current_wait() is None


def test_an_overdue_experiment_makes_the_remaining_time_a_lower_bound():
    fake_clock = ManualClock()
    shown = status(fake_clock)
    shown.begin("a")
    send_event(shown, fake_clock, "scenario.begin")
    fake_clock.at += 1000

    assert shown.line().endswith("session: at least 60 s left")


@pytest.mark.parametrize("elapsed", [59.8, 65, 1000])
def test_remaining_time_is_omitted_once_the_estimate_is_used_up(elapsed):
    fake_clock = ManualClock()
    shown = status(fake_clock)
    shown.begin("a")
    shown.end("a")
    shown.begin("c")
    fake_clock.at += elapsed

    assert shown.line() == "[3/3 P2] steady state"
    assert WorkersStatus(lambda: [("gw0", "healing", shown.left())]).line() == "gw0 healing"


def test_outage_shows_as_rates_of_zero():
    rates = LoadRates(ManualClock())
    rates.record(998, 500, 400)
    rates.record(1000, 500, 400)

    assert rates() == MessageRates(confirmed=0, delivered=0)
