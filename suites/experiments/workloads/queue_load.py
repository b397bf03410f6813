"""A load on the user's own queues: live traffic, unacknowledged messages and a backlog, all accounted for."""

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

RATE, STEADY_RATE, TOTAL_RATE = 60, 20, 240
FILLING, TRICKLE = 1000, 10
READY_WITHIN = seconds(20)
MAX_FILLED = 10
LIMITS = ("message-ttl", "expires", "max-length", "max-length-bytes")


@dataclass(frozen=True)
class Messages:
    """The outcome for the messages of one queue. A stream is None if the queue did not get that part of the load."""

    target: Target
    live: Stream | None
    backlog: Stream | None
    was_deleted: bool


def choose_lasting(stage: Stage, queues: Sequence[Queue]) -> list[Target]:
    """Return one of each kind of the user's replicated queues that keep a backlog indefinitely."""
    firsts = (kind[0] for kind in plan_load(stage, queues).kinds)
    return [one for one in firsts if len(one.queue.replicas.members) > 1 and keeps_all(one.queue)][:MAX_FILLED]


def keeps_all(queue: Queue) -> bool:
    return queue.type != "stream" and not queue.auto_delete and all(queue.limit(key) == float("inf") for key in LIMITS)


def to_target(entry: Mapping[str, Any]) -> Target:
    return make_plan(Inventory([Queue.from_api(entry)])).targets[0]


def list_coverage(queues: Sequence[Queue], targets: Sequence[Target], during: str) -> list[Note]:
    filled = [target.queue for target in targets]
    names = {held: tuple(str(queue) for queue in queues if (queue in filled) == held) for held in (True, False)}
    notes = (
        Note(TESTED, f"held a backlog during {during}", names[True]),
        Note(NOT_TESTED, f"held no messages during {during}", names[False]),
    )
    return [note for note in notes if note.names]


def _requeuing(targets: Sequence[Target]) -> list[Target]:
    """Omit streams, which do not redeliver what a consumer has left unacknowledged."""
    return [target for target in targets if target.queue.type != "stream"]


class QueueLoad:
    """A load on a set of queues. Clients are numbered, so that message sizes do not depend on queue names."""

    def __init__(self, stage: Stage, targets: Sequence[Target], standard: Sequence[str] = ()) -> None:
        """``standard`` names the test queues among the targets that ``workload.running`` loads."""
        self.stage, self.targets = stage, targets
        self.readable = sorted({q for target in targets for q in (target.queue, *target.dead_letter_queues)}, key=str)
        self.workload = stage.workload(*standard, holds=lambda names: bool(self._not_empty(names)), broker=None)
        self.workload.prepare()
        self.workload.check_loss = self._check_loss
        self._live: Sequence[Target] = ()
        self._published: dict[str, Target] = {}
        self._deleted: set[Queue] = set()
        self._uses_statistics = True

    def start(self, targets: Sequence[Target], victim: Node) -> None:
        """Start live traffic. A consumer on the victim holds the first messages of each queue unacknowledged."""
        self._live = targets
        self._subscribe(_requeuing(targets), "held", hold=True, prefetch=HOLDS, reconnect=False, host=victim.address)
        for target in targets:
            self._publish(target, "live", rate=min(RATE, TOTAL_RATE // len(targets)))
        self._await_roles(_requeuing(targets), "held", "held", "a consumer that holds unacknowledged messages")
        self._subscribe(targets, "consumer")

    def is_served(self, targets: Collection[Target], within: Budget, *, deliveries: bool) -> bool:
        streams = [self._name(target, "live") for target in self._live if target in targets]
        return makes_progress(self.workload, within, deliveries=deliveries, streams=streams)

    def stop(self) -> None:
        """Stop every client. The broker must redeliver the messages that consumers were holding."""
        for target in _requeuing(self._live):
            self.workload.stop(role=self._name(target, "held"))
        self.workload.stop(role="*")

    def leave_backlog(self, targets: Sequence[Target]) -> None:
        """Fill the queues while a consumer acknowledges nothing, then disconnect it, as a failover would."""
        self._subscribe(_requeuing(targets), "stalled", hold=True, prefetch=HOLDS, reconnect=False)
        for target in targets:
            self._publish(target, "backlog", limit=target.backlog, window=50)
        self._await_backlog(targets)
        for target in _requeuing(targets):
            self.workload.stop(role=self._name(target, "stalled"))
        # One failover can return a message twice. Do so on purpose, or a delivery limit of 1 would fail by chance.
        twice = [target for target in targets if target.queue.limit("delivery-limit") == 1]
        self._subscribe(twice, "stalled", hold=True, prefetch=HOLDS, reconnect=False)
        with contextlib.suppress(NoVerdict):  # the backlog may have expired already
            self._await_roles(twice, "stalled", "held", "a second delivery")
        for target in twice:
            self.workload.stop(role=self._name(target, "stalled"))

    def collect(self) -> tuple[History, tuple[Messages, ...]]:
        """Drain each queue and its dead-letter queues. Return the live traffic's history, and all messages."""
        existing = self.read_back(self.readable)
        self.workload.collect()
        self.mark_unread()
        streams = {stream.name: stream for stream in self.workload.history.streams}
        return self.workload.history.only(lambda name: not name.startswith(("backlog.", "end."))), tuple(
            Messages(
                target,
                streams.get(self._name(target, "live")),
                streams.get(self._name(target, "backlog")),
                (target.queue.vhost, target.queue.name) not in existing,
            )
            for target in self.targets
        )

    def fill(self, targets: Sequence[Target], through: Sequence[Node] = ()) -> None:
        """Publish a backlog to each queue and keep adding to it slowly, also directly ``through`` these brokers."""
        for target in targets:
            self._publish(target, "backlog", limit=FILLING, window=100)
            self._publish(target, "live", rate=TRICKLE)
            for number, node in enumerate(through):
                self._publish(target, f"live.{number}", rate=TRICKLE, host=node.address)
        self._await_backlog(targets)

    def publish_steadily(self, limit: int) -> dict[str, Target]:
        """Publish up to ``limit`` messages to each queue, without a consumer. Return the queues by the name of the stream."""
        for target in self.targets:
            self._publish(
                target, "live", rate=min(STEADY_RATE, TOTAL_RATE // len(self.targets)), limit=limit, patience=4
            )
        return {self._name(target, "live"): target for target in self.targets}

    def overfill(self, target: Target, role: str, count: int, size: int) -> None:
        """Publish ``count`` messages of ``size`` bytes to a queue without consumers. ``role`` begins the stream's name."""
        # Statistics may show the full queue only after it is drained. Without a fault, no dead session holds messages.
        self._uses_statistics = False
        self._publish(target, role, limit=count, window=100, body=size)
        self._await_backlog([target], role)

    def is_publishing(self, within: Budget) -> bool:
        """Return whether every continuous publisher gets a new confirm, and the standard consumers a new delivery."""
        before = self.workload.progress()
        standard = [self.workload.stream_of(queue) for queue in self.workload.queues]

        def has_advanced(now: Counters) -> bool:
            confirms = (now[name][0] > before[name][0] for name in now if not name.startswith("backlog."))
            return all(confirms) and all(now[name][1] > before[name][1] for name in standard)

        return matches_in_time(self.workload.progress, has_advanced, what="every publisher to be served", within=within)

    def read_back(self, queues: Sequence[Queue]) -> set[tuple[str, str]]:
        """Start a reader on each of the queues that still exists. Return the vhosts and names of all existing queues."""
        existing = {(one["vhost"], one["name"]) for one in self.stage.cluster.any_answering().api.queues()}
        self._deleted |= {queue for queue in queues if (queue.vhost, queue.name) not in existing}
        # A stream never becomes empty. It has been read to its end once a last message has arrived.
        streams = [one for one in self.targets if one.queue.type == "stream" and one.queue in {*queues} - self._deleted]
        for target in streams:
            self._publish(target, "end", limit=1)
        self._await_backlog(streams, "end")
        for number, queue in enumerate(queues):
            if (queue.vhost, queue.name) in existing:
                self._consume(queue, f"reader.{number}", timed=False)
        return existing

    def mark_unread(self) -> None:
        streams = self.workload.history.streams
        self.workload.mark_unread(self._not_empty([stream.queue for stream in streams if stream.lost.count()]))

    def list_streams(self, targets: Sequence[Target]) -> set[str]:
        return {self._name(target, role) for target in targets for role in ("live", "backlog")}

    def _check_loss(self, history: History) -> Verdict:
        """Make the lease's check for loss, so that its failure names the queues and their lines."""
        streams = [(self._published[one.name], one) for one in history.streams if one.name in self._published]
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
        self._await_roles(targets, role, "connected", "a consumer")

    def _consume(self, queue: Queue, role: str, **options: Any) -> None:
        options |= {"resume": True} if queue.type == "stream" else {}
        self.workload.consume(queue.name, role=role, vhost=queue.vhost, follow=True, **options)

    def _await_roles(self, targets: Sequence[Target], role: str, state: str, what: str) -> None:
        def lacking() -> str:
            roles = self.workload.status()["roles"]
            return ", ".join(str(target.queue) for target in targets if not roles[self._name(target, role)][state])

        what = f"{what} on each queue"
        await_match(lacking, lambda names: not names, what=what, within=READY_WITHIN, every=0.05, error=NoVerdict)

    def _not_empty(self, names: Collection[str]) -> set[str]:
        """Return those of the named queues whose messages may still be with the broker."""
        return {
            target.queue.name
            for target in self.targets
            if target.queue.name in names and any(map(self._may_hold, (target.queue, *target.dead_letter_queues)))
        }

    def _may_hold(self, queue: Queue) -> bool:
        if queue.type == "stream":
            ends = (self._name(target, "end") for target in self.targets if target.queue == queue)
            return queue not in self._deleted and not any(self.workload.progress().get(end, (0, 0))[1] for end in ends)
        try:
            api = self.stage.cluster.any_answering().api
            # The queue and the channels are asked too: after a partition, a queue's statistics can stay stale.
            statistics = api.queue(queue.vhost, queue.name)
            reported = (statistics.get("messages") or 0) - (statistics.get("messages_ready") or 0)
            unacknowledged = statistics.get("messages_unacknowledged")
            if unacknowledged and not count_unacknowledged(self.stage.cluster.any_answering().evaluate, queue.vhost):
                reported -= unacknowledged
            return bool((reported and self._uses_statistics) or api.counts(queue.vhost, queue.name)[0])
        except KeyError:
            return False
        except HarnessError as error:
            # A count of 0 is confirmed with basic.get, which a quorum queue with a single active consumer refuses.
            return "RESOURCE_LOCKED" not in str(error)
