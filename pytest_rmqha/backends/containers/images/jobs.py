"""Runs the pulls and builds of several images side by side, with one line of progress for all of them."""

from __future__ import annotations

import queue
import threading
import time
from collections.abc import Callable, Sequence

PROGRESS_INTERVAL = 30.0  # seconds
CANCEL_TIMEOUT = 15.0
"""The seconds that cancelled jobs get to stop their tools. The engine ends a build when this process exits."""


class Cancelled(Exception):
    """Ends a job after another one has failed, or after an interrupt."""


class Job(threading.Thread):
    """The work on one image. Its name appears in the progress lines."""

    def __init__(self, name: str, work: Callable[[], None]) -> None:
        super().__init__(name=name, daemon=True)
        self.is_cancelled = False
        self.error: BaseException | None = None
        self._work = work

    def begin(self, finished: queue.SimpleQueue[Job]) -> None:
        """Start the job, which adds itself to ``finished`` when it ends."""
        self._finished = finished
        self.start()

    def run(self) -> None:
        try:
            self._work()
        except BaseException as error:
            self.error = error
        self._finished.put(self)


def raise_if_cancelled() -> None:
    """End the calling job if it has been cancelled. Outside a job, do nothing."""
    thread = threading.current_thread()
    if isinstance(thread, Job) and thread.is_cancelled:
        raise Cancelled


def run_jobs(jobs: Sequence[Job], say: Callable[[str], None]) -> None:
    """Run all jobs at once. The first error, or an interrupt, cancels the others and is raised."""
    finished: queue.SimpleQueue[Job] = queue.SimpleQueue()
    running: list[Job] = []
    began = time.monotonic()
    try:
        for job in jobs:
            job.begin(finished)
            running.append(job)
        while running:
            try:
                job = finished.get(timeout=PROGRESS_INTERVAL)
            except queue.Empty:
                names = ", ".join(job.name for job in running)
                say(f"still working on {names} after {time.monotonic() - began:.0f} s")
                continue
            running.remove(job)
            if job.error is not None:
                raise job.error
    finally:
        _cancel(running)


def _cancel(jobs: Sequence[Job]) -> None:
    for job in jobs:
        job.is_cancelled = True
    deadline = time.monotonic() + CANCEL_TIMEOUT
    for job in jobs:
        job.join(max(0.0, deadline - time.monotonic()))
