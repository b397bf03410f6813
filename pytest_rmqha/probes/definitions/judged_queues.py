"""Reads the replicas of those of the user's queues to which the promises apply."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.queues.plan import note_unjudged
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import is_judged, user_queues


@dataclass(frozen=True, kw_only=True)
class JudgedQueues:
    """The queues, as the brokers report them."""

    read: tuple[Queue, ...]
    unread: tuple[Queue, ...]  # the statistics do not show their replicas
    unjudged: tuple[Note, ...]  # on the queues whose policies the copy may lack
    notes: tuple[Note, ...]


def read_judged_queues(stage: Stage) -> JudgedQueues:
    """Ask the brokers for the queues, without putting a load on them."""
    with user_queues(stage, only_to_read=True) as reported:
        judged = [queue for queue in reported.queues if is_judged(stage, queue)]
    return JudgedQueues(
        read=tuple(queue for queue in judged if str(queue) not in reported.unread),
        unread=tuple(queue for queue in judged if str(queue) in reported.unread),
        unjudged=note_unjudged(reported.queues, stage.lossy_queues),
        notes=reported.notes,
    )
