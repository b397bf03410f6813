"""Loads the user's own queues: live traffic, unacknowledged messages and a backlog, all accounted for.

A *target* is a queue and the route to it. Each client is named after its role and a number, as in ``live.0``:

- ``live`` publishes continuously, ``backlog`` a fixed number of messages, and ``end`` one last message.
- ``consumer`` receives the live traffic, and ``reader`` drains a queue at the end.
- ``held`` and ``stalled`` receive messages without acknowledging them, from the live traffic and from the backlog.

A ``Stream`` is the numbered messages of one publisher. It is unrelated to RabbitMQ's queue type "stream", which
``_omit_streams`` and ``read_back`` treat specially because consuming does not empty such a queue.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from experiments.waits import makes_progress
from experiments.workloads.queue_loss import QueueLoss
from experiments.workloads.user_queues import plan_load
from pytest_rmqha.node import count_unacknowledged
from pytest_rmqha.queues.plan import MESSAGE_BYTES, Inventory, Target, make_plan
from pytest_rmqha.queues.queue import Queue
from pytest_rmqha.testing import (
    NOT_TESTED,
    TESTED,
    Budget,
    HarnessError,
    History,
    Node,
    Note,
    NoVerdict,
    Stage,
    Stream,
    Verdict,
    await_match,
    matches_in_time,
    seconds,
)
from pytest_rmqha.workload.workload import HOLDS, Counters

# Messages per second.
RATE = 60  # to a queue with a consumer
STEADY_RATE = 20  # to a queue without one
TRICKLE = 10  # to a queue that has been filled
TOTAL_RATE = 240  # to all queues together

FILLING = 1000  # the messages with which a queue is filled
MAX_FILLED = 10  # the most queues that are filled
READY_WITHIN = seconds(20)
LIMITS = ("message-ttl", "expires", "max-length", "max-length-bytes")


@dataclass(frozen=True)
class Messages:
    """The outcome for the messages of one queue. A stream is None if the queue did not get that part of the load."""

    target: Target
    live: Stream | None = None
    backlog: Stream | None = None
    was_deleted: bool = False


def choose_lasting(stage: Stage, queues: Sequence[Queue]) -> list[Target]:
    """Return one of each kind of the user's replicated queues that keep a backlog indefinitely."""
    lasting = []
    for kind in plan_load(stage, queues).kinds:
        target = kind[0]
        if len(target.queue.replicas.members) > 1 and keeps_all(target.queue):
            lasting.append(target)
    return lasting[:MAX_FILLED]


def keeps_all(queue: Queue) -> bool:
    """Return whether the queue keeps every message until it is consumed."""
    if queue.type == "stream" or queue.auto_delete:
        return False
    return all(queue.limit(key) == float("inf") for key in LIMITS)


def to_target(entry: Mapping[str, Any]) -> Target:
    """Return the target for a test queue, given its entry in the management API."""
    inventory = Inventory([Queue.from_api(entry)])
    return make_plan(inventory).targets[0]


def list_coverage(queues: Sequence[Queue], targets: Sequence[Target], during: str) -> list[Note]:
    """Return notes on which of the queues were among the filled ``targets``, and which were not."""
    filled = [target.queue for target in targets]
    tested = tuple(str(queue) for queue in queues if queue in filled)
    untested = tuple(str(queue) for queue in queues if queue not in filled)
    notes = (
        Note(TESTED, f"held a backlog during {during}", tested),
        Note(NOT_TESTED, f"held no messages during {during}", untested),
    )
    return [note for note in notes if note.names]


def _omit_streams(targets: Sequence[Target]) -> list[Target]:
    """Omit streams, which do not redeliver what a consumer has left unacknowledged."""
    return [target for target in targets if target.queue.type != "stream"]


class QueueLoad:
    """A load on a set of queues. Clients are numbered, so that message sizes do not depend on queue names."""

    def __init__(self, stage: Stage, targets: Sequence[Target], standard: Sequence[str] = ()) -> None:
        """``standard`` names the test queues among the targets that ``workload.running`` loads."""
        self.stage = stage
        self.targets = targets
        readable: set[Queue] = set()
        for target in targets:
            readable.add(target.queue)
            readable.update(target.dead_letter_queues)
        self.readable = sorted(readable, key=str)  # the queues that collect() drains

        self.workload = stage.workload(*standard, holds=lambda names: bool(self._not_empty(names)), broker=None)
        self.workload.prepare()
        self.workload.check_loss = self._check_loss
        self._live: Sequence[Target] = ()
        self._published: dict[str, Target] = {}  # by the name of the stream of messages
        self._deleted: set[Queue] = set()
        self._uses_statistics = True

    def start(self, targets: Sequence[Target], victim: Node) -> None:
        """Start live traffic. A consumer on the victim holds the first messages of each queue unacknowledged."""
        self._live = targets
        self._subscribe(_omit_streams(targets), "held", hold=True, prefetch=HOLDS, reconnect=False, host=victim.address)
        for target in targets:
            self._publish(target, "live", rate=min(RATE, TOTAL_RATE // len(targets)))
        self._await_roles(
            _omit_streams(targets), role="held", state="held", what="a consumer that holds unacknowledged messages"
        )
        self._subscribe(targets, "consumer")

    def is_served(self, targets: Collection[Target], within: Budget, *, deliveries: bool) -> bool:
        """Return whether the live traffic of these queues gets new confirms and, if required, ``deliveries``."""
        streams = [self._name(target, "live") for target in self._live if target in targets]
        return makes_progress(self.workload, within, deliveries=deliveries, streams=streams)

    def stop(self) -> None:
        """Stop every client. The broker must redeliver the messages that consumers were holding."""
        for target in _omit_streams(self._live):
            self.workload.stop(role=self._name(target, "held"))
        self.workload.stop(role="*")

    def leave_backlog(self, targets: Sequence[Target]) -> None:
        """Fill the queues while a consumer acknowledges nothing, then disconnect it, as a failover would."""
        self._subscribe(_omit_streams(targets), "stalled", hold=True, prefetch=HOLDS, reconnect=False)
        for target in targets:
            self._publish(target, "backlog", limit=target.backlog, window=50)
        self._await_backlog(targets)
        for target in _omit_streams(targets):
            self.workload.stop(role=self._name(target, "stalled"))
        # One failover can return a message twice. Do so on purpose, or a delivery limit of 1 would fail by chance.
        twice = [target for target in targets if target.queue.limit("delivery-limit") == 1]
        self._subscribe(twice, "stalled", hold=True, prefetch=HOLDS, reconnect=False)
        with contextlib.suppress(NoVerdict):  # the backlog may have expired already
            self._await_roles(twice, role="stalled", state="held", what="a second delivery")
        for target in twice:
            self.workload.stop(role=self._name(target, "stalled"))

    def collect(self) -> tuple[History, tuple[Messages, ...]]:
        """Drain each queue and its dead-letter queues. Return the live traffic's history, and all messages."""
        existing = self.read_back(self.readable)
        self.workload.collect()
        self.mark_unread()

        history = self.workload.history
        streams = {stream.name: stream for stream in history.streams}
        outcomes = []
        for target in self.targets:
            messages = Messages(
                target=target,
                live=streams.get(self._name(target, "live")),
                backlog=streams.get(self._name(target, "backlog")),
                was_deleted=(target.queue.vhost, target.queue.name) not in existing,
            )
            outcomes.append(messages)
        live_history = history.only(lambda name: not name.startswith(("backlog.", "end.")))
        return live_history, tuple(outcomes)

    def fill(self, targets: Sequence[Target], through: Sequence[Node] = ()) -> None:
        """Publish a backlog to each queue and keep adding to it slowly, also directly ``through`` these brokers."""
        for target in targets:
            self._publish(target, "backlog", limit=FILLING, window=100)
            self._publish(target, "live", rate=TRICKLE)
            for number, node in enumerate(through):
                self._publish(target, f"live.{number}", rate=TRICKLE, host=node.address)
        self._await_backlog(targets)

    def publish_steadily(self, limit: int) -> dict[str, Target]:
        """Publish up to ``limit`` messages to each queue, without a consumer. Return the queues by stream name."""
        for target in self.targets:
            rate = min(STEADY_RATE, TOTAL_RATE // len(self.targets))
            self._publish(target, "live", rate=rate, limit=limit, patience=4)
        return {self._name(target, "live"): target for target in self.targets}

    def overfill(self, target: Target, role: str, count: int, size: int) -> None:
        """Publish ``count`` messages of ``size`` bytes without a consumer, as a stream named after ``role``."""
        # Statistics may show the full queue only after it is drained. Without a fault, no dead session holds messages.
        self._uses_statistics = False
        self._publish(target, role, limit=count, window=100, body=size)
        self._await_backlog([target], role)

    def is_publishing(self, within: Budget) -> bool:
        """Return whether every continuous publisher gets a new confirm, and the standard consumers a new delivery."""
        before = self.workload.progress()
        standard = [self.workload.stream_of(queue) for queue in self.workload.queues]

        def has_advanced(now: Counters) -> bool:
            for name, (confirmed, delivered) in now.items():
                if name.startswith("backlog."):
                    continue
                confirmed_before, delivered_before = before[name]
                if confirmed <= confirmed_before:
                    return False
                if name in standard and delivered <= delivered_before:
                    return False
            return True

        return matches_in_time(self.workload.progress, has_advanced, what="every publisher to be served", within=within)

    def read_back(self, queues: Sequence[Queue]) -> set[tuple[str, str]]:
        """Start a reader on each of the queues that still exists. Return the vhost and name of all that exist."""
        existing = {(entry["vhost"], entry["name"]) for entry in self.stage.cluster.any_answering().api.queues()}
        self._deleted |= {queue for queue in queues if (queue.vhost, queue.name) not in existing}
        remaining = set(queues) - self._deleted

        # A stream never becomes empty. It has been read to its end once a last message has arrived.
        streams = [target for target in self.targets if target.queue.type == "stream" and target.queue in remaining]
        for target in streams:
            self._publish(target, "end", limit=1)
        self._await_backlog(streams, "end")
        for number, queue in enumerate(queues):
            if (queue.vhost, queue.name) in existing:
                self._consume(queue, f"reader.{number}", timed=False)
        return existing

    def mark_unread(self) -> None:
        """Keep missing messages from counting as lost where their queue may still hold them."""
        incomplete = [stream.queue for stream in self.workload.history.streams if stream.lost.count()]
        self.workload.mark_unread(self._not_empty(incomplete))

    def list_streams(self, targets: Sequence[Target]) -> set[str]:
        """Return the stream names of the live traffic and the backlog of these queues."""
        names = set()
        for target in targets:
            names.add(self._name(target, "live"))
            names.add(self._name(target, "backlog"))
        return names

    def _check_loss(self, history: History) -> Verdict:
        """Make the lease's check for loss, so that its failure names the queues and their lines."""
        published = [stream for stream in history.streams if stream.name in self._published]
        streams = [(self._published[stream.name], stream) for stream in published]
        return QueueLoss(self.stage.stack).check(history, streams, "during the experiment", self._deleted)

    def _await_backlog(self, targets: Sequence[Target], role: str = "backlog") -> None:
        await_match(
            lambda: self.workload.status()["streams"],
            lambda streams: not any(streams[self._name(target, role)]["alive"] for target in targets),
            what="the broker to answer every message of the backlog",
            within=seconds(60),
            every=0.05,
            error=NoVerdict,
        )

    def _name(self, target: Target, role: str) -> str:
        return f"{role}.{self.targets.index(target)}"

    def _publish(self, target: Target, role: str, **options: Any) -> None:
        route = target.route
        options |= {"exchange": route.exchange, "routing_key": route.key, "headers": dict(route.headers)}
        stream = self._name(target, role)
        self._published[stream] = target
        options.setdefault("body", MESSAGE_BYTES)
        self.workload.publish(target.queue.name, stream=stream, vhost=target.queue.vhost, **options)

    def _subscribe(self, targets: Sequence[Target], role: str, **options: Any) -> None:
        for target in targets:
            self._consume(target.queue, self._name(target, role), **options)
        self._await_roles(targets, role, state="connected", what="a consumer")

    def _consume(self, queue: Queue, role: str, **options: Any) -> None:
        if queue.type == "stream":
            options["resume"] = True
        self.workload.consume(queue.name, role=role, vhost=queue.vhost, follow=True, **options)

    def _await_roles(self, targets: Sequence[Target], role: str, state: str, what: str) -> None:
        """Wait until each queue's client with this role reports ``state``. Raise NoVerdict on a timeout."""

        def lacking() -> str:
            roles = self.workload.status()["roles"]
            return ", ".join(str(target.queue) for target in targets if not roles[self._name(target, role)][state])

        what = f"{what} on each queue"
        await_match(lacking, lambda names: not names, what=what, within=READY_WITHIN, every=0.05, error=NoVerdict)

    def _not_empty(self, names: Collection[str]) -> set[str]:
        """Return those of the named queues whose messages may still be with the broker."""
        not_empty = set()
        for target in self.targets:
            queues = (target.queue, *target.dead_letter_queues)
            if target.queue.name in names and any(self._may_hold(queue) for queue in queues):
                not_empty.add(target.queue.name)
        return not_empty

    def _may_hold(self, queue: Queue) -> bool:
        if queue.type == "stream":
            return queue not in self._deleted and not self._is_read_to_end(queue)
        try:
            return self._reports_messages(queue)
        except KeyError:
            return False
        except HarnessError as error:
            # A count of 0 is confirmed with basic.get, which a quorum queue with a single active consumer refuses.
            return "RESOURCE_LOCKED" not in str(error)

    def _is_read_to_end(self, queue: Queue) -> bool:
        """Return whether the last message that ``read_back`` published to a stream has arrived."""
        for target in self.targets:
            if target.queue == queue:
                _, delivered = self.workload.progress().get(self._name(target, "end"), (0, 0))
                if delivered:
                    return True
        return False

    def _reports_messages(self, queue: Queue) -> bool:
        """Return whether the broker has messages of the queue, ready or not.

        The queue and the channels are asked too: after a partition, a queue's statistics can stay stale.
        """
        api = self.stage.cluster.any_answering().api
        statistics = api.queue(queue.vhost, queue.name)
        not_ready = (statistics.get("messages") or 0) - (statistics.get("messages_ready") or 0)
        unacknowledged = statistics.get("messages_unacknowledged")
        if unacknowledged and not count_unacknowledged(self.stage.cluster.any_answering().evaluate, queue.vhost):
            not_ready -= unacknowledged
        if not_ready and self._uses_statistics:
            return True
        ready = api.counts(queue.vhost, queue.name)[0]
        return bool(ready)
