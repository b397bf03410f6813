"""Fits the load before a power cut to the recovery points that the user's ``--rmq-agreement`` file accepts."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.base.waiting import watch_for
from pytest_rmqha.model.queues.plan import Target
from pytest_rmqha.model.queues.queue import RecoveryPoint, find_recovery_point
from pytest_rmqha.model.queues.write_back import WRITEBACK
from pytest_rmqha.scenarios.stage import Stage

MIN_LOAD_TIME = 2.0
"""Seconds for which the load runs before the cut, at least."""


def find_agreed_point(stage: Stage, target: Target) -> RecoveryPoint | None:
    return find_recovery_point(stage.recovery_points, target.queue.vhost, target.queue.name)


def split_by_recovery_point(stage: Stage, kind: Sequence[Target]) -> list[list[Target]]:
    """Group similar queues by their agreed recovery point, so that each group is tested by one of its own."""
    parts: dict[float | None, list[Target]] = {}
    for target in kind:
        point = find_agreed_point(stage, target)
        parts.setdefault(point.seconds if point else None, []).append(target)
    return list(parts.values())


def await_exposure(stage: Stage, targets: Sequence[Target]) -> None:
    """Let the load run for longer than an agreed recovery point, or a loss could never exceed it.

    The Docker host may cache data for minutes, whereas a server writes it within ``WRITEBACK`` seconds. If the
    agreed recovery point is at least that long, the disks are therefore synced that many seconds before the cut.
    """
    points = [find_agreed_point(stage, target) for target in targets]
    longest_agreed = max((point.seconds for point in points if point), default=0)
    _let_load_run(stage, MIN_LOAD_TIME, "the load before the power cut")
    if longest_agreed >= WRITEBACK:
        stage.cluster.nodes[0].get_disks().sync()
    if longest_agreed:
        _let_load_run(stage, min(longest_agreed, WRITEBACK), "the load within the agreed recovery point")


def _let_load_run(stage: Stage, duration: float, what: str) -> None:
    with stage.timeline.waiting(what):
        watch_for(duration, what)
