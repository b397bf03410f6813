"""The immutable record of a workload, which checkers evaluate: messages, stalls, connection attempts and rates."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

from pytest_rmqha.client.ledger import Bitmap

MOST_GAPS = 20_000
"""The number of gaps at which the load client stops recording them."""
MOST_NAMED = 3
"""The number of queues that a message names."""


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
    republished: Bitmap = field(default_factory=Bitmap)
    late: Bitmap = field(default_factory=Bitmap)
    owed: Bitmap = field(default_factory=Bitmap)
    unflagged: Sample = Sample()
    out_of_order: Sample = Sample()
    unseen: Bitmap = field(default_factory=Bitmap)
    """Confirmed but undelivered messages that may still be in a queue that was not drained. They do not count as lost."""

    @property
    def unknown(self) -> Bitmap:
        """Return the messages whose connection closed before the broker answered."""
        return Bitmap.first(self.attempted) - self.confirmed - self.nacked - self.returned

    @property
    def lost(self) -> Bitmap:
        """Return the confirmed messages that were neither delivered nor found ``late`` by a sweep of the queue.

        This includes ``owed`` messages: delivered to a consumer that died without acknowledging them, and never redelivered.
        """
        return self.confirmed - (self.delivered - self.owed) - self.late - self.unseen

    @property
    def recovered(self) -> Bitmap:
        return self.unknown & self.delivered

    @staticmethod
    def of(dump: Mapping[str, Any]) -> Stream:
        maps = {
            m: Bitmap.from_text(dump[m])
            for m in ("confirmed", "nacked", "returned", "delivered", "repeated", "republished")
        }
        return Stream(
            dump["name"],
            dump["queue"],
            int(dump["attempted"]),
            **maps,
            late=Bitmap.from_text(dump["late"]) if dump.get("late") else Bitmap(),
            owed=Bitmap.from_text(dump["owed"]) if dump.get("owed") else Bitmap(),
            unflagged=Sample.of(dump["unflagged"]),
            out_of_order=Sample.of(dump["out_of_order"]),
        )


@dataclass(frozen=True)
class TrafficGap:
    """An interval of at least 0.25 s without a confirm (``publish``) or a delivery (``deliver``), in monotonic seconds."""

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


IDLE, HELD, PROBER = "idle", "held", "prober"
QUIET_CLIENTS = (IDLE, HELD, PROBER)
"""The roles of the background clients that ``Workload.running`` starts."""


@dataclass(frozen=True)
class Connect:
    """One connection attempt, which began ``at`` and took ``seconds``."""

    role: str
    at: float
    seconds: float
    ok: bool
    error: str = ""
    peer: str = ""


@dataclass(frozen=True)
class History:
    """The record of one workload.

    ``rates`` maps a kind to (start, count) for buckets of 0.2 s. ``latencies`` maps a kind to (second in which the wait
    ended, pairs of µs and count), accurate to 3.2 %; messages without a confirm or delivery have none. ``connects_unwritten``
    counts the attempts that were not recorded, and ``left_over`` the deliveries of messages from an earlier workload.
    """

    streams: tuple[Stream, ...]
    unexpected: Sample = Sample()
    left_over: int = 0
    gaps: tuple[TrafficGap, ...] = ()
    connects: tuple[Connect, ...] = ()
    connects_unwritten: int = 0
    rates: Mapping[str, tuple[tuple[float, int], ...]] = field(default_factory=dict)
    window: tuple[float, float] = (0.0, 0.0)
    latencies: Mapping[str, tuple[tuple[float, tuple[tuple[int, int], ...]], ...]] = field(default_factory=dict)
    is_broken_off: bool = False
    """Whether the workload was aborted, so that the queues were not searched for missing messages."""
    activity: tuple[Interval, ...] = ()
    faults: tuple[Interval, ...] = ()
    """The faults during which this workload must have been active for its stalls to be meaningful."""

    @property
    def why_undecided(self) -> str:
        """Return why the fate of the ``unseen`` messages is unknown, or an empty string if there are none."""
        queues = sorted({stream.queue for stream in self.streams if stream.unseen.count()})
        if not queues:
            return ""
        if self.is_broken_off:
            return "the experiment was aborted"
        more = f" and {len(queues) - MOST_NAMED} more" if len(queues) > MOST_NAMED else ""
        return f"{', '.join(queues[:MOST_NAMED])}{more} could not be drained"

    @staticmethod
    def from_dump(dump: Mapping[str, Any]) -> History:
        return History(
            streams=tuple(Stream.of(s) for s in dump["streams"]),
            unexpected=Sample.of(dump["unexpected"]),
            left_over=int(dump.get("left_over", 0)),
            gaps=tuple(TrafficGap(*g) for g in dump["gaps"]),
            activity=tuple(Interval(*one) for one in dump.get("activity", ())),
            connects=tuple(Connect(**c) for c in dump["connects"]),
            connects_unwritten=int(dump.get("connects_unwritten", 0)),
            rates={kind: tuple((float(b), int(n)) for b, n in buckets) for kind, buckets in dump["rates"].items()},
            window=(float(dump["window"][0]), float(dump["window"][1])),
            latencies={
                kind: tuple((float(second), tuple((int(us), int(n)) for us, n in steps)) for second, steps in found)
                for kind, found in dump.get("latencies", {}).items()
            },
        )

    def with_more_in(self, queues: Collection[str]) -> History:
        """Mark the missing messages of these queues as ``unseen``, because the queues were not drained."""
        found = (dataclasses.replace(s, unseen=s.unseen | s.lost) if s.queue in queues else s for s in self.streams)
        return dataclasses.replace(self, streams=tuple(found))

    def broken_off(self) -> History:
        """Mark all missing messages as ``unseen``, because the workload was aborted while they may have been in transit."""
        found = (dataclasses.replace(s, unseen=s.unseen | s.lost) for s in self.streams)
        return dataclasses.replace(self, streams=tuple(found), is_broken_off=True)

    def only(self, wanted: Callable[[str], bool]) -> History:
        """Return the history without the messages and waits of the other streams, chosen by name."""
        others = self.without_waits_of(*(stream.name for stream in self.streams if not wanted(stream.name)))
        return dataclasses.replace(others, streams=tuple(stream for stream in self.streams if wanted(stream.name)))

    def during(self, start: float, end: float) -> History:
        """Return the history with only the stalls and connection attempts that began in an interval."""
        return dataclasses.replace(
            self,
            gaps=tuple(gap for gap in self.gaps if start <= gap.start < end),
            connects=tuple(connect for connect in self.connects if start <= connect.at < end),
            faults=tuple(fault for fault in self.faults if start <= fault.start < end),
            window=(start, max([end, *(min(g.end, self.window[1]) for g in self.gaps if start <= g.start < end)])),
        )

    def without_waits_of(self, *roles: str) -> History:
        """Return the history without the stalls and connection attempts of these clients. Their messages are kept."""
        return dataclasses.replace(
            self,
            gaps=tuple(gap for gap in self.gaps if gap.role not in roles),
            activity=tuple(one for one in self.activity if one.name not in roles),
            connects=tuple(connect for connect in self.connects if connect.role not in roles),
        )


Gap = TrafficGap  # the released name
