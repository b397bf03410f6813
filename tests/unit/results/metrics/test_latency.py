"""Histograms of the load client against exact percentiles, their memory, and which window a message belongs to."""

from __future__ import annotations

import math
import random
import sys
from collections import Counter

import pytest

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.client.meter import Latencies
from pytest_rmqha.results.metrics.latency import latencies, milliseconds, percentiles
from pytest_rmqha.workload.history import History

OFF = 0.032
EVENTS = [
    Event(100, "scenario.begin", "kill"),
    Event(110.5, "fault.injected", "rmq2 killed"),
    Event(118, "fault.healed", "rmq2 killed"),
    Event(120.2, "fault.gone", "rmq2 killed"),
]


def recorded(*waits: tuple[float, float]) -> History:
    """Record (end time, duration) pairs as the load client would."""
    recorder = Latencies()
    for at, seconds in waits:
        recorder.add(at, seconds)
    return History((), latencies={"publish": tuple((second, tuple(steps)) for second, steps in recorder.dump())})


def merged(recorder: Latencies) -> Counter[int]:
    counts: Counter[int] = Counter()
    for _, steps in recorder.dump():
        for micros, count in steps:
            counts[micros] += count
    return counts


@pytest.mark.parametrize("seed", range(20))
def test_percentiles_are_within_the_stated_error(seed: int) -> None:
    generator = random.Random(seed)
    waits = [generator.lognormvariate(-5, 1.5 + seed / 20) for _ in range(generator.randint(1, 3000))]
    recorder = Latencies()
    for place, seconds in enumerate(waits):
        recorder.add(100 + place / 500, seconds)

    reported = percentiles(merged(recorder))
    waits.sort()

    assert reported.count == len(waits)
    for share, value in ((0.5, reported.p50), (0.9, reported.p90), (0.99, reported.p99), (1.0, reported.max)):
        exact = waits[math.ceil(share * len(waits)) - 1]
        assert value == pytest.approx(exact, rel=OFF, abs=1e-6)


@pytest.mark.parametrize("micros", [0, 1, 31, 32, 33, 63, 64, 1000, 10**6, 3 * 10**8, 2**31 - 1])
def test_every_magnitude_is_recorded_within_the_error(micros: int) -> None:
    recorder = Latencies()
    recorder.add(100, (micros + 0.5) / 1e6)

    (reported,) = merged(recorder)

    assert reported == micros if micros < 32 else reported == pytest.approx(micros, rel=OFF)


@pytest.mark.parametrize(("seconds", "reported"), [(-1.0, 0), (1e6, 2**31)])
def test_value_beyond_the_range_is_clamped(seconds: float, reported: int) -> None:
    recorder = Latencies()
    recorder.add(100, seconds)

    assert next(iter(merged(recorder))) == pytest.approx(reported, rel=OFF)


def test_forty_minutes_of_distinct_latencies_need_less_than_ten_megabytes() -> None:
    generator = random.Random(1)
    each = 20
    kept = 0
    for _ in ("publish", "deliver"):
        recorder = Latencies()
        for place in range(2400 // each * 600):
            recorder.add(100 + place / 600, 10 ** generator.uniform(-4, 2.5))
        kept += each * sum(sys.getsizeof(packed) + 100 for _, packed in recorder._packed)

    assert kept < 10_000_000


def test_finished_second_accepts_more_samples_after_a_dump() -> None:
    recorder = Latencies()
    recorder.add(100.1, 0.01)
    recorder.dump()
    recorder.add(100.2, 0.01)

    assert sum(merged(recorder).values()) == 2


def test_windows_are_before_during_and_after_the_fault() -> None:
    history = recorded((105, 0.001), (109.9, 0.002), (115, 3.0), (119, 0.5), (125, 0.004))

    windows = latencies(history, EVENTS, "publish")

    assert {window: row.count for window, row in windows.items()} == {"before": 2, "during": 2, "after": 1}
    assert windows["during"].max == pytest.approx(3.0, rel=OFF)
    assert windows["after"].p50 == pytest.approx(0.004, rel=OFF)


def test_message_in_flight_during_the_fault_belongs_to_its_window() -> None:
    """This covers messages that overlap either the start or the end of the fault."""
    windows = latencies(recorded((112, 6.0), (124, 8.0)), EVENTS, "publish")

    assert {window: row.count for window, row in windows.items()} == {"during": 2}


def test_unhealed_fault_has_no_after_window() -> None:
    assert list(latencies(recorded((105, 0.1), (500, 0.1)), EVENTS[:2], "publish")) == ["before", "during"]


def test_several_faults_are_one_window_from_the_first_to_the_last() -> None:
    second = [Event(130, "fault.injected", "again"), Event(140, "fault.gone", "again")]

    windows = latencies(recorded((125, 0.1), (145, 0.1)), [*EVENTS, *second], "publish")

    assert list(windows) == ["during", "after"]


def test_there_is_one_window_without_a_fault_and_none_without_a_workload() -> None:
    assert list(latencies(recorded((105, 0.1)), EVENTS[:1], "publish")) == ["whole load"]
    assert latencies(History(()), EVENTS, "deliver") == {}


@pytest.mark.parametrize(("seconds", "reported"), [(0.00084, "0.84"), (0.0123, "12.3"), (0.2, "200"), (4.51, "4,510")])
def test_milliseconds_have_three_significant_digits(seconds: float, reported: str) -> None:
    assert milliseconds(seconds) == reported
