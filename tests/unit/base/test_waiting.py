"""``Budget`` and ``await_match``, on a fake clock."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

import pytest

from pytest_rmqha.base.waiting import Budget, await_match, scale_budgets, seconds
from pytest_rmqha.errors import BudgetSpent, NoVerdict, ToolFailed, UserInputError


class ManualClock:
    """A clock that advances on sleep, and by ``cost`` for each poll."""

    def __init__(self) -> None:
        self.at = 100.0
        self.slept: list[float] = []

    def clock(self) -> float:
        return self.at

    def sleep(self, length: float) -> None:
        self.slept.append(round(length, 6))
        self.at += length


def test_immediate_match_returns_without_sleeping() -> None:
    fake_clock = ManualClock()

    result = await_match(
        lambda: 7, lambda value: value == 7, what="7", within=seconds(5), clock=fake_clock.clock, sleep=fake_clock.sleep
    )

    assert result == 7
    assert fake_clock.slept == []


def test_wait_never_sleeps_past_the_deadline_and_polls_once_more_there() -> None:
    fake_clock = ManualClock()
    polled_at: list[float] = []

    with pytest.raises(BudgetSpent):
        await_match(
            lambda: polled_at.append(round(fake_clock.at - 100, 6)),
            bool,
            what="it",
            within=seconds(0.5),
            every=0.2,
            clock=fake_clock.clock,
            sleep=fake_clock.sleep,
        )

    assert fake_clock.slept == [0.2, 0.2, 0.1]
    assert polled_at == [0.0, 0.2, 0.4, 0.5]


def test_match_at_the_deadline_counts() -> None:
    fake_clock = ManualClock()

    result = await_match(
        fake_clock.clock,
        lambda moment: moment >= 101,
        what="it",
        within=seconds(1),
        every=0.4,
        clock=fake_clock.clock,
        sleep=fake_clock.sleep,
    )

    assert result == pytest.approx(101)


def test_zero_budget_still_polls_once() -> None:
    assert await_match(lambda: 1, bool, what="it", within=seconds(0)) == 1

    answers = [1, 0]
    with pytest.raises(BudgetSpent, match="after 0 s"):
        await_match(answers.pop, bool, what="it", within=seconds(0))
    assert answers == [1]


def test_slow_probe_is_polled_once_more_after_the_deadline() -> None:
    fake_clock = ManualClock()
    answers = iter([False, True])

    def slow() -> bool:
        fake_clock.at += 30
        return next(answers)

    assert await_match(slow, bool, what="it", within=seconds(5), clock=fake_clock.clock, sleep=fake_clock.sleep)
    assert fake_clock.slept == []


def test_timeout_names_the_last_value_the_duration_and_the_budget() -> None:
    fake_clock = ManualClock()

    with pytest.raises(NoVerdict) as caught:
        await_match(
            lambda: {"rmq2"},
            lambda value: not value,
            what="every node up",
            within=seconds(3),
            every=1,
            error=NoVerdict,
            clock=fake_clock.clock,
            sleep=fake_clock.sleep,
        )

    assert str(caught.value) == "timed out after 3 s waiting for every node up; last seen: rmq2"
    assert caught.value.__cause__ is None


def test_last_ignored_exception_becomes_the_cause_of_the_timeout() -> None:
    fake_clock = ManualClock()

    def broken() -> bool:
        raise ToolFailed("rmq1 refused")

    with pytest.raises(BudgetSpent, match="the last attempt failed: rmq1 refused") as caught:
        await_match(
            broken,
            bool,
            what="it",
            within=seconds(1),
            ignore=(ToolFailed,),
            clock=fake_clock.clock,
            sleep=fake_clock.sleep,
        )

    assert isinstance(caught.value.__cause__, ToolFailed)


@dataclass
class Login:
    user_name: str
    nodes: frozenset[str]
    password: str = field(repr=False)


@pytest.mark.parametrize(
    ("value", "ending"),
    [
        (None, ""),
        (False, ""),
        (0, "; last seen: 0"),
        (1 / 3, "; last seen: 0.333"),
        ("two\nlines", "; last seen: two lines"),
        (b"bytes", "; last seen: bytes"),
        ([], "; last seen: none"),
        ({"b", "c", "a"}, "; last seen: a, b and c"),
        ((seconds(2), Path("/etc")), "; last seen: 2 s and /etc"),
        (range(10), "; last seen: 0, 1, 2, 3, 4, 5, 6, 7 and 2 more"),
        ({"a": [1, 2], "b": None, "c": {"up": True}}, "; last seen: a: (1 and 2), b: none, c: (up: yes)"),
        (Login("app", frozenset({"rmq1"}), "secret"), "; last seen: user name: app, nodes: rmq1"),
        ([KeyError("queues/q")], "; last seen: not found: queues/q"),
        (object(), "; last seen: an object of type object"),
    ],
)
def test_the_last_value_is_described_without_python_syntax(value: object, ending: str) -> None:
    with pytest.raises(BudgetSpent) as caught:
        await_match(lambda: value, lambda _: False, what="a leader", within=seconds(0))

    assert str(caught.value) == f"timed out after 0 s waiting for a leader{ending}"


def test_other_exceptions_pass_through_at_once() -> None:
    with pytest.raises(KeyError):
        await_match(dict[str, bool]().popitem, bool, what="it", within=seconds(60), ignore=(ToolFailed,))


def test_a_long_answer_is_shortened() -> None:
    with pytest.raises(BudgetSpent, match=r"x{600} \[truncated, 5000 characters in total\]$"):
        await_match(lambda: "x" * 5000, lambda _: False, what="it", within=seconds(0))


@pytest.mark.parametrize("length", [-1, float("nan"), float("inf"), True, "5"])
def test_invalid_duration_is_refused(length: float) -> None:
    with pytest.raises(UserInputError, match=r"expected a finite number .*\. To do: write it as seconds\(15\)\."):
        Budget(length)


def test_budgets_can_be_compared_and_printed() -> None:
    assert seconds(2) < seconds(3)
    assert str(seconds(0.25)) == "0.25 s"


def test_time_scale_also_extends_existing_budgets() -> None:
    before = seconds(2)
    scale_budgets(1.5)
    try:
        assert (before.seconds, seconds(4).seconds, str(before)) == (3, 6, "3 s")
        assert before.stated == 2
    finally:
        scale_budgets(1)
