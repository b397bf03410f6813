"""The immutable record of a workload, which checkers evaluate: messages, stalls, connection attempts and rates."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from pytest_rmqha.client.ledger import Bitmap

MOST_GAPS = 20_000
"""The number of gaps at which the load client stops recording them."""
MOST_NAMED = 3
"""The number of queues that a message names."""

RateBuckets = tuple[tuple[float, int], ...]
"""Pairs of the start of a bucket of 0.2 s, and the number of messages in it."""
LatencyHistogram = tuple[tuple[int, int], ...]
"""Pairs of a latency in µs, accurate to 3.2 %, and the number of messages that had it."""
LatenciesBySecond = tuple[tuple[float, LatencyHistogram], ...]
"""Pairs of a second, and the histogram of the waits that ended in it."""


class TrafficKind(StrEnum):
    """The side of a workload that a gap, a rate or a latency belongs to."""

    PUBLISH = "publish"
    DELIVER = "deliver"


@dataclass(frozen=True)
class Sample:
    """A count with at most 20 examples."""

    count: int = 0
    examples: tuple[Any, ...] = ()

    @staticmethod
    def of(dump: Mapping[str, Any]) -> Sample:
        return Sample(int(dump["count"]), tuple(dump["examples"]))


@dataclass(frozen=True)
class Stream:
    """One publisher's messages, numbered from 0. ``confirmed`` excludes messages that were returned as unroutable."""

    name: str
    queue: str
    attempted: int
    confirmed: Bitmap = field(default_factory=Bitmap)
    nacked: Bitmap = field(default_factory=Bitmap)
    returned: Bitmap = field(default_factory=Bitmap)
    delivered: Bitmap = field(default_factory=Bitmap)
    repeated: Bitmap = field(default_factory=Bitmap)
    """Delivered more than once."""
    republished: Bitmap = field(default_factory=Bitmap)
    late: Bitmap = field(default_factory=Bitmap)
    """Found by a sweep of the queue."""
    owed: Bitmap = field(default_factory=Bitmap)
    """Delivered to a consumer that died without acknowledging them, and never redelivered."""
    unflagged: Sample = Sample()
    """Duplicates that were neither republished nor flagged as redelivered."""
    out_of_order: Sample = Sample()
    unseen: Bitmap = field(default_factory=Bitmap)
    """Confirmed but undelivered, and possibly still in a queue that was not drained. They do not count as lost."""
    altered: Sample = Sample()
    """Delivered with another body than was published."""
    misrouted: Sample = Sample()
    """Delivered from a queue that they were not published to."""
    compared: int | None = None
    """The number of deliveries whose order was checked. None means all."""
    forwarded: Sample = Sample()
    """Delivered from another queue, to which a named exchange may have routed them on purpose."""
    late_originals: tuple[tuple[float, int], ...] = ()
    """Duplicates without the flag that followed a flagged first arrival, as pairs of its second and their number."""

    @property
    def unknown(self) -> Bitmap:
        """Return the messages whose connection closed before the broker answered."""
        return Bitmap.first(self.attempted) - self.confirmed - self.nacked - self.returned

    @property
    def lost(self) -> Bitmap:
        """Return the confirmed messages that are undelivered or ``owed``, unless they are ``late`` or ``unseen``."""
        return self.confirmed - (self.delivered - self.owed) - self.late - self.unseen

    @property
    def recovered(self) -> Bitmap:
        """Return the messages that were delivered although the broker never answered their publisher."""
        return self.unknown & self.delivered

    @staticmethod
    def of(dump: Mapping[str, Any]) -> Stream:
        return Stream(
            name=dump["name"],
            queue=dump["queue"],
            attempted=int(dump["attempted"]),
            confirmed=Bitmap.from_text(dump["confirmed"]),
            nacked=Bitmap.from_text(dump["nacked"]),
            returned=Bitmap.from_text(dump["returned"]),
            delivered=Bitmap.from_text(dump["delivered"]),
            repeated=Bitmap.from_text(dump["repeated"]),
            republished=Bitmap.from_text(dump["republished"]),
            late=Bitmap.from_text(dump["late"]) if dump.get("late") else Bitmap(),
            owed=Bitmap.from_text(dump["owed"]) if dump.get("owed") else Bitmap(),
            unflagged=Sample.of(dump["unflagged"]),
            out_of_order=Sample.of(dump["out_of_order"]),
            altered=Sample.of(dump["altered"]) if "altered" in dump else Sample(),
            misrouted=Sample.of(dump["misrouted"]) if "misrouted" in dump else Sample(),
            compared=dump.get("compared"),
            forwarded=Sample.of(dump["forwarded"]) if "forwarded" in dump else Sample(),
            late_originals=tuple((float(second), int(count)) for second, count in dump.get("late_originals", ())),
        )


@dataclass(frozen=True)
class TrafficGap:
    """An interval of at least 0.25 s without a confirm (``publish``) or a delivery (``deliver``), in monotonic time."""

    role: str
    kind: str
    start: float
    end: float

    @property
    def seconds(self) -> float:
        return self.end - self.start


@dataclass(frozen=True)
class Interval:
    """The time in which a client ran (``kind`` is ``publish`` or ``deliver``) or a fault was in effect (``fault``).

    ``timer`` is the time before a successful connection attempt in which a client only waited for its own timers.
    """

    name: str
    kind: str
    start: float
    end: float


@dataclass(frozen=True)
class Redeliveries:
    """Acknowledged messages that were ``published`` in one second, and came back in one."""

    published: float
    redelivered: float
    count: int
    delivered: float = 0.0
    """The second of their previous delivery, if that is known."""


IDLE = "idle"
HELD = "held"
PROBER = "prober"
QUIET_CLIENTS = (IDLE, HELD, PROBER)
"""The roles of the background clients that ``Workload.running`` starts."""


@dataclass(frozen=True)
class Connect:
    """One connection attempt, which began ``at`` and took ``seconds``. Those of a tuned client may overlap."""

    role: str
    at: float
    seconds: float
    ok: bool
    error: str = ""
    peer: str = ""


@dataclass(frozen=True)
class History:
    """The record of one workload."""

    streams: tuple[Stream, ...]
    unexpected: Sample = Sample()
    """The deliveries of messages that were never published."""
    left_over: int = 0
    """The number of deliveries of messages from an earlier workload."""
    gaps: tuple[TrafficGap, ...] = ()
    connects: tuple[Connect, ...] = ()
    connects_unwritten: int = 0
    """The number of attempts beyond those recorded in ``connects``."""
    rates: Mapping[str, RateBuckets] = field(default_factory=dict)
    """The rates of each ``TrafficKind``."""
    window: tuple[float, float] = (0.0, 0.0)
    """The monotonic times at which the measurement began and ended."""
    latencies: Mapping[str, LatenciesBySecond] = field(default_factory=dict)
    """The latencies of each ``TrafficKind``. A message without a confirm or delivery has none."""
    is_broken_off: bool = False
    """Whether the workload was aborted, so that the queues were not searched for missing messages."""
    activity: tuple[Interval, ...] = ()
    faults: tuple[Interval, ...] = ()
    """The faults during which this workload must have been active for its stalls to be meaningful."""
    grace_periods: tuple[Interval, ...] = ()
    """When a stop of the whole cluster waited for a broker that it then killed. Time limits do not count these."""
    redeliveries: tuple[Redeliveries, ...] = ()
    session_ends: tuple[float, ...] = ()
    """The seconds in which a consumer's subscription ended, so that its last acknowledgements may have been lost."""
    disturbances: tuple[Interval, ...] = ()
    """Every fault and other change that may have disturbed the stack. Unlike ``faults``, they are never filtered."""
    longest_delay: float = 0.0
    """The longest time from publishing a message to its delivery, as far as its consumer was running, in seconds."""
    at_risk: int | None = None
    """The most messages that one fault put at risk (see ``scenarios.at_risk``), or None if none was counted."""

    @property
    def why_undecided(self) -> str:
        """Return why the fate of the ``unseen`` messages is unknown, or an empty string if there are none."""
        queues = sorted({stream.queue for stream in self.streams if stream.unseen.count()})
        if not queues:
            return ""
        if self.is_broken_off:
            return "the scenario was aborted"
        names = ", ".join(queues[:MOST_NAMED])
        if len(queues) > MOST_NAMED:
            names += f" and {len(queues) - MOST_NAMED} more"
        return f"{names} could not be drained"

    @staticmethod
    def from_dump(dump: Mapping[str, Any]) -> History:
        """Read the load client's answer to ``dump``."""
        start, end = dump["window"]
        return History(
            streams=tuple(Stream.of(stream) for stream in dump["streams"]),
            unexpected=Sample.of(dump["unexpected"]),
            left_over=int(dump.get("left_over", 0)),
            gaps=tuple(TrafficGap(*gap) for gap in dump["gaps"]),
            activity=tuple(Interval(*interval) for interval in dump.get("activity", ())),
            connects=tuple(Connect(**attempt) for attempt in dump["connects"]),
            connects_unwritten=int(dump.get("connects_unwritten", 0)),
            rates={kind: _read_rates(rows) for kind, rows in dump["rates"].items()},
            window=(float(start), float(end)),
            latencies={kind: _read_latencies(rows) for kind, rows in dump.get("latencies", {}).items()},
            redeliveries=tuple(Redeliveries(*row) for row in dump.get("redeliveries", ())),
            session_ends=tuple(dump.get("session_ends", ())),
            longest_delay=float(dump.get("longest_delay", 0.0)),
        )

    def with_more_in(self, queues: Collection[str]) -> History:
        """Mark the missing messages of these queues as ``unseen``, because the queues were not drained."""
        streams = tuple(_mark_unseen(stream) if stream.queue in queues else stream for stream in self.streams)
        return dataclasses.replace(self, streams=streams)

    def as_aborted(self) -> History:
        """Mark all missing messages as ``unseen``: they may have been in transit when the workload was aborted."""
        streams = tuple(_mark_unseen(stream) for stream in self.streams)
        return dataclasses.replace(self, streams=streams, is_broken_off=True)

    def only(self, wanted: Callable[[str], bool]) -> History:
        """Return the history without the messages and waits of the other streams, chosen by name."""
        other_names = [stream.name for stream in self.streams if not wanted(stream.name)]
        streams = tuple(stream for stream in self.streams if wanted(stream.name))
        return dataclasses.replace(self.without_waits_of(*other_names), streams=streams)

    def during(self, start: float, end: float) -> History:
        """Return the history with only the stalls and connection attempts that began in an interval."""
        gaps = tuple(gap for gap in self.gaps if start <= gap.start < end)
        # The window extends to the end of these stalls, as far as they were measured.
        _, measured_until = self.window
        gap_ends = [min(gap.end, measured_until) for gap in gaps]
        return dataclasses.replace(
            self,
            gaps=gaps,
            connects=tuple(connect for connect in self.connects if start <= connect.at < end),
            faults=tuple(fault for fault in self.faults if start <= fault.start < end),
            window=(start, max([end, *gap_ends])),
        )

    def without_waits_of(self, *roles: str) -> History:
        """Return the history without the stalls and connection attempts of these clients. Their messages are kept."""
        return dataclasses.replace(
            self,
            gaps=tuple(gap for gap in self.gaps if gap.role not in roles),
            activity=tuple(interval for interval in self.activity if interval.name not in roles),
            connects=tuple(connect for connect in self.connects if connect.role not in roles),
        )


def _mark_unseen(stream: Stream) -> Stream:
    return dataclasses.replace(stream, unseen=stream.unseen | stream.lost)


def _read_rates(rows: Iterable[Any]) -> RateBuckets:
    return tuple((float(start), int(count)) for start, count in rows)


def _read_latencies(rows: Iterable[Any]) -> LatenciesBySecond:
    latencies = []
    for second, steps in rows:
        histogram = tuple((int(microseconds), int(count)) for microseconds, count in steps)
        latencies.append((float(second), histogram))
    return tuple(latencies)
