"""What became of the load that an agreement states, in one experiment."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.model.load import Load
from pytest_rmqha.workload.history import History

PREFIX = "rmqha-stated"
"""Part of the name of each of the load's queues and clients."""


@dataclass
class LoadRun:
    """The outcome of the load in one experiment.

    ``achieved`` was measured before the experiment began. ``history`` is None unless the load ended in order.
    ``problem`` says why the experiment cannot count as having run under the load.
    """

    achieved: Load | None = None
    problem: str = ""
    history: History | None = None
