"""Gives a fault something to destroy in the test's own queues.

Each queue gets a backlog that no consumer drains. On the broker that will fail, and on one that will not, a publisher
keeps adding to it, and a consumer holds deliveries without acknowledging them. These clients connect directly, so their
waits are no outage of the service.

The backlog has 2,000 messages in each queue, and each consumer holds 100 deliveries.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.base.waiting import Budget, await_match, matches_in_time, seconds
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.backlog import MOST_PER_PUBLISHER, TEST_BACKLOG
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.workload.workload import Workload

RATE = 25  # messages per second from each publisher
WINDOW = 200  # the most unconfirmed messages of each
HELD = 100  # the unacknowledged deliveries of each consumer
READY_WITHIN = seconds(20)


@dataclass
class LeaderBacklog:
    """The messages at risk in ``queues``, which the ``victim`` leads. The ``keeper`` is a broker that outlasts it."""

    workload: Workload
    queues: Sequence[str]
    victim: Node
    keeper: Node

    @contextlib.contextmanager
    def at_risk(self) -> Iterator[None]:
        """Hold the backlog during a block that injects and heals a fault. The workload must be running.

        Afterwards the queues get consumers, so that the workload accounts for every message.
        """
        self.workload.require_messages_at_risk()
        try:
            self._fill()
            self._start_clients()
            yield
            self._stop_clients()
        except Exception:  # any error is raised again, once the queues have consumers
            with contextlib.suppress(Exception):  # what is missing can then still be told from what is queued
                self._start_readers()
            raise
        self._start_readers()

    def await_further_messages(self, count: int, within: Budget) -> bool:
        """Return whether each queue confirms this many messages that the keeper's publisher has yet to send."""
        streams = [_name_publisher(queue, "keeper") for queue in self.queues]
        return await_further_confirms(self.workload, streams, count, within)

    @property
    def _sides(self) -> Mapping[str, Node]:
        return {"victim": self.victim, "keeper": self.keeper}

    def _fill(self) -> None:
        for queue in self.queues:
            self.workload.publish_some(queue, TEST_BACKLOG, stream=f"backlog.{queue}", timed=False)

    def _start_clients(self) -> None:
        for queue in self.queues:
            for side, node in self._sides.items():
                self.workload.consume(
                    queue,
                    role=_name_holder(queue, side),
                    host=node.address,
                    hold=True,
                    prefetch=HELD,
                    reconnect=False,
                    timed=False,
                )
                self.workload.publish(
                    queue,
                    stream=_name_publisher(queue, side),
                    host=node.address,
                    rate=RATE,
                    window=WINDOW,
                    limit=MOST_PER_PUBLISHER,
                    reconnect=node == self.keeper,  # a new channel on an isolated leader can lose mirrored messages
                    timed=False,
                )
        await_match(
            self._list_unready,
            lambda clients: not clients,
            what="confirms and unacknowledged deliveries on both sides of the fault",
            within=READY_WITHIN,
            every=0.05,
            error=NoVerdict,
        )

    def _list_unready(self) -> list[str]:
        status = self.workload.status()
        unready = []
        for queue in self.queues:
            for side in self._sides:
                publisher = _name_publisher(queue, side)
                if not status["streams"][publisher]["confirmed"]:
                    unready.append(publisher)
                holder = _name_holder(queue, side)
                if status["roles"][holder]["held"] < HELD:
                    unready.append(holder)
        return unready

    def _stop_clients(self) -> None:
        """Stop them all. The consumers acknowledge nothing, so the broker must deliver their messages again."""
        for queue in self.queues:
            for side in self._sides:
                self.workload.stop(stream=_name_publisher(queue, side), within=1)
                self.workload.stop(role=_name_holder(queue, side))

    def _start_readers(self) -> None:
        for queue in self.queues:
            self.workload.consume(queue, role=f"reader.{queue}", timed=False)


def await_further_confirms(workload: Workload, streams: Sequence[str], count: int, within: Budget) -> bool:
    """Return whether each stream gets confirms for ``count`` messages that it has not sent yet."""
    before = workload.status()["streams"]
    wanted = {name: before[name]["confirmed"] + before[name]["waiting"] + count for name in streams}

    def has_enough() -> bool:
        current = workload.status()["streams"]
        return all(current[name]["confirmed"] >= least for name, least in wanted.items())

    return matches_in_time(has_enough, bool, what=f"{count} further confirms of each queue", within=within, every=0.05)


def _name_publisher(queue: str, side: str) -> str:
    return f"{side}.{queue}"


def _name_holder(queue: str, side: str) -> str:
    return f"held.{side}.{queue}"
