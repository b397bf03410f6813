"""The load that an agreement states, and what became of it in one experiment."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.workload.history import History

PREFIX = "rmqha-stated"
"""Part of the name of each of the load's queues and clients."""


@dataclass(frozen=True)
class Load:
    """A level of load: messages per second, bytes per message, messages that wait in queues, and idle connections."""

    rate: int = 150
    message_size: int = 64
    backlog: int = 0
    connections: int = 0


@dataclass
class LoadRun:
    """The outcome of the load in one experiment.

    ``achieved`` was measured before the experiment began. ``history`` is None unless the load ended in order.
    ``problem`` says why the experiment cannot count as having run under the load.
    """

    achieved: Load | None = None
    problem: str = ""
    history: History | None = None
