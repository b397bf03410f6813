"""Accounts for messages from the ids in an application's output. Only the ids and the last lines are kept.

Messages are numbered in the order in which their ids were first logged as sent. If 0 to 4 were sent, and 0, 1 and 3
received, then 2 is *overtaken* and 4 is *trailing*. In a *fan-out*, several services each get every message.
"""

from __future__ import annotations

import re
import threading
from collections import Counter, defaultdict, deque
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from pytest_rmqha.base.masking.known import clean, clean_log
from pytest_rmqha.base.user_patterns import PatternTimeout, UserPattern
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.checkers.messages.delivery import APPLICATION_LOSS, nothing_confirmed_is_lost
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.workload.history import MOST_GAPS, History, Stream, TrafficGap, TrafficKind

KEPT_LINES = 20
SHOWN_LENGTH = 500
KEPT_LENGTH = 4000
"""More of a line is kept than is shown, because a secret that has been cut in two cannot be masked."""
QUOTED_LINES = 4
QUOTED_LENGTH = 200
COLOUR = re.compile(r"\x1b\[[0-9;]*m")  # ESC[1;31m
FEWEST_SHARED = 3
"""A service is taken for a receiver of a fan-out only if another one got this many of its messages too."""
MAX_ID_LENGTH = 200
BUCKET = 0.2
"""Seconds over which messages are counted for the history's rates."""
SHORTEST_GAP = 0.25
"""Seconds without a logged message that count as a gap in the traffic."""

# The labels rmqha.sent and rmqha.received, whose expressions find the ids in a service's output.
SENT = "sent"
RECEIVED = "received"
KINDS = {SENT: TrafficKind.PUBLISH, RECEIVED: TrafficKind.DELIVER}
"""The history's kind of traffic for each label."""


@dataclass(frozen=True)
class Missing:
    """The numbers of sent messages that are not accounted for."""

    overtaken: tuple[int, ...] = ()
    """Not received, although every receiver has logged a later message."""
    trailing: tuple[int, ...] = ()
    """Not received, and not overtaken."""
    partial: tuple[int, ...] = ()
    """Received less often than sent, or not by every receiver of a fan-out."""

    def __len__(self) -> int:
        return len(self.overtaken) + len(self.trailing) + len(self.partial)


class NotProvenLost(NamedTuple):
    """The numbers of the missing messages that do not count as lost."""

    late: Bitmap  # still in a queue
    unseen: Bitmap  # their fate is unknown


class OutputLedger:
    """Records the output of an application's services. Lines may be added from several threads.

    ``patterns`` maps (service, "sent" or "received") to the expression that finds message ids. ``counts`` has the same
    keys, and holds the number of matches.
    """

    def __init__(self, patterns: Mapping[tuple[str, str], UserPattern]) -> None:
        self.patterns = patterns
        self.timeout: PatternTimeout | None = None  # from then on, ids were missed
        self.counts: Counter[tuple[str, str]] = Counter()
        self._lock = threading.Lock()
        self._lines: dict[str, deque[str]] = defaultdict(lambda: deque(maxlen=KEPT_LINES))
        self._sent: Counter[str] = Counter()  # by id; the position of an id is its number
        self._received: dict[str, Counter[str]] = defaultdict(Counter)  # by service, then by id
        self._fan_out_receivers: list[str] = []
        self._rates: dict[str, Counter[int]] = {kind: Counter() for kind in KINDS.values()}
        self._last_logged_at: dict[tuple[str, str], float] = {}
        self._gaps: list[TrafficGap] = []

    @property
    def measures_loss(self) -> bool:
        """Whether there are expressions for both sent and received messages."""
        return {label for _, label in self.patterns} == KINDS.keys()

    @property
    def reused_ids(self) -> int:
        """How often an id was logged as sent that had been logged before."""
        with self._lock:
            return self._sent.total() - len(self._sent)

    def add(self, service: str, line: str, at: float) -> None:
        """Record a line of output, and the message ids in it."""
        line = COLOUR.sub("", line)
        with self._lock:
            self._lines[service].append(line[:KEPT_LENGTH])
            for label in KINDS:
                pattern = self.patterns.get((service, label))
                if pattern is None:
                    continue
                try:
                    identifiers = pattern.find_all(line)
                except PatternTimeout as timeout:
                    self.timeout = timeout
                    continue
                for identifier in identifiers:
                    self._record(service, label, identifier[:MAX_ID_LENGTH], at)

    def _record(self, service: str, label: str, identifier: str, at: float) -> None:
        if label == SENT:
            self._sent[identifier] += 1
        else:
            self._received[service][identifier] += 1
        self.counts[service, label] += 1
        self._rates[KINDS[label]][int(at / BUCKET)] += 1

        last = self._last_logged_at.get((service, label), at)
        self._last_logged_at[service, label] = at
        if at - last >= SHORTEST_GAP and len(self._gaps) < MOST_GAPS:
            self._gaps.append(TrafficGap(role=service, kind=KINDS[label], start=last, end=at))

    def get_last_lines(self, service: str) -> list[str]:
        """Return the last lines of a service, with secrets masked."""
        with self._lock:
            lines = list(self._lines[service])
        return [clean_log(line)[:SHOWN_LENGTH] for line in lines]

    def format_log(self, service: str) -> str:
        """Return a sentence that quotes the last few lines of a service."""
        lines = [truncate(line.strip(), QUOTED_LENGTH) for line in self.get_last_lines(service) if line.strip()]
        if not lines:
            return f"{service} logged nothing"
        quotation = " | ".join(lines[-QUOTED_LINES:])
        return f"{service} last logged “{quotation}”"

    def learn_fan_out(self, services: Collection[str]) -> None:
        """Remember which of these services have so far missed no message, although others got the same ones."""
        with self._lock:
            for service in self._received.keys() & services:
                if self._gets_every_message(service):
                    self._fan_out_receivers.append(service)

    def _gets_every_message(self, service: str) -> bool:
        """Return whether the service has received an unbroken run of messages, some of which others got too."""
        received = self._received[service]
        numbers = [number for number, identifier in enumerate(self._sent) if identifier in received]
        if not numbers:
            return False
        is_consecutive = len(numbers) == numbers[-1] - numbers[0] + 1
        shared = [identifier for identifier in received if len(self._count_receipts(identifier)) > 1]
        return is_consecutive and len(shared) >= FEWEST_SHARED

    def count_sent(self) -> list[int]:
        """Return how often each id has been logged as sent. A message's number is its index."""
        with self._lock:
            return list(self._sent.values())

    def find_missing(self, sent: Sequence[int]) -> Missing:
        """Return what is missing of the messages in an earlier result of ``count_sent``."""
        absent = []
        partial = []
        newest: dict[str, int] = {}  # the highest number that each service has received
        with self._lock:
            for number, identifier in enumerate(self._sent):
                receipts = self._count_receipts(identifier)
                for service in receipts:
                    newest[service] = number
                if number >= len(sent):  # sent since the count, so it may still be in transit
                    continue
                if not receipts:
                    absent.append(number)
                    continue
                lacks_copies = sum(receipts.values()) < sent[number]
                if lacks_copies or self._is_skipped(receipts, started=newest.keys()):
                    partial.append(number)

        reached_by_all = min(newest.values(), default=-1)  # if nothing was received, even number 0 is trailing
        return Missing(
            overtaken=tuple(number for number in absent if number < reached_by_all),
            trailing=tuple(number for number in absent if number > reached_by_all),
            partial=tuple(partial),
        )

    def _is_skipped(self, receipts: Collection[str], started: Collection[str]) -> bool:
        """Return whether a receiver of a fan-out has missed a message.

        It is owed nothing from before its first message, when its queue may not have existed.
        """
        return any(service in started and service not in receipts for service in self._fan_out_receivers)

    def _count_receipts(self, identifier: str) -> dict[str, int]:
        """Return how often each service has logged this id as received."""
        return {service: counts[identifier] for service, counts in self._received.items() if identifier in counts}

    def get_ids(self, numbers: Bitmap, most: int) -> list[str]:
        """Return the ids of the first ``most`` of these message numbers."""
        with self._lock:
            return [identifier for number, identifier in enumerate(self._sent) if numbers.test(number)][:most]

    def to_history(
        self, sent_count: int, queue: str, window: tuple[float, float], late: Bitmap, unseen: Bitmap
    ) -> History:
        """Return the history of the first ``sent_count`` messages. What was logged as sent counts as confirmed."""
        with self._lock:
            deliveries = [self._count_deliveries(identifier) for identifier in list(self._sent)[:sent_count]]
            gaps = self._list_gaps(until=window[1])
            rates = {kind: self._list_rates(kind) for kind in self._rates}

        delivered = [number for number, count in enumerate(deliveries) if count > 0]
        repeated = [number for number, count in enumerate(deliveries) if count > 1]
        stream = Stream(
            name="application",
            queue=queue,
            attempted=sent_count,
            confirmed=Bitmap.first(sent_count),
            delivered=Bitmap.of(*delivered),
            repeated=Bitmap.of(*repeated),
            late=late,
            unseen=unseen,
        )
        return History((stream,), gaps=gaps, rates=rates, window=window)

    def _count_deliveries(self, identifier: str) -> int:
        counts = self._count_receipts(identifier).values()
        # Where services get a copy each, only a repetition within one of them is a duplicate.
        return max(counts, default=0) if self._fan_out_receivers else sum(counts)

    def _list_gaps(self, until: float) -> tuple[TrafficGap, ...]:
        """Return the recorded gaps, and those that are still open at ``until``."""
        gaps = list(self._gaps)
        for (service, label), at in self._last_logged_at.items():
            open_gap = TrafficGap(role=service, kind=KINDS[label], start=at, end=until)
            if open_gap.seconds >= SHORTEST_GAP:
                gaps.append(open_gap)
        return tuple(gaps)

    def _list_rates(self, kind: str) -> tuple[tuple[float, int], ...]:
        return tuple((bucket * BUCKET, count) for bucket, count in sorted(self._rates[kind].items()))


def explain_missing(missing: Missing, queued: int, *, is_working: bool) -> NotProvenLost:
    """Return the messages that are still queued, and those whose fate is unknown. The other missing ones are lost.

    ``queued`` is the fewest messages that the queues have held since the last of these was sent.
    """
    overtaken = Bitmap.of(*missing.overtaken)
    trailing = Bitmap.of(*missing.trailing)
    partial = Bitmap.of(*missing.partial)
    if not queued:
        # The queues were empty, so the overtaken messages are lost.
        # A working consumer may hold the trailing ids in its output buffer.
        unknown = (partial | trailing) if is_working else partial
        return NotProvenLost(late=Bitmap(), unseen=unknown)

    # The queues were never empty, so any missing message may be in them, and none is proven lost.
    trailing_are_queued = not is_working and len(missing.trailing) <= queued
    late = trailing if trailing_are_queued else Bitmap()
    all_missing = overtaken | trailing | partial
    return NotProvenLost(late=late, unseen=all_missing - late)


def check_loss(history: History, missing: Missing, lost_ids: Sequence[str], reused_ids: int) -> Verdict:
    """Check that no message logged as sent was lost. Undecided if the logged ids do not identify messages."""
    (stream,) = history.streams
    are_ids_unique_enough = reused_ids <= stream.attempted / 2
    if not stream.delivered.count() or not are_ids_unique_enough:
        return report_unmeasured(_describe_unusable_ids(stream, reused_ids))

    reason = _describe_loss(stream, missing, lost_ids)
    return replace(nothing_confirmed_is_lost(history), checker=APPLICATION_LOSS, reason=reason, evidence=())


def _describe_unusable_ids(stream: Stream, reused_ids: int) -> str:
    distinct_ids = format_count(stream.attempted, "distinct id")
    counts = f"{distinct_ids} logged as sent, {stream.delivered.count()} of them as received"
    if reused_ids:
        counts += f", {format_count(reused_ids, 'repetition')} among those sent"
    return f"{counts}. rmqha.sent and rmqha.received must pick the same unique ids"


def _describe_loss(stream: Stream, missing: Missing, lost_ids: Sequence[str]) -> str:
    messages = format_count(stream.attempted, "message")
    reason = f"{stream.lost.count()} of {messages} that the application logged as sent were lost"
    if lost_ids:
        reason += f", first {clean(', '.join(lost_ids))}"
    reason += f"; {stream.late.count()} still queued, {stream.repeated.count()} duplicated"
    unseen = stream.unseen.count() - len(missing.partial)  # the partial ones get a clause of their own
    if unseen:
        reason += f"; {unseen} not received, which may be in a backlog, a dead-letter queue or an output buffer"
    if missing.partial:
        reason += (
            f"; {len(missing.partial)} may be lost: received less often than logged as sent, "
            "or missed by a service that got every message before the fault"
        )
    return reason


def report_unmeasured(why: str) -> Verdict:
    return Verdict(Outcome.UNDECIDED, APPLICATION_LOSS, f"loss was not measured: {why}")
