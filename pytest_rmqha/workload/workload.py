"""The standard load W of a scenario: publishers, consumers and three quiet clients, all through the VIP.

Beside the load stand an *idle* client, a *held* consumer (keeps what it gets unacknowledged) and a *prober* that makes a
new connection twice a second: each of the three notices different faults.
"""

from __future__ import annotations

import contextlib
import dataclasses
import math
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from pytest_rmqha.clock import now
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.outside import ClientWire
from pytest_rmqha.timeline import Event, Timeline
from pytest_rmqha.topology import Way
from pytest_rmqha.waiting import Budget, await_match, seconds, with_grace
from pytest_rmqha.workload.failed_connections import unserved
from pytest_rmqha.workload.history import HELD, IDLE, PROBER, History, Interval
from pytest_rmqha.workload.outstanding import drained, sweep

Counters = Mapping[str, tuple[int, int]]
RATE = 150
HOLDS = 5


@dataclass(frozen=True)
class Access:
    """How the load client reaches the stack: ``host`` and ``port`` by TLS or not, and ``direct`` for a broker's own address."""

    host: str
    user: str
    password: str = field(repr=False)
    vhost: str = "/"
    port: int = 5672
    heartbeat: int = 20
    tls: bool = False
    direct: Way | None = None


@dataclass
class Workload:
    """``queues``: names of declared queues, one publisher and one consumer each. ``rate`` in messages per second and queue.

    ``pending(more)``: messages that wait in the queues, and in ``more``, as the statistics say, which lag.

    ``holds(queues)``: has the broker still messages for consumers of these queues, ready or with a session that is dead?

    ``broker()``: the address of one that answers, for what the balancers kept consumers from.

    A publisher connects anew when its oldest confirm is ``patience`` seconds late (None: as the client has it, 8 s).

    ``running()`` refuses to begin without a first confirm and a first delivery on each queue, and to end without progress
    after the faults. ``history`` is there once it has ended.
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
    _lasting: set[str] = field(default_factory=set)
    _prepared_at: float = field(default_factory=now)

    @property
    def queue(self) -> str:
        return self.queues[0]

    @property
    def history(self) -> History:
        if self._history is None:
            raise NoVerdict("the load has not ended yet (or never ran): there is no history to judge")
        return self._history

    @staticmethod
    def stream_of(queue: str) -> str:
        return f"p.{queue}"

    @contextlib.contextmanager
    def running(self, *, consume: bool = True, progress_within: Budget = seconds(40)) -> Iterator[Workload]:
        """Begin (first confirms and deliveries seen), do the body, see progress again, end and collect the history."""
        if not self._prepared:
            self.prepare()
        self._prepared = False
        if self.quiet_clients:
            self._start_quiet_clients()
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
        """A new, empty ledger and the target of everything that follows; done by ``running`` unless something is published before."""
        self._history = None
        self._prepared, self._was_served = True, False
        self._prepared_at = now()
        self._lasting.clear()
        self.wire.ask("reset", within=30)
        self.open()

    def open(self, *, vhost: str | None = None) -> None:
        """Whoever connects from now on does so to this workload's address, in ``vhost``."""
        a = self.access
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
        """Begin a publisher; returns at once. ``options``: ``rate`` (a second, 0: as fast as it can), ``limit``, ``window``,
        ``host`` instead of the workload's, ``persistent``, ``confirms``, ``reconnect``, ``patience``, ``vhost``,
        and ``exchange``, ``routing_key`` and ``headers`` instead of the default exchange.
        """
        name = stream or self.stream_of(queue)
        self.wire.ask("publish", stream=name, queue=queue, **options)
        (self._lasting.discard if options.get("limit") or not options.get("reconnect", True) else self._lasting.add)(
            name
        )

    def republish(self, stream: str, *, host: str | None = None) -> None:
        """Send every message of a stream that got no answer once more, and wait for their answers."""
        self.wire.ask("republish", stream=stream, host=host or self.access.host)
        self._lasting.discard(stream)

    def consume(self, queue: str, *, role: str | None = None, **options: Any) -> None:
        """Begin a consumer. ``options``: ``host``, ``prefetch``, ``ack``, ``hold`` (acknowledge nothing), ``reconnect``,
        ``exclusive``, ``arguments`` (of its subscription), ``vhost``.
        """
        self.wire.ask("consume", role=role or f"c.{queue}", queue=queue, **options)

    def idle(self, role: str) -> None:
        """Begin a client that connects and does nothing."""
        self.wire.ask("idle", role=role)

    def probe(self, role: str, *, every: float = 0.5, timeout: float = 5) -> None:
        """Begin a client that makes a new connection every so many seconds."""
        self.wire.ask("probe", role=role, every=every, timeout=timeout)

    def stop(self, *, within: float = 30, **who: str) -> None:
        """End ``stream=`` (a publisher, once its messages have their answers) or ``role=`` (``*``: everybody)."""
        self.wire.ask("stop", within=within, **who)
        self._lasting -= self._lasting if "*" in who.values() else {*who.values()}

    def declare(self, queues: Sequence[Mapping[str, Any]], *, within: float = 20) -> None:
        """As a client does, through the VIP: name, durable, arguments, passive. ToolFailed with what the broker refuses."""
        self.wire.ask("declare", queues=queues, within=within)

    def get(self, queue: str, *, limit: int) -> int:
        """Take and acknowledge up to ``limit`` messages one by one; returns how many there were."""
        return int(self.wire.ask("get", queue=queue, limit=limit, within=30)["found"])

    def status(self) -> Mapping[str, Any]:
        """``streams``: name -> its counts, and how its publisher stands. ``roles``: name -> alive, connected."""
        return self.wire.ask("progress", within=10)

    def ledger(self) -> Mapping[str, Any]:
        """The record so far, while the load goes on."""
        return self.wire.ask("dump", within=60)["dump"]  # type: ignore[no-any-return]

    def progress(self) -> Counters:
        """stream -> (confirmed, delivered) so far."""
        return _counters(self.status()["streams"])

    def await_progress(self, *, within: Budget, deliveries: bool = True, streams: Sequence[str] | None = None) -> None:
        """Wait until each stream has new confirms (and deliveries) since now.

        In vain: InvariantNotUpheld when a load that was served before tries and gets no confirm, for then the stack does
        not serve its clients within the budget; NoProgress (no verdict) when it is the load itself that stands still.
        """
        at_first = self.status()["streams"]
        before = _counters(at_first)
        wanted = [self.stream_of(q) for q in self.queues] if streams is None else streams
        if not wanted:
            raise NoProgress("the load has no publisher, so there is nothing whose progress could be seen")

        def idle() -> list[str]:
            current = self.progress()
            still = []
            for name in wanted:
                (confirmed, delivered), (was_confirmed, was_delivered) = (
                    current.get(name, (0, 0)),
                    before.get(name, (0, 0)),
                )
                if confirmed <= was_confirmed or (deliveries and delivered <= was_delivered):
                    new = f"{confirmed - was_confirmed} new confirms, {delivered - was_delivered} new deliveries"
                    still.append(f"{name}: {new}")
            return still

        try:
            with self.timeline.waiting("progress of the load"):
                await_match(
                    idle,
                    lambda names: not names,
                    what="progress (new confirms and deliveries) on every queue",
                    within=with_grace(within),
                    error=NoProgress,
                )
        except NoProgress as stalled:
            refused = unserved(wanted, at_first, self.status(), self.queues) if self._was_served else []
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
        """Publish exactly ``count`` messages more and wait until each has its answer."""
        name = stream or self.stream_of(queue)

        def answered() -> int:
            s = self.status()["streams"].get(name, {})
            return int(s.get("confirmed", 0)) + int(s.get("nacked", 0)) + int(s.get("returned", 0))

        before = answered()
        at = host or self.access.host
        self.publish(queue, stream=name, limit=count, host=at, window=self.window, rate=0, **options)

        with self.timeline.waiting(f"answers to {count} messages for {queue}"):
            await_match(
                answered,
                lambda n: n >= before + count,
                what=f"{count} answered publishes to {queue}",
                within=within,
                error=NoProgress,
            )

    def collect(self, *, settle: Budget = seconds(20)) -> History:
        """Stop the publishers, let the consumers finish what is there, and take the ledger.

        NoProgress when a publisher that nobody stopped had ended before, as each does after 15 minutes: there was no load then.
        """
        streams = self.status()["streams"] if self._lasting else {}
        ended = sorted(name for name in self._lasting if not streams.get(name, {}).get("alive"))
        self._history = self._end(True, settle=settle)
        if ended:
            raise NoProgress(
                f"{', '.join(ended)} had ended by itself before the load did: it saw nothing of what came then"
            )
        return self._history

    def leave_out(self, which: Callable[[str], bool]) -> None:
        """Take streams out of the history that no promise covers (transient messages), by stream name."""
        self._history = dataclasses.replace(
            self.history, streams=tuple(s for s in self.history.streams if not which(s.name))
        )

    def mark_unread(self, queues: Collection[str]) -> None:
        """Record that these queues could not be read to the end: what is missing from them is undecided, not lost."""
        self._history = self.history.with_more_in(queues)

    def _start_quiet_clients(self) -> None:
        self.idle(IDLE)
        self.probe(PROBER)

    def _end(self, drain: bool, *, settle: Budget) -> History:
        if self._holds:
            self.wire.ask("release", role=HELD, within=10)
            self._holds = False
        self.wire.ask("stop", stream="*", within=settle.seconds + 15)
        owing = drained(self.wire, self.timeline, self.holds, settle) if drain else ()
        self.wire.ask("stop", role="*", within=30)
        fuller = sweep(self.wire, owing, self.broker) if owing and self.broker is not None else ()
        history = History.from_dump(self.wire.ask("dump", within=60)["dump"]).with_more_in(fuller)
        return dataclasses.replace(history, faults=_faults_since(self._prepared_at, self.timeline.events))


def _faults_since(start: float, events: Sequence[Event]) -> tuple[Interval, ...]:
    """Return the scenario's faults that were in effect after ``start``; for a load that began too late, all of them."""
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
    """The load stood still when it had to move: without load there is no verdict."""
