"""The standard workload of a scenario: publishers, consumers and three background clients, all connected through the VIP.

Each background client detects different faults: one is idle, one consumes without acknowledging, and a prober opens a new
connection twice a second.
"""

from __future__ import annotations

import contextlib
import dataclasses
import math
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from pytest_rmqha.clock import now
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, NoVerdict
from pytest_rmqha.node import Node
from pytest_rmqha.outside import ClientWire
from pytest_rmqha.timeline import Event, Timeline
from pytest_rmqha.topology import ServiceEndpoint
from pytest_rmqha.waiting import Budget, await_match, seconds, watch_for, with_grace
from pytest_rmqha.workload.failed_connections import find_unserved_clients
from pytest_rmqha.workload.history import HELD, IDLE, PROBER, History, Interval
from pytest_rmqha.workload.outstanding import await_outstanding, sweep

Counters = Mapping[str, tuple[int, int]]
RATE = 150
HOLDS = 5
SHORT_HEARTBEAT = 4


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


@dataclass(frozen=True)
class Batch:
    """What a workload published between two resets of its ledger. ``history`` is None if it was never collected.

    ``vhosts`` has the virtual host of each stream that asked for confirms, and ``swept`` the queues that were seen empty.
    """

    history: History | None
    vhosts: Mapping[str, str]
    swept: frozenset[str]


@dataclass
class Workload:
    """One publisher and one consumer for each of the declared ``queues``, at ``rate`` messages per second and queue.

    A publisher reconnects when its oldest confirm is ``patience`` seconds overdue (default: 8). ``history`` is available once
    the workload has ended.

    ``pending(more)`` returns the number of messages in ``queues`` and ``more``, from statistics that lag. ``holds(queues)``
    returns whether the broker still has messages for their consumers, ready or held by a dead session. ``broker()`` returns
    the address of a running broker, for bypassing the balancers.
    """

    wire: ClientWire
    timeline: Timeline
    access: Access
    queues: tuple[str, ...]
    rate: int = RATE
    quiet_clients: bool = True
    window: int = 500
    patience: float | None = None
    pending: Callable[[Sequence[str]], int] = lambda _more: 0
    holds: Callable[[Sequence[str]], bool] = lambda _queues: False
    broker: Callable[[], str] | None = None
    _history: History | None = None
    _prepared: bool = False
    _was_served: bool = False
    _holds: bool = False
    _continuous: set[str] = field(default_factory=set)
    _prepared_at: float = field(default_factory=now)
    _vhosts: dict[str, str] = field(default_factory=dict)
    _late: dict[str, str] = field(default_factory=dict)  # streams that were published to after the last collection
    _opened: str | None = None
    _swept: frozenset[str] = frozenset()
    _earlier: list[Batch] = field(default_factory=list)
    check_loss: Callable[[History], Any] | None = None
    """The lease uses this checker instead of ``nothing_confirmed_is_lost``, for one that can name the cause."""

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
        current = Batch(self._history, dict(self._vhosts), self._swept)
        late = [Batch(None, dict(self._late), frozenset())] if self._late else []
        return (*self._earlier, *([current] if current.history or current.vhosts else []), *late)

    @staticmethod
    def stream_of(queue: str) -> str:
        return f"p.{queue}"

    @contextlib.contextmanager
    def running(self, *, consume: bool = True, progress_within: Budget = seconds(40)) -> Iterator[Workload]:
        """Run the workload during the block, then collect the history. Every queue must make progress before and after."""
        if not self._prepared:
            self.prepare()
        self._prepared = False
        if self.quiet_clients:
            self.idle(IDLE)
            self.probe(PROBER)
        if consume:
            for queue in self.queues:
                self.consume(queue)
            if self.quiet_clients:
                self.consume(self.queue, role=HELD, hold=True, prefetch=HOLDS)
                self._holds = True
        for queue in self.queues:
            self.publish(queue, rate=self.rate, window=self.window, patience=self.patience)
        self.await_progress(within=min(progress_within, seconds(20)), deliveries=consume)
        self._was_served = True
        try:
            yield self
        except BaseException:
            with contextlib.suppress(Exception):
                self._history = self._end(consume, settle=seconds(5)).broken_off()
            raise
        try:
            self.await_progress(within=progress_within, deliveries=consume)
        except (NoProgress, InvariantNotUpheld):
            with contextlib.suppress(Exception):
                self._history = self._end(consume, settle=seconds(5)).broken_off()
            raise
        self._history = self._end(consume, settle=seconds(20))

    def prepare(self) -> None:
        """Reset the ledger and set the endpoint. ``running`` does this itself; call it only to publish before ``running``."""
        self._earlier, self._history, self._vhosts, self._swept = [*self.batches], None, {}, frozenset()
        self._prepared, self._was_served, self._late = True, False, {}
        self._prepared_at = now()
        self._continuous.clear()
        self.wire.ask("reset", within=30)
        self.open()

    def open(self, *, vhost: str | None = None) -> None:
        """Direct all later connections to this workload's endpoint and ``vhost``."""
        a, self._opened = self.access, vhost
        more: dict[str, Any] = {"tls": True} if a.tls else {}
        if a.direct and (a.direct.port, a.direct.tls) != (a.port, a.tls):
            more["direct"] = [a.direct.port, a.direct.tls]
        self.wire.ask(
            "open",
            host=a.host,
            port=a.port,
            user=a.user,
            password=a.password,
            vhost=vhost or a.vhost,
            heartbeat=a.heartbeat,
            **more,
        )

    def publish(self, queue: str, *, stream: str | None = None, **options: Any) -> None:
        """Start a publisher and return at once.

        ``options`` are ``rate`` (per second; 0 is unlimited), ``limit``, ``window``, ``host``, ``vhost``, ``persistent``,
        ``confirms``, ``reconnect``, ``patience``, ``exchange`` (default: the default exchange), ``routing_key`` and
        ``headers``.
        """
        name = stream or self.stream_of(queue)
        self.wire.ask("publish", stream=name, queue=queue, **options)
        if options.get("confirms", True):
            self._vhosts[name] = options.get("vhost") or self._opened or self.access.vhost
            if self._history is not None:
                self._late[name] = self._vhosts[name]
        if options.get("limit") or not options.get("reconnect", True):
            self._continuous.discard(name)
        else:
            self._continuous.add(name)

    def pin_publisher(self, node: Node, queue: str | None = None, *, stream: str = "pinned") -> None:
        """Start a publisher that connects directly to ``node``, so that no balancer can move it. Wait for a confirm."""
        self.publish(queue or self.queue, stream=stream, host=node.address, rate=100, window=5000, reconnect=False)
        await_match(
            lambda: self.progress().get(stream, (0, 0))[0],
            lambda n: n > 0,
            what=f"the first confirm of {stream}",
            within=seconds(10),
            ignore=(HarnessError,),
        )

    def count_messages(self, stream: str = "pinned") -> tuple[int, int]:
        """Return how many messages of a stream were attempted, and how many were confirmed."""
        counters = self.status()["streams"][stream]
        return int(counters["attempted"]), int(counters["confirmed"])

    def count_confirms_within(self, duration: float, *, after: float) -> int:
        """Count the confirms in ``duration`` seconds, beginning ``after`` seconds from now, when none is in flight."""

        def count() -> int:
            return sum(confirmed for confirmed, _ in self.progress().values())

        with self.timeline.waiting("any further confirm"):
            watch_for(after, "confirms in flight")
            before = count()
            watch_for(duration, "any further confirm")
            return count() - before

    def shorten_heartbeats(self) -> Workload:
        """Give the clients a heartbeat of 4 s before they start, for faults that leave stale sessions. Return self.

        When the VIP leaves a running or frozen HAProxy, each old consumer session keeps up to 200 prefetched messages
        until its heartbeat expires. That takes a minute with the reference heartbeat of 20 s, and 8 s with 4 s.
        """
        self.access = dataclasses.replace(self.access, heartbeat=SHORT_HEARTBEAT)
        return self

    def read_back(self, remaining: Mapping[str, int | None]) -> History:
        """Consume the queues that still exist (not None) and end the workload, so that each message is accounted for."""
        for queue, count in remaining.items():
            if count is not None:
                self.consume(queue)
        return self.collect()

    def republish(self, stream: str, *, host: str | None = None) -> None:
        """Publish the unanswered messages of a stream again, and wait for the answers."""
        self.wire.ask("republish", stream=stream, host=host or self.access.host)
        self._continuous.discard(stream)

    def consume(self, queue: str, *, role: str | None = None, **options: Any) -> None:
        """Start a consumer.

        ``options`` are ``host``, ``prefetch``, ``ack``, ``hold`` (never acknowledge), ``reconnect``, ``exclusive``, ``vhost``
        and the subscription's ``arguments``.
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
        self._continuous -= self._continuous if "*" in who.values() else {*who.values()}

    def declare(self, queues: Sequence[Mapping[str, Any]], *, within: float = 20) -> None:
        """Declare queues (name, durable, arguments, passive) through the VIP. Raise ToolFailed if the broker refuses."""
        self.wire.ask("declare", queues=queues, within=within)

    def get(self, queue: str, *, limit: int) -> int:
        """Fetch and acknowledge up to ``limit`` messages, and return their number."""
        return int(self.wire.ask("get", queue=queue, limit=limit, within=30)["found"])

    def status(self) -> Mapping[str, Any]:
        """Return the counts and publisher state of each of the ``streams``, and the state of each of the ``roles``."""
        return self.wire.ask("progress", within=10)

    def ledger(self) -> Mapping[str, Any]:
        """Return the record so far, without stopping the workload."""
        return self.wire.ask("dump", within=60)["dump"]  # type: ignore[no-any-return]

    def progress(self) -> Counters:
        """Return (confirmed, delivered) for each stream."""
        return _counters(self.status()["streams"])

    def await_progress(self, *, within: Budget, deliveries: bool = True, streams: Sequence[str] | None = None) -> None:
        """Wait until every stream has new confirms and, with ``deliveries``, new deliveries.

        On timeout, raise InvariantNotUpheld if clients that were served before are trying without success. Raise NoProgress,
        which is undecided, if the workload itself has stopped.
        """
        initial = self.status()["streams"]
        before = _counters(initial)
        wanted = [self.stream_of(q) for q in self.queues] if streams is None else streams
        if not wanted:
            raise NoProgress("cannot wait for progress: the workload has no publisher")

        def describe_stalled() -> str:
            current = self.progress()
            still = []
            for name in wanted:
                confirmed, delivered = current.get(name, (0, 0))
                was_confirmed, was_delivered = before.get(name, (0, 0))
                if confirmed <= was_confirmed or (deliveries and delivered <= was_delivered):
                    new = f"{confirmed - was_confirmed} confirmed and {delivered - was_delivered} delivered"
                    still.append(f"{name}: {new}")
            return "; ".join(still)

        try:
            with self.timeline.waiting("progress of the workload"):
                await_match(
                    describe_stalled,
                    lambda stalled: not stalled,
                    what="progress (new confirms and deliveries) on every queue",
                    within=with_grace(within),
                    error=NoProgress,
                )
        except NoProgress as stalled:
            refused = find_unserved_clients(wanted, initial, self.status(), self.queues) if self._was_served else []
            if refused:
                raise InvariantNotUpheld(f"clients are not served: {'; '.join(refused)}; {stalled}") from stalled
            raise

    def publish_some(
        self,
        queue: str,
        count: int,
        *,
        stream: str | None = None,
        host: str | None = None,
        within: Budget = seconds(30),
        **options: Any,
    ) -> None:
        """Publish exactly ``count`` more messages, and wait until the broker has answered each."""
        name = stream or self.stream_of(queue)

        def answered() -> int:
            s = self.status()["streams"].get(name, {})
            return int(s.get("confirmed", 0)) + int(s.get("nacked", 0)) + int(s.get("returned", 0))

        before, messages = answered(), f"{count} message{'' if count == 1 else 's'}"
        at = host or self.access.host
        self.publish(queue, stream=name, limit=count, host=at, window=self.window, rate=0, **options)

        with self.timeline.waiting(f"answers to {messages} for {queue}"):
            await_match(
                answered,
                lambda n: n >= before + count,
                what=f"the broker to answer {messages} published to {queue}",
                within=within,
                error=NoProgress,
            )

    def collect(self, *, settle: Budget = seconds(20)) -> History:
        """Stop the publishers, let the consumers finish, and return the history.

        Raise NoProgress if a publisher had already stopped by itself, as each does after 15 minutes.
        """
        streams = self.status()["streams"] if self._continuous else {}
        ended = sorted(name for name in self._continuous if not streams.get(name, {}).get("alive"))
        self._history = self._end(True, settle=settle)
        if ended:
            raise NoProgress(f"{', '.join(ended)} stopped publishing before the workload ended and missed later events")
        return self._history

    def leave_out(self, which: Callable[[str], bool]) -> None:
        """Remove from the history the streams, chosen by name, that no promise covers (transient messages)."""
        self._history = dataclasses.replace(
            self.history, streams=tuple(s for s in self.history.streams if not which(s.name))
        )

    def leave_out_waits(self, *roles: str) -> None:
        """Remove from the history the stalls of these clients, so that reports do not show them as an outage."""
        self._history = self.history.without_waits_of(*roles)

    def mark_unread(self, queues: Collection[str]) -> None:
        """Record that these queues could not be read to the end: what is missing from them is undecided, not lost."""
        self._history = self.history.with_more_in(queues)

    def _end(self, drain: bool, *, settle: Budget) -> History:
        if self._holds:
            self.wire.ask("release", role=HELD, within=10)
            self._holds = False
        self.wire.ask("stop", stream="*", within=settle.seconds + 15)
        incomplete = await_outstanding(self.wire, self.timeline, self.holds, settle) if drain else ()
        self.wire.ask("stop", role="*", within=30)
        undrained = sweep(self.wire, incomplete, self.broker) if incomplete and self.broker is not None else ()
        self._late.clear()
        self._swept = frozenset(incomplete if self.broker else ()).difference(undrained)
        history = History.from_dump(self.wire.ask("dump", within=60)["dump"]).with_more_in(undrained)
        return dataclasses.replace(history, faults=_faults_since(self._prepared_at, self.timeline.events))


def _faults_since(start: float, events: Sequence[Event]) -> tuple[Interval, ...]:
    """Return the scenario's faults that were in effect after ``start``; for a workload that began too late, all of them."""
    faults: list[Interval] = []
    for event in events:
        if event.kind == "scenario.begin":
            faults = []
        elif event.kind == "fault.injected":
            faults.append(Interval(event.subject, "fault", event.at, math.inf))
        elif event.kind == "fault.healed":
            faults = [
                dataclasses.replace(f, end=min(f.end, event.at)) if f.name == event.subject else f for f in faults
            ]
    return tuple([fault for fault in faults if fault.end > start] or faults)


def _counters(streams: Mapping[str, Mapping[str, Any]]) -> Counters:
    return {name: (int(s["confirmed"]), int(s["delivered"])) for name, s in streams.items()}


class NoProgress(NoVerdict):
    """The workload made no progress when it had to, so the scenario is undecided."""
