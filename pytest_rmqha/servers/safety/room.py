"""Decides whether the brokers have room for the run's messages. An alarm would block the publishers of every vhost."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from pytest_rmqha.model.backlog import measure_bodies, measure_room
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.queues.plan import ABSENCE
from pytest_rmqha.servers.server import Server

MEGABYTE = 1_000_000
ALARMS = {"memory_before_alarm": "memory", "disk_before_alarm": "disk"}
"""The name of each resource, by the broker's fact that says how many bytes of it are left."""


def describe_backlog(load: Load) -> str:
    bodies = _format_size(measure_bodies(_count_waiting(load), load.message_size))
    room = _format_size(measure_room(_count_waiting(load), load.message_size))
    return f"a backlog of up to {bodies} waits, for which a broker may need {room} of memory and of disk"


def list_shortages(brokers: Sequence[Server], load: Load) -> Iterator[str]:
    """Describe each alarm that the backlog could raise. A broker reports no figure for an alarm that is off."""
    needed = measure_room(_count_waiting(load), load.message_size)
    for broker in brokers:
        for fact, resource in ALARMS.items():
            left = broker.survey.broker[fact]
            if left is not None and left < needed:
                yield f"{broker} has {left // MEGABYTE:,} MB left before its {resource} alarm"


def _count_waiting(load: Load) -> int:
    """Return the load's backlog, and what its traffic adds while consumers fail over."""
    return load.backlog + round(load.rate * ABSENCE)


def _format_size(size: int) -> str:
    return f"{math.ceil(size / MEGABYTE):,} MB"
