"""The standard workload of a scenario: publishers, consumers and three background clients, connected through the VIP.

Each background client detects different faults: one is idle, one consumes without acknowledging, and a prober opens a
new connection twice a second.
"""

from __future__ import annotations

import contextlib
import dataclasses
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, cast

from pytest_rmqha.base.clock import now
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import Budget, await_match, seconds, to_budget, watch_for, with_grace
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, NoVerdict
from pytest_rmqha.model.protocols import Addressable, ClientWire
from pytest_rmqha.model.topology import ServiceEndpoint
from pytest_rmqha.workload.failed_connections import (
    WorkloadStatus,
    find_unserved_clients,
    list_unconnected_quiet_clients,
)
from pytest_rmqha.workload.fault_intervals import (
    list_cluster_changes,
    list_disturbances,
    list_faults_since,
    list_grace_periods,
)
from pytest_rmqha.workload.history import HELD, IDLE, PROBER, History, Interval
from pytest_rmqha.workload.outstanding import ANSWER_MARGIN, Outstanding, Queues, await_outstanding, sweep

Counters = Mapping[str, tuple[int, int]]
"""The numbers of confirmed and of delivered messages, by stream."""

RATE = 150  # messages per second and queue
HOLDS = 5  # messages that the holding consumer leaves unacknowledged
SHORT_HEARTBEAT = 4  # seconds
NEXT_ATTEMPT = 15.0  # seconds in which a client ends a connection attempt that hangs, and makes another


@dataclass(frozen=True)
class Access:
    """The endpoint and credentials of the load client. ``direct`` applies to connections to a broker's own address."""

    host: str
    user: str
    password: str = field(repr=False)
    vhost: str = "/"
    port: int = 5672
    heartbeat: int = 20
    tls: bool = False
    direct: ServiceEndpoint | None = None
    lifetime: float | None = None
    """The seconds after which a client ends by itself. None means 15 minutes."""


@dataclass(frozen=True)
class Batch:
    """What a workload published between two resets of its ledger."""

    history: History | None
    """None if it was never collected."""
    vhosts: Mapping[str, str]
    """The virtual host of each stream that asked for confirms."""
    swept: frozenset[str]
    """The queues that were seen empty."""
    needs_risk: bool = False
    """Whether it proves nothing unless a fault has put some of its messages at risk."""
    unread: frozenset[str] = frozenset()
    """The queues that the scenario itself has found impossible to read to the end."""


@dataclass
class _CurrentBatch:
    """What a workload knows about its publishers since the last reset of its ledger."""

    began: float = field(default_factory=now)
    was_served: bool = False
    """Whether they have made progress, so that a later stall is a failure of the stack."""
    continuous_streams: set[str] = field(default_factory=set)
    """The streams that must keep publishing until the end."""
    vhost_by_stream: dict[str, str] = field(default_factory=dict)
    """The virtual host of each stream that asked for confirms."""
    uncollected_vhost_by_stream: dict[str, str] = field(default_factory=dict)
    """The same for the streams that began after the history was collected, and so are missing from it."""
    swept_queues: frozenset[str] = frozenset()
    """The queues that were seen empty in the search for missing messages."""
    unrecovered_queues: frozenset[str] = frozenset()
    """The queues that did not answer when their time for recovery had run out."""
    unread_queues: frozenset[str] = frozenset()
    """The queues that were passed to ``mark_unread``."""
    at_risk: int | None = None
    needs_risk: bool = False


@dataclass
class Workload:
    """One publisher and one consumer for each of the declared ``queues``.

    The clients run in the load client, a separate process that takes commands over ``wire`` and records every message
    in its *ledger*. A *stream* is the numbered messages of one publisher, and a *role* is the name of any other client.
    Once the workload has ended, the ledger is available as ``history``.
    """

    wire: ClientWire
    timeline: Timeline
    access: Access
    queues: tuple[str, ...]
    rate: int = RATE
    """Messages per second and queue."""
    quiet_clients: bool = True
    """Whether the three background clients run."""
    window: int = 500
    """The most unanswered messages of a publisher."""
    patience: float | None = None
    """The seconds after which a publisher without a confirm reconnects. None means 8."""
    pending: Callable[[Sequence[str]], int] = lambda _more: 0
    """Counts the messages in ``queues`` and in the given queues, from statistics that lag."""
    holds: Callable[[Sequence[str]], bool] = lambda _queues: False
    """Returns whether the given queues still have messages, ready or held by a dead session."""
    broker: Callable[[], str] | None = None
    """Returns the address of a running broker, for bypassing the balancers."""
    _history: History | None = None
    _batch: _CurrentBatch = field(default_factory=_CurrentBatch)
    _is_prepared: bool = False  # the ledger was reset for the next ``running`` block
    _has_holding_consumer: bool = False
    _opened_vhost: str | None = None
    _earlier_batches: list[Batch] = field(default_factory=list)
    check_loss: Callable[[History], Any] | None = None
    """The lease uses this checker instead of ``nothing_confirmed_is_lost``, for one that can name the cause."""
    note_changes: Callable[[], None] = lambda: None
    """Puts the changes of peers and queue leaders from the brokers' logs on the timeline."""
    additions: list[Callable[[], contextlib.AbstractContextManager[object]]] = field(default_factory=list)
    """Further load, such as a backlog. Each begins once the clients run, and lasts for the block of ``running``."""
    surroundings: list[Callable[[], contextlib.AbstractContextManager[object]]] = field(default_factory=list)
    """Further load that begins before the clients start, and ends once their history has been collected."""

    @property
    def queue(self) -> str:
        return self.queues[0]

    @property
    def history(self) -> History:
        if self._history is None:
            raise NoVerdict("there is no history yet: the workload is still running or was never started")
        return self._history

    @property
    def batches(self) -> tuple[Batch, ...]:
        """Return everything that the workload has published, for the safety checks of the lease."""
        batches = list(self._earlier_batches)
        if self._history or self._batch.vhost_by_stream:
            current = Batch(
                history=self._history,
                vhosts=dict(self._batch.vhost_by_stream),
                swept=self._batch.swept_queues,
                needs_risk=self._batch.needs_risk,
                unread=self._batch.unread_queues | self._batch.unrecovered_queues,
            )
            batches.append(current)
        if self._batch.uncollected_vhost_by_stream:
            batches.append(Batch(history=None, vhosts=dict(self._batch.uncollected_vhost_by_stream), swept=frozenset()))
        return tuple(batches)

    @staticmethod
    def stream_of(queue: str) -> str:
        """Return the name of the queue's standard publisher."""
        return f"p.{queue}"

    @contextlib.contextmanager
    def running(self, *, consume: bool = True, progress_within: Budget | float = seconds(40)) -> Iterator[Workload]:
        """Run the workload during the block, then collect the history.

        Every queue must make progress before and after.
        """
        with contextlib.ExitStack() as surroundings:
            for begin in self.surroundings:
                surroundings.enter_context(begin())
            with self._running_clients(consume=consume, progress_within=progress_within):
                yield self

    @contextlib.contextmanager
    def _running_clients(self, *, consume: bool, progress_within: Budget | float) -> Iterator[None]:
        if not self._is_prepared:
            self.prepare()
        self._is_prepared = False  # a later block needs a reset of its own
        self._start_clients(consume=consume)
        self.await_progress(within=min(to_budget(progress_within), seconds(20)), deliveries=consume)
        self._batch.was_served = True

        try:
            with contextlib.ExitStack() as additions:
                for begin in self.additions:
                    additions.enter_context(begin())
                yield
        except BaseException:
            self._abort(drain=consume)
            raise

        try:
            self.await_progress(within=progress_within, deliveries=consume)
        except (NoProgress, InvariantNotUpheld):
            self._abort(drain=consume)
            raise
        if self.quiet_clients:
            self._await_quiet_clients()
        self._history = self._end(drain=consume, settle=seconds(20))

    def _await_quiet_clients(self) -> None:
        """Let each client finish connecting, or its wait would count as endless. The checks judge one that cannot."""
        with contextlib.suppress(NoProgress):
            await_match(
                lambda: list_unconnected_quiet_clients(self._read_status()),
                lambda unconnected: not unconnected,
                what="every client to connect again",
                within=NEXT_ATTEMPT,
                error=NoProgress,
            )

    def _start_clients(self, *, consume: bool) -> None:
        if self.quiet_clients:
            self.idle(IDLE)
            self.probe(PROBER)
        if consume:
            for queue in self.queues:
                self.consume(queue)
            if self.quiet_clients:
                self.consume(self.queue, role=HELD, hold=True, prefetch=HOLDS)
                self._has_holding_consumer = True
        for queue in self.queues:
            self.publish(queue, rate=self.rate, window=self.window, patience=self.patience)

    def _abort(self, *, drain: bool) -> None:
        """End the workload and keep its history if possible. A failure here must not hide the reason for the abort."""
        with contextlib.suppress(Exception):
            self._history = self._end(drain=drain, settle=seconds(5)).as_aborted()

    def prepare(self) -> None:
        """Reset the ledger and set the endpoint.

        ``running`` does this itself; call it only to publish before ``running``.
        """
        self._earlier_batches = list(self.batches)
        self._history = None
        self._batch = _CurrentBatch(began=now())
        self._is_prepared = True
        self.wire.ask("reset", within=30)
        self.open()

    def open(self, *, vhost: str | None = None) -> None:
        """Direct all later connections to this workload's endpoint and ``vhost``."""
        self._opened_vhost = vhost
        access = self.access
        options: dict[str, Any] = {}
        if access.lifetime:
            options["lifetime"] = access.lifetime
        if access.tls:
            options["tls"] = True
        if access.direct and (access.direct.port, access.direct.tls) != (access.port, access.tls):
            options["direct"] = [access.direct.port, access.direct.tls]
        self.wire.ask(
            "open",
            host=access.host,
            port=access.port,
            user=access.user,
            password=access.password,
            vhost=vhost or access.vhost,
            heartbeat=access.heartbeat,
            **options,
        )

    def publish(self, queue: str, *, stream: str | None = None, **options: Any) -> None:
        """Start a publisher and return at once.

        ``options`` are ``rate`` (per second; 0 is unlimited), ``limit``, ``window``, ``host``, ``vhost``,
        ``persistent``, ``confirms``, ``reconnect``, ``patience``, ``exchange`` (default: the default exchange),
        ``routing_key``, ``headers`` and ``timed`` (if false, its waits are not recorded).
        """
        name = stream or self.stream_of(queue)
        self.wire.ask("publish", stream=name, queue=queue, **options)
        self._track_stream(name, options)

    def _track_stream(self, name: str, options: Mapping[str, Any]) -> None:
        """Note where a new publisher's confirmed messages go, and whether it must still be running at the end."""
        if options.get("confirms", True):
            vhost = options.get("vhost") or self._opened_vhost or self.access.vhost
            self._batch.vhost_by_stream[name] = vhost
            if self._history is not None:
                self._batch.uncollected_vhost_by_stream[name] = vhost

        may_end_by_itself = options.get("limit") or not options.get("reconnect", True)
        if may_end_by_itself:
            self._batch.continuous_streams.discard(name)
        else:
            self._batch.continuous_streams.add(name)

    def pin_publisher(self, node: Addressable, queue: str | None = None, *, stream: str = "pinned") -> None:
        """Start a publisher that connects directly to ``node``, so that no balancer can move it. Wait for a confirm."""
        self.publish(queue or self.queue, stream=stream, host=node.address, rate=100, window=5000, reconnect=False)

        def count_confirmed() -> int:
            confirmed, _delivered = self.progress().get(stream, (0, 0))
            return confirmed

        await_match(
            count_confirmed,
            lambda confirmed: confirmed > 0,
            what=f"the first confirm of {stream}",
            within=seconds(10),
            ignore=(HarnessError,),
        )

    def count_messages(self, stream: str = "pinned") -> tuple[int, int]:
        """Return how many messages of a stream were attempted, and how many were confirmed."""
        counters = self.status()["streams"][stream]
        return int(counters["attempted"]), int(counters["confirmed"])

    @property
    def has_open_messages(self) -> bool:
        """Whether it has published with confirms, and has not ended since."""
        return self._history is None and bool(self._batch.vhost_by_stream)

    def count_unacknowledged(self) -> Mapping[tuple[str, str], int]:
        """Return the confirmed messages that no consumer has acknowledged, by the vhost and name of their queue."""
        counts: Counter[tuple[str, str]] = Counter()
        for name, stream in self.wire.ask("unacknowledged", within=10)["streams"].items():
            if stream["count"] and name in self._batch.vhost_by_stream:
                counts[self._batch.vhost_by_stream[name], stream["queue"]] += stream["count"]
        return counts

    def record_at_risk(self, count: int) -> None:
        """Record how many messages a fault has put at risk. Several faults may strike the same, so the most count."""
        self._batch.at_risk = max(count, self._batch.at_risk or 0)

    def require_messages_at_risk(self) -> None:
        """Make the safety checks undecided unless a fault finds messages at risk. Call it once the workload runs."""
        self._batch.needs_risk = True

    def count_confirms_within(self, duration: float, *, after: float) -> int:
        """Wait ``after`` seconds for the confirms in flight, then count the further ones for ``duration`` seconds."""

        def count() -> int:
            return sum(confirmed for confirmed, _ in self.progress().values())

        with self.timeline.waiting("any further confirm"):
            watch_for(after, "confirms in flight")
            before = count()
            watch_for(duration, "any further confirm")
            return count() - before

    def extend_lifetime(self, lifetime: float) -> None:
        """Let the clients that start from now on run for this many seconds, instead of 15 minutes."""
        self.access = dataclasses.replace(self.access, lifetime=lifetime)
        self.open()

    def shorten_heartbeats(self) -> Workload:
        """Give the clients a heartbeat of 4 s before they start, for faults that leave stale sessions. Return self.

        When the VIP leaves a running or frozen HAProxy, each old consumer session keeps up to 200 prefetched messages
        until its heartbeat expires. That takes a minute with the reference heartbeat of 20 s, and 8 s with 4 s.
        """
        self.access = dataclasses.replace(self.access, heartbeat=SHORT_HEARTBEAT)
        return self

    def read_back(self, remaining: Mapping[str, int | None]) -> History:
        """Consume the queues that still exist and end the workload, to account for each message.

        ``remaining`` has the number of messages in each queue, or None for a queue that is gone.
        """
        for queue, count in remaining.items():
            if count is not None:
                self.consume(queue)
        return self.collect()

    def republish(self, stream: str, *, host: str | None = None) -> None:
        """Publish the unanswered messages of a stream again, and wait for the answers."""
        self.wire.ask("republish", stream=stream, host=host or self.access.host)
        self._batch.continuous_streams.discard(stream)

    def consume(self, queue: str, *, role: str | None = None, **options: Any) -> None:
        """Start a consumer.

        ``options`` are ``host``, ``prefetch``, ``ack``, ``hold`` (never acknowledge), ``work`` (the seconds for each
        message), ``reconnect``, ``exclusive``, ``owns_queue`` (declare an exclusive queue), ``vhost`` and the
        subscription's ``arguments``.
        """
        self.wire.ask("consume", role=role or f"c.{queue}", queue=queue, **options)

    def idle(self, role: str) -> None:
        """Start a client that connects and sends only heartbeats."""
        self.wire.ask("idle", role=role)

    def probe(self, role: str, *, every: float = 0.5, timeout: float = 5) -> None:
        """Start a client that opens a new connection at intervals of ``every`` seconds."""
        self.wire.ask("probe", role=role, every=every, timeout=timeout)

    def crowd(self, role: str, count: int) -> None:
        """Start ``count`` idle clients, which share one thread and reconnect. The history does not record them."""
        self.wire.ask("crowd", role=role, count=count)

    def census(self, role: str) -> tuple[frozenset[str], str]:
        """Return the names of a crowd's open connections, which change with each reconnection, and its last error."""
        answer = self.wire.ask("census", role=role, within=10)
        return frozenset(answer["names"]), str(answer["last_error"])

    def stop(self, *, within: float = 30, **who: str) -> None:
        """Stop the publisher ``stream=`` once its messages are answered, or the client ``role=`` (``*`` for all)."""
        self.wire.ask("stop", within=within, **who)
        if "*" in who.values():
            self._batch.continuous_streams.clear()
        else:
            self._batch.continuous_streams.difference_update(who.values())

    def declare(self, queues: Sequence[Mapping[str, Any]], *, within: float = 20, host: str | None = None) -> None:
        """Declare queues (name, durable, arguments, passive) through the VIP, or directly at the broker ``host``.

        Raise ToolFailed if the broker refuses.
        """
        self.wire.ask("declare", queues=queues, within=within, host=host)

    def get(self, queue: str, *, limit: int) -> int:
        """Fetch and acknowledge up to ``limit`` messages, and return their number."""
        return int(self.wire.ask("get", queue=queue, limit=limit, within=30)["found"])

    def status(self) -> Mapping[str, Any]:
        """Return the counts and publisher state of each of the ``streams``, and the state of each of the ``roles``."""
        return self.wire.ask("progress", within=10)

    def _read_status(self) -> WorkloadStatus:
        return cast("WorkloadStatus", self.status())

    def ledger(self) -> Mapping[str, Any]:
        """Return the record so far, without stopping the workload."""
        dump: Mapping[str, Any] = self.wire.ask("dump", within=60)["dump"]
        return dump

    def read_history(self) -> History:
        """Return the history so far, without stopping the workload. It lacks the stalls that have not ended."""
        read_at = now()
        history = History.from_dump(self.ledger())
        began, _ = history.window  # the client's window ends with the last publisher that has finished, as a backlog's
        return dataclasses.replace(history, window=(began, read_at))

    def await_new_connections(self, *, stable_for: float, within: Budget | float) -> None:
        """Wait until a new probe has connected, and none has failed for ``stable_for`` seconds, or else time runs out.

        The checks judge the latter.
        """
        _, began = self.read_history().window

        def are_served(history: History) -> bool:
            _, read_at = history.window
            probes = [connect for connect in history.connects if connect.role == PROBER]
            has_connected = any(probe.ok and probe.at + probe.seconds >= began for probe in probes)
            has_failed = any(not probe.ok and probe.at + probe.seconds > read_at - stable_for for probe in probes)
            return has_connected and not has_failed

        what = "new connections to be served"
        with contextlib.suppress(NoProgress), self.timeline.waiting(what):
            await_match(
                lambda: are_served(self.read_history()), bool, what=what, within=within, every=0.5, error=NoProgress
            )

    def progress(self) -> Counters:
        """Return (confirmed, delivered) for each stream."""
        return _read_counters(self.status()["streams"])

    def await_progress(
        self, *, within: Budget | float, deliveries: bool = True, streams: Sequence[str] | None = None
    ) -> None:
        """Wait until every stream has new confirms and, with ``deliveries``, new deliveries.

        On timeout, raise InvariantNotUpheld if clients that were served before are trying without success. Raise
        NoProgress, which is undecided, if the workload itself has stopped.
        """
        initial = self.status()["streams"]
        before = _read_counters(initial)
        wanted = [self.stream_of(queue) for queue in self.queues] if streams is None else streams
        if not wanted:
            raise NoProgress("cannot wait for progress: the workload has no publisher")

        try:
            with self.timeline.waiting("progress of the workload"):
                await_match(
                    lambda: _describe_stalled(wanted, before, self.progress(), deliveries=deliveries),
                    lambda stalled: not stalled,
                    what="progress (new confirms and deliveries) on every queue",
                    within=with_grace(within),
                    error=NoProgress,
                )
        except NoProgress as stalled:
            if not self._batch.was_served:
                raise
            unserved = find_unserved_clients(wanted, initial, self._read_status(), self.queues)
            if unserved:
                details = "; ".join(unserved)
                raise InvariantNotUpheld(f"clients are not served: {details}; {stalled}") from stalled
            raise

    def publish_some(
        self,
        queue: str,
        count: int,
        *,
        stream: str | None = None,
        host: str | None = None,
        within: Budget | float = seconds(30),
        **options: Any,
    ) -> None:
        """Publish exactly ``count`` more messages, and wait until the broker has answered each."""
        name = stream or self.stream_of(queue)

        def count_answered() -> int:
            counters = self.status()["streams"].get(name, {})
            return sum(int(counters.get(answer, 0)) for answer in ("confirmed", "nacked", "returned"))

        expected = count_answered() + count
        messages = "1 message" if count == 1 else f"{count} messages"
        host = host or self.access.host
        self.publish(queue, stream=name, limit=count, host=host, window=self.window, rate=0, **options)

        with self.timeline.waiting(f"answers to {messages} for {queue}"):
            await_match(
                count_answered,
                lambda answered: answered >= expected,
                what=f"the broker to answer {messages} published to {queue}",
                within=within,
                error=NoProgress,
            )

    def collect(self, *, settle: Budget | float = seconds(20)) -> History:
        """Stop the publishers, let the consumers finish, and return the history.

        Raise NoProgress if a publisher had already stopped by itself, as each does after 15 minutes.
        """
        ended = self._list_ended_publishers()
        self._history = self._end(drain=True, settle=to_budget(settle))
        if ended:
            names = ", ".join(ended)
            raise NoProgress(f"{names} stopped publishing before the workload ended and missed later events")
        return self._history

    def _list_ended_publishers(self) -> list[str]:
        """Return the streams that should still be publishing, but are not."""
        if not self._batch.continuous_streams:
            return []
        alive = {name for name, status in self.status()["streams"].items() if status.get("alive")}
        return sorted(self._batch.continuous_streams - alive)

    def leave_out(self, which: Callable[[str], bool]) -> None:
        """Remove from the history the streams, chosen by name, that no promise covers (transient messages)."""
        streams = tuple(stream for stream in self.history.streams if not which(stream.name))
        self._history = dataclasses.replace(self.history, streams=streams)

    def leave_out_waits(self, *roles: str) -> None:
        """Remove from the history the stalls of these clients, so that reports do not show them as an outage."""
        self._history = self.history.without_waits_of(*roles)

    def mark_unread(self, queues: Collection[str]) -> None:
        """Record that these queues could not be read to the end: what is missing from them is undecided, not lost."""
        self._history = self.history.with_more_in(queues)
        self._batch.unread_queues |= frozenset(queues)

    @property
    def unrecovered_queues(self) -> frozenset[str]:
        return self._batch.unrecovered_queues

    def give_up_on(self, queues: Collection[str]) -> None:
        """Neither wait for these queues nor search them, because their time for recovery has run out.

        What is missing from them is undecided. The other queues are drained as usual, so their losses still show.
        """
        self._batch.unrecovered_queues |= frozenset(queues)

    def may_hold(self, queue: str) -> bool:
        """Return whether the queue may still have messages, ready or not."""
        try:
            return self.holds([queue])
        except KeyError:  # the queue is gone, and its messages with it
            return False

    def _holds_awaited_messages(self, queues: Queues) -> bool:
        awaited = [queue for queue in queues if queue not in self.unrecovered_queues]
        return bool(awaited) and self.holds(awaited)

    def _sweep(self, outstanding: Outstanding) -> frozenset[str]:
        """Fetch the messages that are still queued directly from a broker. Return the queues that may hold more."""
        queues = [queue for queue in outstanding.queues if queue not in self.unrecovered_queues]
        if not queues or self.broker is None:
            self._batch.swept_queues = frozenset()
            return frozenset()
        undrained, emptied = sweep(self.wire, queues, self.broker)
        self._batch.swept_queues = frozenset(queues) - undrained
        if outstanding.is_held:
            # A sweep does not see unacknowledged messages. Such a queue stays among the swept ones, so that a known
            # failure which leaves queues unread does not excuse it.
            undrained |= {queue for queue in emptied if self.may_hold(queue)}
        return undrained

    def _end(self, *, drain: bool, settle: Budget) -> History:
        """Stop all clients and return the history. With ``drain``, missing messages are awaited and searched for."""
        if self._has_holding_consumer:
            self.wire.ask("release", role=HELD, within=10)
            self._has_holding_consumer = False
        self.wire.ask("stop", stream="*", within=settle.seconds + ANSWER_MARGIN)
        outstanding = Outstanding()
        if drain:
            outstanding = await_outstanding(self.wire, self.timeline, self._holds_awaited_messages, settle)
        self.wire.ask("stop", role="*", within=30)

        undrained = self._sweep(outstanding) | self.unrecovered_queues
        self._batch.uncollected_vhost_by_stream.clear()

        history = History.from_dump(self.ledger()).with_more_in(undrained)
        faults = list_faults_since(self._batch.began, self.timeline.events)
        grace_periods = list_grace_periods(self._batch.began, self.timeline.events)
        disturbances = self._list_disturbances(history)
        return dataclasses.replace(
            history, faults=faults, grace_periods=grace_periods, disturbances=disturbances, at_risk=self._batch.at_risk
        )

    def _list_disturbances(self, history: History) -> tuple[Interval, ...]:
        """Return what can explain a redelivery. The logs are read only for a scenario that has declared nothing."""
        declared = list_disturbances(self.timeline.events)
        if declared or not history.redeliveries:
            return declared
        self.note_changes()
        return list_cluster_changes(self._batch.began, self.timeline.events)


def _describe_stalled(streams: Sequence[str], before: Counters, current: Counters, *, deliveries: bool) -> str:
    """Describe the streams without new confirms or, with ``deliveries``, without new deliveries, if there are any."""
    stalled = []
    for name in streams:
        confirmed, delivered = current.get(name, (0, 0))
        confirmed_before, delivered_before = before.get(name, (0, 0))
        new_confirms = confirmed - confirmed_before
        new_deliveries = delivered - delivered_before
        if new_confirms <= 0 or (deliveries and new_deliveries <= 0):
            stalled.append(f"{name}: {new_confirms} confirmed and {new_deliveries} delivered")
    return "; ".join(stalled)


def _read_counters(streams: Mapping[str, Mapping[str, Any]]) -> Counters:
    return {name: (int(status["confirmed"]), int(status["delivered"])) for name, status in streams.items()}


class NoProgress(NoVerdict):
    """The workload made no progress when it had to, so the scenario is undecided."""
