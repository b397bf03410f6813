"""Lets two experiments observe one fault, which saves a boot of the brokers.

The *lead* injects the fault, and its *companion* observes it too. Each has its own lease, queues, clients and result.
A companion that cannot take part runs alone later, with a fault of its own.

The companion is written as a generator, its *steps*, so that the same code serves in both cases::

    def observe_kill(stage, fault):
        workload = stage.workload(...)
        with workload.running():
            leader = yield find_new_leader  # is called during the fault; the steps resume after the recovery
        return leader, workload.history
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import TypeVar, cast

from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.scenarios.experiment import Steps

T = TypeVar("T")


class FaultSharing:
    """What a lead tells its companion, in this order. This base class stands for the lack of a companion."""

    @contextlib.contextmanager
    def offer(self) -> Iterator[None]:
        """Enclose the other calls. The companion collects its messages at the end of the block, after the heal."""
        yield

    def before_fault(self, fault: Fault) -> None:
        """Let the companion start its load, if it accepts the fault."""

    def during_fault(self) -> None:
        """Let the companion observe the fault. The lead omits this if the stack has not coped with it."""


def run_alone(chaos: Chaos, steps: Steps[T], fault: Fault) -> T:
    """Run the steps around a fault of their own, and return their result."""
    with contextlib.closing(steps):
        observe_fault = next(steps)
        with chaos.inject(fault):
            observation = observe_fault()
        return resume(steps, observation)


def resume(steps: Steps[T], observation: object) -> T:
    """Run the rest of the steps, and return their result."""
    try:
        steps.send(observation)
    except StopIteration as end:
        return cast("T", end.value)
    raise TypeError("the steps of an experiment must yield exactly once")
