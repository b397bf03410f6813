"""Waits that several scenarios share. Unless stated otherwise, further options go to ``await_match``."""

import math
from collections.abc import Callable
from typing import Any, TypeVar

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import EarlyEnd, await_match, matches_in_time, seconds
from pytest_rmqha.probes.events import find_last_injection
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.workload.workload import Workload

T = TypeVar("T")


def await_stable(
    ask: Callable[[], T], duration: float, accepts: Callable[[T], bool] = lambda _: True, **options: Any
) -> T:
    """Return an accepted answer once it has not changed for ``duration`` seconds."""
    answer: T
    changed_at: float | None = None

    def measure() -> float:
        nonlocal answer, changed_at
        latest = ask()
        if changed_at is None or latest != answer:
            answer = latest
            changed_at = clock.now()
        if not accepts(latest):
            return 0.0
        return clock.now() - changed_at

    await_match(measure, lambda stable_for: stable_for >= duration, **options)
    return answer


def poll_for_last_answer(ask: Callable[[], T], matches: Callable[[T], bool], *, default: T, **options: Any) -> T:
    """Return the first matching answer. On a timeout, return the last answer, or ``default`` if every poll failed.

    Unlike ``poll_until``, this does not ask again after the timeout, so an ignored error is never raised.
    """
    answers = [default]

    def ask_and_record() -> T:
        answers.append(ask())
        return answers[-1]

    matches_in_time(ask_and_record, matches, **options)
    return answers[-1]


def time_match(stage: Stage, ask: Callable[[], T], matches: Callable[[T], bool], what: str, **options: Any) -> float:
    """Record a wait on the timeline. Return the time at which an answer matched, or infinity on a timeout."""
    with stage.timeline.waiting(what):
        has_matched = matches_in_time(ask, matches, what=what, **options)
    return clock.now() if has_matched else math.inf


def note_early_end(stage: Stage, early_end: EarlyEnd[Any], what: str) -> None:
    """Record on the timeline why the wait for ``what`` ended early, if it did."""
    if early_end.reason:
        text = f"gave up waiting for {what}: {early_end.describe()}"
        stage.timeline.add(EventKind.NOTE, stage.name, text, rules_out_recovery=True)


def note_cut_short(stage: Stage) -> None:
    """Record that the latest fault ends although the stack may yet recover, so that its outage is a lower limit."""
    fault = find_last_injection(stage.events).subject
    stage.timeline.add(EventKind.NOTE, fault, "stopped waiting, although the stack may yet react", cut_short=True)


def note_held(stage: Stage, duration: float) -> None:
    """Record that the run kept its fault for these seconds while no client could be served. Outages leave them out."""
    stage.timeline.add(EventKind.NOTE, stage.name, "kept the clients waiting on purpose", held_for=duration)


def count_confirms(workload: Workload) -> int:
    """Return the number of confirms over all streams."""
    return sum(confirmed for confirmed, _ in workload.progress().values())


def count_confirmed(workload: Workload, stream: str) -> int:
    """Return how many messages of a started stream were confirmed."""
    confirmed, _ = workload.progress()[stream]
    return confirmed


def count_delivered(workload: Workload, stream: str) -> int:
    """Return how many messages of a started stream were delivered."""
    _, delivered = workload.progress()[stream]
    return delivered


def read_counter(workload: Workload, stream: str, counter: str) -> int:
    """Return how many messages of the stream were ``attempted``, ``confirmed`` or ``delivered``."""
    return int(workload.status()["streams"].get(stream, {}).get(counter, 0))


def await_counter(workload: Workload, stream: str, counter: str, least: int = 1, **options: Any) -> int:
    """Return a counter of the stream once it has reached ``least``."""
    return await_match(lambda: read_counter(workload, stream, counter), lambda count: count >= least, **options)


def await_delivered(workload: Workload, stream: str, count: int, **options: Any) -> int:
    """Wait until exactly ``count`` messages of the stream have been delivered."""
    return await_match(lambda: count_delivered(workload, stream), lambda delivered: delivered == count, **options)


def await_connected(workload: Workload, role: str) -> None:
    """Wait until the client with this role reports that it is connected."""
    what = f"{role} to connect"
    await_match(lambda: workload.status()["roles"][role]["connected"], bool, what=what, within=seconds(10), every=0.05)
