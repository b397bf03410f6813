"""The record of every message: whether it was published, how the broker answered, and whether it was delivered.

It uses only the standard library, because it runs in the load client. With one bit per message and state, ten million
messages take a few megabytes. A delivery is recorded before it is acknowledged.

A *stream* is the numbered messages of one publisher. RabbitMQ's queue type of that name is called a *stream queue*.
A *session* is one subscription of a consumer. A *sweep* fetches what is still in the queues after the workload.
"""

from __future__ import annotations

import base64
import math
import time
import zlib
from array import array
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterator
from typing import Any

from . import message

MOST_EXAMPLES = 20
EXAMPLE_LENGTH = 80  # bytes of an unexpected message
TIMES_ADDED_AT_ONCE = 1024  # so that the array of delivery times rarely has to grow
MOST_PERIODS = 20_000  # of redeliveries
MIN_GROWTH = 64  # bytes by which a bitmap grows

MessageId = tuple[str, int]  # the stream and the number
QueueId = tuple[str, str]  # the vhost and the name


class Bitmap:
    """A growing set of non-negative integers. Each is stored as bit ``number & 7`` of byte ``number >> 3``."""

    __slots__ = ("_bits",)

    def __init__(self, bits: bytes | bytearray = b"") -> None:
        self._bits = bytearray(bits)

    def set(self, number: int) -> None:
        byte = number >> 3
        if byte >= len(self._bits):
            needed = byte + 1 - len(self._bits)
            usual_growth = len(self._bits) // 2 + MIN_GROWTH
            self._bits.extend(bytes(max(needed, usual_growth)))
        self._bits[byte] |= 1 << (number & 7)

    def add(self, number: int) -> bool:
        """Set the number, and return whether it was new."""
        byte = number >> 3
        bit = 1 << (number & 7)
        if byte >= len(self._bits) or not self._bits[byte] & bit:
            self.set(number)
            return True
        return False

    def clear(self, number: int) -> None:
        if self.test(number):
            self._bits[number >> 3] &= ~(1 << (number & 7))

    def test(self, number: int) -> bool:
        byte = number >> 3
        return byte < len(self._bits) and bool(self._bits[byte] & (1 << (number & 7)))

    def count(self) -> int:
        return int.from_bytes(self._bits, "little").bit_count()

    def ones(self) -> Iterator[int]:
        """Yield the numbers in ascending order."""
        for index, byte in enumerate(self._bits):
            if byte:
                for bit in range(8):
                    if byte & (1 << bit):
                        yield index * 8 + bit

    def _as_int(self) -> int:
        return int.from_bytes(self._bits, "little")

    @classmethod
    def _from_int(cls, value: int) -> Bitmap:
        return cls(value.to_bytes((value.bit_length() + 7) // 8, "little"))

    @classmethod
    def first(cls, count: int) -> Bitmap:
        """Return the set of all numbers below ``count``."""
        return cls._from_int((1 << count) - 1)

    @classmethod
    def of(cls, *numbers: int) -> Bitmap:
        bitmap = cls()
        for number in numbers:
            bitmap.set(number)
        return bitmap

    def __and__(self, other: Bitmap) -> Bitmap:
        return self._from_int(self._as_int() & other._as_int())

    def __or__(self, other: Bitmap) -> Bitmap:
        return self._from_int(self._as_int() | other._as_int())

    def __sub__(self, other: Bitmap) -> Bitmap:
        return self._from_int(self._as_int() & ~other._as_int())

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Bitmap) and self._as_int() == other._as_int()

    def __hash__(self) -> int:
        return hash(self._as_int())

    def __repr__(self) -> str:
        return f"<Bitmap of {self.count()}>"

    def to_text(self) -> str:
        return base64.b64encode(zlib.compress(bytes(self._bits), 1)).decode()

    @classmethod
    def from_text(cls, text: str) -> Bitmap:
        return cls(zlib.decompress(base64.b64decode(text)))


class SampledCount:
    """A count with at most 20 examples."""

    __slots__ = ("count", "examples")

    def __init__(self) -> None:
        self.count = 0
        self.examples: list[Any] = []

    def add(self, example: Any) -> None:
        self.count += 1
        if len(self.examples) < MOST_EXAMPLES:
            self.examples.append(example)

    def dump(self) -> dict[str, Any]:
        return {"count": self.count, "examples": self.examples}


class StreamLedger:
    """The record of one publisher's messages, numbered from 0. ``workload.history.Stream`` explains its sets.

    A returned message counts as returned even though it is also acknowledged. ``owed`` messages were delivered to a
    consumer that died without acknowledging them, so the broker must redeliver them.
    """

    MAPS = ("confirmed", "nacked", "returned", "delivered", "repeated", "republished", "late", "owed")

    def __init__(self, name: str, queue: str, load: str = "") -> None:
        self.name = name
        self.queue = queue
        self.load = load
        self.attempted = 0
        self.confirmed = Bitmap()
        self.nacked = Bitmap()
        self.returned = Bitmap()
        self.delivered = Bitmap()
        self.repeated = Bitmap()  # delivered more than once
        self.republished = Bitmap()  # published more than once
        self.late = Bitmap()  # found by a sweep
        self.owed = Bitmap()
        self.unflagged = SampledCount()  # duplicates without the redelivered flag
        self.altered = SampledCount()  # delivered with another body than was published
        self.misrouted = SampledCount()  # delivered from a queue that they were not published to
        self.forwarded = SampledCount()  # likewise, but a named exchange may have had a binding for that queue
        self.late_originals: Counter[int] = Counter()
        """The first deliveries that a redelivery has overtaken, by the second of that redelivery."""
        self.out_of_order = SampledCount()
        self.compared = 0  # the deliveries whose order was checked
        self.counts = {"confirmed": 0, "nacked": 0, "returned": 0, "delivered": 0}  # cheaper than counting bits
        self._highest_new: dict[tuple[str, int], int] = {}  # the highest number, by consumer and publishing channel
        self._redelivered_first: dict[int, tuple[str, float]] = {}
        """The consumer and the time of each message whose first arrival had the flag."""
        self._channel_starts: list[int] = []  # the first number that each channel published
        self._delivered_at = array("I")  # the second of each message's latest delivery, by its number

    def attempt(self) -> int:
        """Count a new message, and return its number."""
        number = self.attempted
        self.attempted += 1
        return number

    def confirm(self, number: int) -> bool:
        """Record a confirm, and return whether it counts. It does not for a returned message or a repeated confirm."""
        if self.counts["returned"] and self.returned.test(number):  # the count usually saves the lookup
            return False
        if not self.confirmed.add(number):
            return False
        self.counts["confirmed"] += 1
        return True

    def nack(self, number: int) -> None:
        self.nacked.set(number)
        self.counts["nacked"] += 1

    def record_return(self, number: int) -> None:
        """Record a basic.return for an unroutable message."""
        self.returned.set(number)
        self.counts["returned"] += 1

    def republish(self, number: int) -> None:
        """Record that a message is published again, so that a duplicate is not attributed to the broker."""
        self.republished.set(number)

    def new_channel(self) -> None:
        """Record that the following messages are published on a new channel."""
        self._channel_starts.append(self.attempted)

    def deliver(self, number: int, redelivered: bool, consumer: str = "", subscribed_at: float = math.inf) -> bool:
        """Record a delivery, and return whether it is the first of this message.

        ``subscribed_at`` is the monotonic time at which the consumer's subscription began.
        """
        claims_to_be_new = not redelivered and not self.republished.test(number)
        is_first = self.delivered.add(number)
        self._record_delivery_time(number)
        if is_first:
            self.counts["delivered"] += 1
            if redelivered:
                self._redelivered_first[number] = (consumer, time.monotonic())
        else:
            self.repeated.set(number)
            self.owed.clear(number)
            if claims_to_be_new and not self._accept_late_original(number, consumer, subscribed_at):
                self.unflagged.add(number)

        if claims_to_be_new:
            self._check_order(number, consumer)
        return is_first

    def _record_delivery_time(self, number: int) -> None:
        if number >= len(self._delivered_at):
            self._delivered_at.extend([0] * (number - len(self._delivered_at) + TIMES_ADDED_AT_ONCE))
        self._delivered_at[number] = int(time.monotonic())

    def get_delivery_time(self, number: int) -> int:
        """Return the second of the message's latest delivery, or 0 if it has had none."""
        return self._delivered_at[number] if number < len(self._delivered_at) else 0

    def _accept_late_original(self, number: int, consumer: str, subscribed_at: float) -> bool:
        """Return whether a delivery without the flag is the broker's first, which its redelivery has overtaken.

        A consumer on an isolated broker gets it only when the partition ends. By then, the queue has given up that
        consumer, and has delivered the message to another with the flag. There is one first delivery at most.
        """
        if number not in self._redelivered_first:
            return False
        other_consumer, redelivered_at = self._redelivered_first.pop(number)
        is_original = consumer != other_consumer and subscribed_at < redelivered_at
        if is_original:
            self.late_originals[math.floor(redelivered_at)] += 1
        return is_original

    def _check_order(self, number: int, consumer: str) -> None:
        """Record the message as out of order if this consumer has received a later one from the same channel.

        That is all that AMQP 0-9-1 (4.7) guarantees: messages sent after a reconnection may overtake earlier ones.
        """
        self.compared += 1
        publishing_channel = bisect_right(self._channel_starts, number)
        route = (consumer, publishing_channel)
        if number >= self._highest_new.get(route, number):
            self._highest_new[route] = number
        else:
            self.out_of_order.add(number)

    def unanswered(self) -> Bitmap:
        """Return the messages that the broker has neither confirmed, nacked nor returned."""
        return Bitmap.first(self.attempted) - self.confirmed - self.nacked - self.returned

    def missing(self) -> Bitmap:
        """Return the confirmed messages that are undelivered or owed, and were not found by a sweep."""
        consumed = self.delivered - self.owed
        return self.confirmed - consumed - self.late

    def dump(self) -> dict[str, Any]:
        maps = {name: getattr(self, name).to_text() for name in self.MAPS}
        return {
            "name": self.name,
            "queue": self.queue,
            "attempted": self.attempted,
            **maps,
            "unflagged": self.unflagged.dump(),
            "altered": self.altered.dump(),
            "misrouted": self.misrouted.dump(),
            "forwarded": self.forwarded.dump(),
            "late_originals": [[second, count] for second, count in self.late_originals.copy().items()],
            "out_of_order": self.out_of_order.dump(),
            "compared": self.compared,
        }


class Ledger:
    """All streams of a workload, and the deliveries of messages that it never published.

    Each message carries the token of its workload, and ``load`` is this one's. The messages of earlier workloads are
    counted only as left over: a broker can enqueue an unconfirmed message after its queue has been purged.

    A consumer may ``hold`` messages without acknowledging them. If it calls ``acknowledge_held``, they are done with.
    If ``end_session`` comes first, the broker *owes* them: they count as missing until they ``arrive`` again.
    """

    def __init__(self, load: str = "") -> None:
        self.load = load
        self._began_at = time.monotonic()
        self.streams: dict[str, StreamLedger] = {}
        self.unexpected = SampledCount()
        self.left_over = 0
        self.offsets: dict[QueueId, int] = {}
        """The next offset to read in each stream queue, by vhost and name."""
        self.caught_up: set[QueueId] = set()
        """The stream queues in which a consumer has reached this workload's messages, by vhost and name."""
        self._holders: dict[MessageId, str] = {}  # the session that holds each unacknowledged message
        self._only_held: set[MessageId] = set()  # the messages that only holding consumers have received
        self._redeliveries: Counter[tuple[int, int, int]] = Counter()
        """The acknowledged messages that came back, by the seconds of publishing, return and previous delivery."""
        self._session_ends: set[int] = set()  # the seconds in which a session ended

    def stream(self, name: str, queue: str) -> StreamLedger:
        """Return the ledger of this stream, and create it if it is new."""
        if name not in self.streams:
            self.streams[name] = StreamLedger(name, queue, self.load)
        return self.streams[name]

    def count_totals(self, queue: str | None = None) -> tuple[int, int]:
        """Return (confirmed, delivered), summed over all streams or those of one queue."""
        confirmed = 0
        delivered = 0
        for stream in list(self.streams.values()):  # a copy, because another thread may add a stream
            if queue is None or stream.queue == queue:
                confirmed += stream.counts["confirmed"]
                delivered += stream.counts["delivered"]
        return confirmed, delivered

    def describe_unacknowledged(self) -> dict[str, dict[str, Any]]:
        """Return each stream's queue, and how many of its confirmed messages are undelivered or held."""
        descriptions = {}
        for name, stream in list(self.streams.items()):
            held = Bitmap.of(*(number for held_stream, number in self._holders if held_stream == name))
            unacknowledged = stream.missing() | (held & stream.confirmed)
            descriptions[name] = {"queue": stream.queue, "count": unacknowledged.count()}
        return descriptions

    def hold(self, stream: str, number: int, session: str, *, is_first: bool = True) -> None:
        """Record that this session holds the message unacknowledged, so that it is owed if the session dies.

        A message that another consumer has taken is exempt: a busy client may read its copy after the redelivery.
        """
        if is_first:
            self._only_held.add((stream, number))
        if (stream, number) in self._only_held:
            self._holders[stream, number] = session

    def take(self, stream: str, number: int) -> None:
        """Record that a consumer which acknowledges has received the message."""
        self._only_held.discard((stream, number))

    def owe(self, session: str) -> None:
        """Mark the messages that only this session holds as owed, until they are acknowledged or redelivered."""
        for stream, number in self._list_held_by(session):
            self.streams[stream].owed.set(number)

    def acknowledge_held(self, session: str) -> None:
        """Record that the session is alive and has acknowledged everything it held."""
        for stream, number in self._list_held_by(session):
            self.streams[stream].owed.clear(number)
            del self._holders[stream, number]

    def end_session(self, session: str) -> None:
        """Record that the session has ended, so that the broker owes the messages that it held."""
        self._session_ends.add(math.floor(time.monotonic()))
        self.owe(session)
        for message_id in self._list_held_by(session):
            del self._holders[message_id]

    def _list_held_by(self, session: str) -> list[MessageId]:
        return [
            (stream, number)
            for (stream, number), holder in self._holders.items()
            if holder == session and stream in self.streams
        ]

    def _record_unexpected(self, text: bytes) -> None:
        self.unexpected.add(text[:EXAMPLE_LENGTH].decode(errors="replace"))

    def arrive(
        self,
        stream: str,
        number: int,
        redelivered: bool,
        text: bytes,
        consumer: str = "",
        load: str = "",
        subscribed_at: float = math.inf,
    ) -> bool:
        """Record a delivery, and return whether it is the first of a published message.

        ``text`` is its body, if that is known. It is kept as an example if this workload never published the message.
        """
        if self._is_left_over(load, text):
            self.left_over += 1
            return False
        if self._holders:
            self._holders.pop((stream, number), None)

        if not self._has_published(stream, number, load):
            self._record_unexpected(text)
            return False
        self._check_body(stream, number, text)
        delivered_before = self.streams[stream].get_delivery_time(number)
        is_first = self.streams[stream].deliver(number, redelivered, consumer, subscribed_at)
        if redelivered and not is_first:
            self._record_redelivery(stream, number, text, delivered_before)
        return is_first

    def _check_body(self, stream: str, number: int, text: bytes) -> None:
        if text and not message.is_intact(text):
            self.streams[stream].altered.add(number)

    def _record_redelivery(self, stream: str, number: int, text: bytes, delivered_before: int) -> None:
        """Record when a message came back, unless it was never acknowledged or was published twice."""
        if (stream, number) in self._only_held or self.streams[stream].republished.test(number):
            return
        published_at = message.parse(text).at / 1e6
        period = (math.floor(published_at), math.ceil(time.monotonic()), delivered_before)
        if period in self._redeliveries or len(self._redeliveries) < MOST_PERIODS:
            self._redeliveries[period] += 1

    def record_source(self, stream: str, number: int, queue: str) -> None:
        """Record the queue that has delivered a message which was published straight to its stream's queue."""
        if stream in self.streams and queue != self.streams[stream].queue:
            self.streams[stream].misrouted.add(f"{number} from queue {queue}")

    def record_forwarding(self, stream: str, number: int, queue: str, exchange: str) -> None:
        """Record the queue that has delivered a message which came through a named exchange."""
        if stream in self.streams and queue != self.streams[stream].queue:
            self.streams[stream].forwarded.add(f"{number} from queue {queue}, through exchange {exchange}")

    def record_stray(self, published_to: str, queue: str) -> None:
        """Record that a queue has delivered another workload's message, which was never meant for that queue."""
        self.unexpected.add(f"another workload's message for queue {published_to}, from queue {queue}")

    def record_swept(self, stream: str, number: int, text: bytes, load: str = "") -> None:
        """Record a message that was found in a queue, instead of being delivered to its consumer."""
        if self._is_left_over(load, text):
            self.left_over += 1
        elif self._has_published(stream, number, load):
            self._check_body(stream, number, text)
            self.streams[stream].late.set(number)
        else:
            self._record_unexpected(text)

    def _is_left_over(self, token: str, text: bytes) -> bool:
        """Return whether another workload sent the message before this one began, possibly from another process."""
        if token == self.load or not message.is_intact(text):
            return False
        sent = message.parse(text)
        return bool(sent.load) and sent.at / 1e6 < self._began_at

    def _has_published(self, stream: str, number: int, token: str) -> bool:
        if token != self.load or stream not in self.streams:
            return False
        return 0 <= number < self.streams[stream].attempted

    def dump(self) -> dict[str, Any]:
        redeliveries = []
        for (published, redelivered, delivered), count in self._redeliveries.copy().items():
            redeliveries.append([published, redelivered, count, delivered])
        return {
            "streams": [stream.dump() for stream in self.streams.values()],
            "unexpected": self.unexpected.dump(),
            "left_over": self.left_over,
            "redeliveries": redeliveries,
            "session_ends": sorted(self._session_ends.copy()),
        }
