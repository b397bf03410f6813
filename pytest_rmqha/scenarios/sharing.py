"""Lets two experiments observe one fault, which saves a boot of the brokers.

The *lead* injects the fault, and its *companion* observes it too. Each has its own lease, queues, clients and result.
A companion that cannot take part runs alone later, with a fault of its own.

The companion is written as ``Steps``, so that the same code serves in both cases.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from pytest_rmqha.faults.fault import Fault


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
