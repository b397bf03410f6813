"""Samples the publishers' counters, so that a numbered message can be dated relative to a power cut."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.base import clock
from pytest_rmqha.scenarios.user_queues.queue_load import QueueLoad

SAMPLE_INTERVAL = 0.1


@dataclass(frozen=True)
class CounterSample:
    """The counters of every stream at one moment."""

    at: float
    streams: Mapping[str, Mapping[str, int]]

    @property
    def attempted(self) -> dict[str, int]:
        return {name: counters["attempted"] for name, counters in self.streams.items()}

    @property
    def confirmed(self) -> dict[str, int]:
        return {name: counters["confirmed"] for name, counters in self.streams.items()}


class PublishedSoFar(NamedTuple):
    """How many messages each stream had published at one moment before the cut."""

    seconds_before_cut: float
    by_stream: Mapping[str, int]


def take_sample(load: QueueLoad) -> CounterSample:
    return CounterSample(clock.now(), load.workload.status()["streams"])


@contextlib.contextmanager
def sample_counters(load: QueueLoad) -> Iterator[list[CounterSample]]:
    """Record every stream's counters in the background throughout the block, and once more at its end."""
    samples: list[CounterSample] = []
    is_over = threading.Event()

    def record() -> None:
        while not is_over.wait(SAMPLE_INTERVAL):
            samples.append(take_sample(load))
        samples.append(take_sample(load))

    with ThreadPoolExecutor(max_workers=1) as pool:
        recording = pool.submit(record)
        try:
            yield samples
        finally:
            is_over.set()
        recording.result()


def find_sample_after(samples: Sequence[CounterSample], moment: float) -> CounterSample:
    """Return the first sample after this moment, or else the last one."""
    for sample in samples:
        if sample.at > moment:
            return sample
    return samples[-1]


def list_progress(samples: Sequence[CounterSample], began: float, cut_at: float) -> list[PublishedSoFar]:
    """Return the publishers' progress up to the cut, starting with nothing published when the load ``began``."""
    progress = [PublishedSoFar(cut_at - began, by_stream={})]
    for sample in samples:
        if sample.at <= cut_at:
            progress.append(PublishedSoFar(cut_at - sample.at, by_stream=sample.attempted))
    return progress
