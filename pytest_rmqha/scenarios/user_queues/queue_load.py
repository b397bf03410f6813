"""Loads the user's own queues: live traffic, unacknowledged messages and a backlog, all accounted for.

A *target* is a queue and the route to it. Each client is named after its role and a number, as in ``live.0``.

A ``Stream`` is the numbered messages of one publisher. It is unrelated to RabbitMQ's queue type "stream", which
``_omit_streams`` and ``read_back`` treat specially because consuming does not empty such a queue.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import Budget, await_match, matches_in_time, seconds
from pytest_rmqha.errors import HarnessError, NoVerdict
from pytest_rmqha.model.backlog import USER_HELD
from pytest_rmqha.model.findings.notes import NOT_TESTED, TESTED, Note
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.queues.plan import MAX_BACKLOG, MESSAGE_BYTES, REDELIVERIES, Inventory, Target, make_plan
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.scenarios.checks import makes_progress
from pytest_rmqha.scenarios.diagnosis import choose_loss_symptom
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import plan_load
from pytest_rmqha.scenarios.user_queues.queue_loss import QueueLoss
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.stack.node import count_checked_out, count_unacknowledged
from pytest_rmqha.workload.history import History, Stream
from pytest_rmqha.workload.session_wire import SessionWire
from pytest_rmqha.workload.workload import HOLDS, Counters

# The roles of publishers.
LIVE = "live"  # publishes continuously
BACKLOG = "backlog"  # publishes a fixed number of messages
END_MARKER = "end"  # publishes one last message

# The roles of consumers. A holder receives messages and never acknowledges them.
CONSUMER = "consumer"  # receives the live traffic
LIVE_HOLDER = "held"
BACKLOG_HOLDER = "stalled"
READER = "reader"  # drains a queue at the end
EARLY_READER = "early"  # drains a queue while others still keep their backlog

# Messages per second.
RATE = 60  # to a queue with a consumer
STEADY_RATE = 20  # to a queue without one
TRICKLE = 10  # to a queue that has been filled
TOTAL_RATE = 240  # to all queues together

FILLING = 1000  # the messages with which a queue is filled
LONGEST_EXPERIMENT = 600  # seconds for which messages may wait, with the slowest boots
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


def outlasts_experiments(queue: Queue, extra: float = 0.0) -> bool:
    """Return whether the queue and its messages stay for as long as an experiment can take, plus ``extra`` seconds."""
    shortest_timer = min(queue.limit("message-ttl"), queue.limit("expires")) / 1000
    return not queue.auto_delete and shortest_timer >= LONGEST_EXPERIMENT + extra


def _has_room_for_held(queue: Queue) -> bool:
    can_requeue = queue.limit("delivery-limit") >= REDELIVERIES
    return outlasts_experiments(queue) and can_requeue and queue.capacity(MESSAGE_BYTES) >= 2 * MAX_BACKLOG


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


def _list_readable(targets: Sequence[Target]) -> list[Queue]:
    """Return the queues in which the messages may end up: the targets and their dead-letter queues."""
    queues: set[Queue] = set()
    for target in targets:
        queues.add(target.queue)
        queues.update(target.dead_letter_queues)
    return sorted(queues, key=str)


def _omit_streams(targets: Sequence[Target]) -> list[Target]:
    """Omit streams, which do not redeliver what a consumer has left unacknowledged."""
    return [target for target in targets if target.queue.type != "stream"]


class QueueLoad:
    """A load on a set of queues. An experiment publishes in one of these ways:

    - ``start``, ``stop`` and then ``leave_backlog``, for traffic during a fault and a backlog after it.
    - ``fill``, for a backlog that keeps growing.
    - ``publish_steadily``, for traffic without a consumer.
    - ``overfill``, to exceed a length limit.
    - ``publish``, for anything else.

    ``collect`` then drains the queues, and accounts for every message.
    """

    def __init__(
        self, stage: Stage, targets: Sequence[Target], standard: Sequence[str] = (), *, session: str = ""
    ) -> None:
        """Prepare a workload, without starting a client.

        ``standard`` names those of the targets that get the workload's own publisher and consumer. With the name of a
        ``session``, it has a ledger of its own, and can run beside another workload.
        """
        self.stage = stage
        self.targets = targets
        self.readable = _list_readable(targets)  # the queues that collect() drains
        self.read_after = 0.0  # the seconds from now until collect() has subscribed to them
        self._began = clock.now()

        self.workload = stage.workload(*standard, holds=lambda names: bool(self._find_nonempty(names)), broker=None)
        if session:
            self.workload.wire = SessionWire(self.workload.wire, session)
            stage.clean_up.callback(self.end_session)
        self.workload.prepare()
        self.workload.check_loss = self._check_loss
        self._live: Sequence[Target] = ()
        self._targets_by_stream: dict[str, Target] = {}
        self._deleted: set[Queue] = set()
        self._read_to_end: set[Queue] = set()  # the lease asks again after it has reset the load client
        self._uses_statistics = True  # whether a queue's statistics count as evidence that it has messages

    def end_session(self) -> None:
        """Stop every client, and discard the ledger."""
        with contextlib.suppress(HarnessError):  # a client that is gone has stopped too
            self.workload.wire.ask("reset", within=30)

    def start(self, targets: Sequence[Target], victim: Node) -> None:
        """Start live traffic. A consumer on the victim holds the first messages of each queue unacknowledged.

        These are many in a queue that has room for them, and whose timers cannot run out before they are redelivered.
        """
        self._live = targets
        redelivering = _omit_streams(targets)
        roomy = [target for target in redelivering if _has_room_for_held(target.queue)]
        self._start_holders([target for target in redelivering if target not in roomy], LIVE_HOLDER, victim.address)
        share = USER_HELD // max(1, len(roomy))
        self._start_holders(roomy, LIVE_HOLDER, victim.address, count=share)
        for target in roomy:
            self.publish(target, LIVE, limit=share, window=100, timed=False)
        self.await_backlog(roomy, LIVE)

        for target in targets:
            self.publish(target, LIVE, rate=min(RATE, TOTAL_RATE // len(targets)))
        self._await_roles(redelivering, LIVE_HOLDER, state="held", what="a consumer that holds unacknowledged messages")
        self._subscribe(targets, CONSUMER)

    def is_served(self, targets: Collection[Target], within: Budget, *, deliveries: bool) -> bool:
        """Return whether the live traffic of these queues gets new confirms and, if required, ``deliveries``."""
        streams = [self.name_client(target, LIVE) for target in self._live if target in targets]
        return makes_progress(self.workload, within, deliveries=deliveries, streams=streams)

    def omit_waits(self, history: History, targets: Sequence[Target]) -> History:
        """Return the history without the stalls of these queues' live traffic."""
        clients = []
        for target in targets:
            clients += [self.name_client(target, role) for role in (LIVE, CONSUMER, LIVE_HOLDER)]
        return history.without_waits_of(*clients)

    def stop(self) -> None:
        """Stop every client. The broker must redeliver the messages that consumers were holding."""
        self._stop_clients(_omit_streams(self._live), LIVE_HOLDER)
        self.workload.stop(role="*")

    def leave_backlog(self, targets: Sequence[Target], host: str | None = None) -> None:
        """Fill the queues while a consumer acknowledges nothing, then disconnect it, as a failover would.

        The clients connect to the broker at ``host``, or else to the entry point.
        """
        redelivering = _omit_streams(targets)
        self._start_holders(redelivering, BACKLOG_HOLDER, host=host)
        for target in targets:
            self.publish(target, BACKLOG, limit=target.backlog, window=50, host=host)
        self.await_backlog(targets)
        self._stop_clients(redelivering, BACKLOG_HOLDER)

        # One failover can return a message twice. Do so on purpose, or a delivery limit of 1 would fail by chance.
        self._requeue_again([target for target in targets if target.queue.limit("delivery-limit") == 1], host)

    def resume_consumers(self, targets: Sequence[Target]) -> None:
        """Start to drain these queues ahead of ``collect``."""
        for target in _omit_streams(targets):
            self._consume(target.queue, self.name_client(target, EARLY_READER), timed=False)

    def _requeue_again(self, targets: Sequence[Target], host: str | None) -> None:
        """Take the first messages of each queue, and disconnect without acknowledging them."""
        self._start_holders(targets, BACKLOG_HOLDER, host=host)
        with contextlib.suppress(NoVerdict):  # the backlog may have expired already
            self._await_roles(targets, BACKLOG_HOLDER, state="held", what="a second delivery")
        self._stop_clients(targets, BACKLOG_HOLDER)

    def collect(self, settle: Budget = seconds(20)) -> tuple[History, tuple[Messages, ...]]:
        """Drain each queue and its dead-letter queues. Return the live traffic's history, and all messages."""
        existing = self.read_back(self.readable)
        self.read_after = clock.now() - self._began
        self.workload.collect(settle=settle)
        self.mark_unread()

        history = self.workload.history
        streams = {stream.name: stream for stream in history.streams}
        outcomes = []
        for target in self.targets:
            messages = Messages(
                target=target,
                live=streams.get(self.name_client(target, LIVE)),
                backlog=streams.get(self.name_client(target, BACKLOG)),
                was_deleted=(target.queue.vhost, target.queue.name) not in existing,
            )
            outcomes.append(messages)
        live_history = history.only(lambda name: not name.startswith((f"{BACKLOG}.", f"{END_MARKER}.")))
        return live_history, tuple(outcomes)

    def fill(self, targets: Sequence[Target], through: Sequence[Node] = ()) -> None:
        """Publish a backlog to each queue and keep adding to it slowly, also directly ``through`` these brokers."""
        for target in targets:
            self.publish(target, BACKLOG, limit=FILLING, window=100)
            self.publish(target, LIVE, rate=TRICKLE)
            for number, node in enumerate(through):
                self.publish(target, f"{LIVE}.{number}", rate=TRICKLE, host=node.address)
        self.await_backlog(targets)

    def fill_once(self, targets: Sequence[Target]) -> None:
        """Publish a backlog to each queue, and nothing more."""
        for target in targets:
            self.publish(target, BACKLOG, limit=FILLING, window=100)
        self.await_backlog(targets)

    def keep_publishing(self, targets: Sequence[Target]) -> None:
        """Publish slowly to each queue until ``stop_publishing``, and wait for the first confirms."""
        for target in targets:
            self.publish(target, LIVE, rate=TRICKLE)
        if streams := [self.name_client(target, LIVE) for target in targets]:
            self.workload.await_progress(within=READY_WITHIN, deliveries=False, streams=streams)

    def stop_publishing(self, targets: Sequence[Target]) -> None:
        for target in targets:
            self.workload.stop(stream=self.name_client(target, LIVE))

    def publish_steadily(self, limit: int) -> dict[str, Target]:
        """Publish up to ``limit`` messages to each queue, without a consumer. Return the queues by stream name."""
        for target in self.targets:
            rate = min(STEADY_RATE, TOTAL_RATE // len(self.targets))
            self.publish(target, LIVE, rate=rate, limit=limit, patience=4)
        return {self.name_client(target, LIVE): target for target in self.targets}

    def overfill(self, target: Target, role: str, count: int, size: int) -> None:
        """Publish ``count`` messages of ``size`` bytes without a consumer, as a stream named after ``role``."""
        # Statistics may show the full queue only after it is drained. Without a fault, no dead session holds messages.
        self._uses_statistics = False
        self.publish(target, role, limit=count, window=100, body=size)
        self.await_backlog([target], role)

    def is_publishing(self, within: Budget) -> bool:
        """Return whether every continuous publisher gets a new confirm, and the standard consumers a new delivery."""
        before = self.workload.progress()
        standard = [self.workload.stream_of(queue) for queue in self.workload.queues]

        def has_advanced(now: Counters) -> bool:
            for name, (confirmed, delivered) in now.items():
                if name.startswith(f"{BACKLOG}."):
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
        awaited = {queue for queue in queues if queue.name not in self.workload.unrecovered_queues}
        self._publish_end_markers(awaited - self._deleted)
        for number, queue in enumerate(queues):
            if (queue.vhost, queue.name) in existing:
                self._consume(queue, f"{READER}.{number}", timed=False)
        return existing

    def _publish_end_markers(self, queues: Collection[Queue]) -> None:
        """Publish a last message to each queue of the type "stream".

        Such a queue never becomes empty. It has been read to its end once that message has arrived.
        """
        targets = [target for target in self.targets if target.queue.type == "stream" and target.queue in queues]
        for target in targets:
            self.publish(target, END_MARKER, limit=1)
        self.await_backlog(targets, END_MARKER)

    def mark_unread(self) -> None:
        """Keep missing messages from counting as lost where their queue may still hold them."""
        incomplete = [stream.queue for stream in self.workload.history.streams if stream.lost.count()]
        self.workload.mark_unread(self._find_nonempty(incomplete))

    def list_streams(self, targets: Sequence[Target]) -> set[str]:
        """Return the stream names of the live traffic and the backlog of these queues."""
        names = set()
        for target in targets:
            names.add(self.name_client(target, LIVE))
            names.add(self.name_client(target, BACKLOG))
        return names

    def _check_loss(self, history: History) -> Verdict:
        """Check for lost messages. Unlike the default check, name the queues and the lines that define them."""
        published = [stream for stream in history.streams if stream.name in self._targets_by_stream]
        streams = [(self._targets_by_stream[stream.name], stream) for stream in published]
        loss = QueueLoss(self.stage.stack, choose_loss_symptom(self.stage))
        return loss.check(history, streams, "during the scenario", self._deleted, self.read_after)

    def await_backlog(self, targets: Sequence[Target], role: str = BACKLOG, within: Budget = seconds(60)) -> None:
        """Wait until each publisher with this role has finished. Raise NoVerdict on a timeout."""
        await_match(
            lambda: self.workload.status()["streams"],
            lambda streams: not any(streams[self.name_client(target, role)]["alive"] for target in targets),
            what="the broker to answer every message of the backlog",
            within=within,
            every=0.05,
            error=NoVerdict,
        )

    def name_client(self, target: Target, role: str) -> str:
        """Return a name such as ``live.0``. It has a number, so that message sizes do not depend on queue names."""
        return f"{role}.{self.targets.index(target)}"

    def publish(self, target: Target, role: str, **options: Any) -> None:
        """Start a publisher on the target's route, with the options of ``Workload.publish``."""
        route = target.route
        options |= {"exchange": route.exchange, "routing_key": route.key, "headers": dict(route.headers)}
        stream = self.name_client(target, role)
        self._targets_by_stream[stream] = target
        options.setdefault("body", MESSAGE_BYTES)
        self.workload.publish(target.queue.name, stream=stream, vhost=target.queue.vhost, **options)

    def _subscribe(self, targets: Sequence[Target], role: str, **options: Any) -> None:
        for target in targets:
            self._consume(target.queue, self.name_client(target, role), **options)
        self._await_roles(targets, role, state="connected", what="a consumer")

    def _start_holders(self, targets: Sequence[Target], role: str, host: str | None, count: int = HOLDS) -> None:
        """Connect a consumer to each queue that acknowledges nothing, and does not reconnect."""
        self._subscribe(targets, role, hold=True, prefetch=count, reconnect=False, host=host)

    def _stop_clients(self, targets: Sequence[Target], role: str) -> None:
        for target in targets:
            self.workload.stop(role=self.name_client(target, role))

    def _consume(self, queue: Queue, role: str, **options: Any) -> None:
        if queue.type == "stream":
            options["resume"] = True
        self.workload.consume(queue.name, role=role, vhost=queue.vhost, follow=True, **options)

    def _await_roles(self, targets: Sequence[Target], role: str, state: str, what: str) -> None:
        """Wait until each queue's client with this role reports ``state``. Raise NoVerdict on a timeout."""

        def describe_pending() -> str:
            roles = self.workload.status()["roles"]
            return ", ".join(
                str(target.queue) for target in targets if not roles[self.name_client(target, role)][state]
            )

        what = f"{what} on each queue"
        await_match(
            describe_pending, lambda names: not names, what=what, within=READY_WITHIN, every=0.05, error=NoVerdict
        )

    def _find_nonempty(self, names: Collection[str]) -> set[str]:
        """Return those of the named queues whose messages may still be with the broker."""
        not_empty = set()
        for target in self.targets:
            queues = (target.queue, *target.dead_letter_queues)
            if target.queue.name in names and any(self._may_hold(queue) for queue in queues):
                not_empty.add(target.queue.name)
        return not_empty

    def _may_hold(self, queue: Queue) -> bool:
        """Return whether the queue may have unread messages. That is assumed if the broker does not answer."""
        if queue.type == "stream":
            return queue not in self._deleted and not self._is_read_to_end(queue)
        try:
            return self._reports_messages(queue)
        except KeyError:  # the queue has been deleted
            return False
        except HarnessError as error:
            # A count of 0 is confirmed with basic.get, which a quorum queue with a single active consumer refuses.
            return "RESOURCE_LOCKED" not in str(error)

    def _is_read_to_end(self, queue: Queue) -> bool:
        """Return whether the last message that ``read_back`` published to a stream has arrived."""
        for target in self.targets:
            if target.queue == queue:
                _, delivered = self.workload.progress().get(self.name_client(target, END_MARKER), (0, 0))
                if delivered:
                    self._read_to_end.add(queue)
        return queue in self._read_to_end

    def _reports_messages(self, queue: Queue) -> bool:
        """Return whether the broker has messages of the queue, ready or not.

        The queue and the channels are asked too: after a partition, a queue's statistics can stay stale.
        """
        api = self.stage.cluster.any_answering().api
        statistics = api.queue(queue.vhost, queue.name)
        not_ready = (statistics.get("messages") or 0) - (statistics.get("messages_ready") or 0)
        unacknowledged = statistics.get("messages_unacknowledged") or 0
        if unacknowledged and not self._has_unacknowledged(queue):
            not_ready -= unacknowledged  # the statistics are stale
        if not_ready and self._uses_statistics:
            return True
        ready = api.counts(queue.vhost, queue.name)[0]
        return bool(ready)

    def _has_unacknowledged(self, queue: Queue) -> bool:
        evaluate = self.stage.cluster.any_answering().evaluate
        return bool(count_unacknowledged(evaluate, queue.vhost) or count_checked_out(evaluate, queue.vhost, queue.name))
