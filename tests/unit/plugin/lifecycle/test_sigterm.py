"""Ctrl-C and SIGTERM always interrupt: at once without a stack, and otherwise at the next poll."""

from __future__ import annotations

import os
import signal
import threading
import time
from collections.abc import Iterator

import pytest

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.plugin.lifecycle.clean_stop import CleanStop
from tests.support.waits import WAIT_TIMEOUT

NUMBERS = (signal.SIGTERM, signal.SIGINT)


@pytest.fixture
def stop() -> Iterator[CleanStop]:
    """A handler whose grace period is too long to expire during a test."""
    stop = CleanStop(grace=600)
    stop.install()
    yield stop
    stop.restore()


@pytest.fixture
def impatient() -> Iterator[CleanStop]:
    stop = CleanStop(grace=0.2)
    stop.install()
    yield stop
    stop.restore()


def send_signal(number: int) -> None:
    os.kill(os.getpid(), number)


@pytest.mark.parametrize("number", NUMBERS)
def test_signal_interrupts_at_once_without_a_stack(stop: CleanStop, number: signal.Signals) -> None:
    with pytest.raises(KeyboardInterrupt, match=number.name):
        send_signal(number)


@pytest.mark.parametrize("number", NUMBERS)
def test_signal_waits_for_the_next_poll_while_a_stack_runs(stop: CleanStop, number: signal.Signals) -> None:
    stop.defers = True
    steps: list[str] = []

    def ask() -> bool:
        send_signal(number)
        steps.append("what was begun is done")
        return False

    with pytest.raises(KeyboardInterrupt, match=number.name):
        await_match(ask, bool, what="it", within=seconds(WAIT_TIMEOUT), every=0.01)
    assert steps == ["what was begun is done"]


def test_signal_interrupts_after_the_grace_period_without_a_poll(impatient: CleanStop) -> None:
    impatient.defers = True
    began = time.monotonic()

    with pytest.raises(KeyboardInterrupt, match="SIGTERM"):
        send_signal(signal.SIGTERM)
        time.sleep(WAIT_TIMEOUT)
    assert 0.15 < time.monotonic() - began < WAIT_TIMEOUT


def test_signal_interrupts_once_and_the_teardown_may_poll(impatient: CleanStop) -> None:
    impatient.defers = True
    with pytest.raises(KeyboardInterrupt):
        send_signal(signal.SIGTERM)
        impatient.check()

    send_signal(signal.SIGTERM)
    assert await_match(lambda: True, bool, what="it", within=seconds(1))
    for timer in [thread for thread in threading.enumerate() if isinstance(thread, threading.Timer)]:
        if timer.function == impatient._end_grace:
            timer.join()  # the first one's grace is over, and interrupts nothing more


def test_second_ctrl_c_interrupts_the_teardown(stop: CleanStop) -> None:
    stop.defers = True
    send_signal(signal.SIGINT)
    with pytest.raises(KeyboardInterrupt):
        send_signal(signal.SIGINT)


def test_ignored_sigint_stays_ignored() -> None:
    before = signal.signal(signal.SIGINT, signal.SIG_IGN)
    stop = CleanStop()
    try:
        stop.install()
        send_signal(signal.SIGINT)
    finally:
        stop.restore()
        signal.signal(signal.SIGINT, before)
    assert stop.signal_count == 0


def test_previous_signal_handlers_are_restored() -> None:
    before = [signal.getsignal(number) for number in NUMBERS]
    stop = CleanStop()

    stop.install()
    stop.restore()

    assert [signal.getsignal(number) for number in NUMBERS] == before


def test_deadline_interrupts_at_the_next_poll_and_is_named(stop: CleanStop) -> None:
    stop.defers = True
    stop.end_after(0.1 / 60)
    with pytest.raises(KeyboardInterrupt, match=r"the deadline of .* minutes \(--rmq-deadline\) has passed"):
        await_match(lambda: False, bool, what="it", within=seconds(WAIT_TIMEOUT), every=0.01)
    assert "--rmq-deadline" in stop.ended_by


def test_cancelled_deadline_does_not_interrupt(stop: CleanStop) -> None:
    stop.end_after(10)
    assert stop._deadline
    stop.forget_deadline()
    stop._deadline.join(WAIT_TIMEOUT)

    assert not stop._deadline.is_alive()
    assert (stop.signal_count, stop.ended_by) == (0, "")


def test_deadline_does_not_interrupt_the_teardown_after_a_signal(stop: CleanStop) -> None:
    stop.end_after(10)
    with pytest.raises(KeyboardInterrupt, match="SIGINT"):
        send_signal(signal.SIGINT)
    assert stop._deadline
    stop._deadline.function(*stop._deadline.args)  # it passes now

    assert (stop.signal_count, stop.ended_by) == (1, "")


def test_ignored_request_does_not_interrupt_although_its_signal_is_under_way(stop: CleanStop) -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    stop.defers = True
    stop.request("another worker has failed")
    stop.ignore_requests()
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})

    assert stop.signal_count == 0


def test_ignoring_requests_drops_a_deferred_one_but_not_ctrl_c(stop: CleanStop) -> None:
    stop.defers = True
    stop.request("another worker has failed")
    stop.ignore_requests()

    stop.check()
    with pytest.raises(KeyboardInterrupt):
        send_signal(signal.SIGINT)
