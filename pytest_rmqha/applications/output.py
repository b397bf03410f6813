"""Accounts for messages from the ids in an application's output. Only the ids and the last lines are kept."""

from __future__ import annotations

import re
import threading
from collections import Counter, defaultdict, deque
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.checkers.delivery import APPLICATION_LOSS, nothing_confirmed_is_lost
from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.masking.known import clean
from pytest_rmqha.waiting import truncate
from pytest_rmqha.workload.history import MOST_GAPS, History, Stream, TrafficGap

KEPT_LINES, KEPT_LENGTH, SHOWN_LENGTH = 20, 4000, 500
"""More of a line is kept than is shown, because a secret that has been cut in two cannot be masked."""
QUOTED_LINES, QUOTED_LENGTH = 4, 200
COLOUR = re.compile(r"\x1b\[[0-9;]*m")
FEWEST_SHARED = 3
MAX_ID = 200
BUCKET, SHORTEST_GAP = 0.2, 0.25
KINDS = {"sent": "publish", "received": "deliver"}


@dataclass(frozen=True)
class Missing:
    """The numbers of sent messages that are not accounted for.

    One is ``overtaken`` if every receiver has logged a later one, and otherwise ``trailing``. One is ``partial`` if it
    has been received, but less often than it was sent, or not by every receiver of a fan-out.
    """

    overtaken: tuple[int, ...] = ()
    trailing: tuple[int, ...] = ()
    partial: tuple[int, ...] = ()

    def __len__(self) -> int:
        return len(self.overtaken) + len(self.trailing) + len(self.partial)


class OutputLedger:
    """Records the output of an application's services. ``patterns`` maps (service, "sent" or "received") to an expression."""

    def __init__(self, patterns: Mapping[tuple[str, str], re.Pattern[str]]) -> None:
        self.patterns = patterns
        self.counts: Counter[tuple[str, str]] = Counter()
        self._lock = threading.Lock()
        self._lines: dict[str, deque[str]] = defaultdict(lambda: deque(maxlen=KEPT_LINES))
        self._sent: Counter[str] = Counter()
        self._received: dict[str, Counter[str]] = defaultdict(Counter)
        self._fanned_out: list[str] = []
        self._rates: dict[str, Counter[int]] = {kind: Counter() for kind in KINDS.values()}
        self._last: dict[tuple[str, str], float] = {}
        self._gaps: list[TrafficGap] = []

    @property
    def measures_loss(self) -> bool:
        return {label for _, label in self.patterns} == KINDS.keys()

    @property
    def reused_ids(self) -> int:
        with self._lock:
            return self._sent.total() - len(self._sent)

    def add(self, service: str, line: str, at: float) -> None:
        line = COLOUR.sub("", line)
        with self._lock:
            self._lines[service].append(line[:KEPT_LENGTH])
            for label in KINDS:
                pattern = self.patterns.get((service, label))
                for found in pattern.finditer(line) if pattern else ():
                    self._record(service, label, (found[found.lastindex or 0] or "")[:MAX_ID], at)

    def _record(self, service: str, label: str, identifier: str, at: float) -> None:
        (self._sent if label == "sent" else self._received[service])[identifier] += 1
        self.counts[service, label] += 1
        self._rates[KINDS[label]][int(at / BUCKET)] += 1
        last, self._last[service, label] = self._last.get((service, label), at), at
        if at - last >= SHORTEST_GAP and len(self._gaps) < MOST_GAPS:
            self._gaps.append(TrafficGap(service, KINDS[label], last, at))

    def get_last_lines(self, service: str) -> list[str]:
        """Return the last lines of a service, with secrets masked."""
        with self._lock:
            lines = list(self._lines[service])
        return [clean(line)[:SHOWN_LENGTH] for line in lines]

    def format_log(self, service: str) -> str:
        last = [truncate(line.strip(), QUOTED_LENGTH) for line in self.get_last_lines(service) if line.strip()]
        return f"{service} last logged “{' | '.join(last[-QUOTED_LINES:])}”" if last else f"{service} logged nothing"

    def learn_fan_out(self, services: Collection[str]) -> None:
        """Remember which of these services have so far missed no message, although others got the same ones."""
        with self._lock:
            for service in self._received.keys() & services:
                own = self._received[service]
                numbers = [number for number, name in enumerate(self._sent) if name in own]
                shared = sum(len(self._count_receipts(name)) > 1 for name in own)
                if numbers and shared >= FEWEST_SHARED and numbers[-1] - numbers[0] < len(numbers):
                    self._fanned_out.append(service)

    def count_sent(self) -> list[int]:
        """Return how often each id has been logged as sent. A message's number is its index."""
        with self._lock:
            return list(self._sent.values())

    def find_missing(self, sent: Sequence[int]) -> Missing:
        """Return what is missing of the messages in an earlier result of ``count_sent``."""
        absent, partial, newest = [], [], dict[str, int]()
        with self._lock:
            for number, name in enumerate(self._sent):
                receipts = self._count_receipts(name)
                newest |= dict.fromkeys(receipts, number)
                if number >= len(sent):
                    continue
                if not receipts:
                    absent.append(number)
                elif sum(receipts.values()) < sent[number] or self._is_skipped(receipts, newest):
                    partial.append(number)
        reached = min(newest.values(), default=-1)
        return Missing(tuple(n for n in absent if n < reached), tuple(n for n in absent if n > reached), tuple(partial))

    def _is_skipped(self, receipts: Collection[str], started: Collection[str]) -> bool:
        """A receiver of a fan-out is owed nothing from before its first message, when its queue may not have existed."""
        return any(service in started and service not in receipts for service in self._fanned_out)

    def _count_receipts(self, name: str) -> dict[str, int]:
        return {service: found[name] for service, found in self._received.items() if name in found}

    def get_ids(self, numbers: Bitmap, most: int) -> list[str]:
        with self._lock:
            return [name for number, name in enumerate(self._sent) if numbers.test(number)][:most]

    def to_history(self, first: int, queue: str, window: tuple[float, float], late: Bitmap, unseen: Bitmap) -> History:
        """Return the history of the ``first`` messages. What the application logged as sent counts as confirmed."""
        with self._lock:
            # Where services get a copy each, only a repetition within one of them is a duplicate.
            combine = max if self._fanned_out else sum
            times = [combine([0, *self._count_receipts(name).values()]) for name in list(self._sent)[:first]]
            open_gaps = (
                TrafficGap(service, KINDS[label], at, window[1]) for (service, label), at in self._last.items()
            )
            gaps = (*self._gaps, *(gap for gap in open_gaps if gap.seconds >= SHORTEST_GAP))
            rates = {
                kind: tuple((b * BUCKET, n) for b, n in sorted(found.items())) for kind, found in self._rates.items()
            }
        delivered, repeated = (Bitmap.of(*(n for n, count in enumerate(times) if count > least)) for least in (0, 1))
        sent = Bitmap.first(first)
        stream = Stream(
            "application", queue, first, sent, delivered=delivered, repeated=repeated, late=late, unseen=unseen
        )
        return History((stream,), gaps=gaps, rates=rates, window=window)


def explain_missing(missing: Missing, queued: int, *, is_working: bool) -> tuple[Bitmap, Bitmap]:
    """Return the messages that are still queued, and those whose fate is unknown. The other missing ones are lost.

    ``queued`` is the fewest messages that the queues have held since the last of these was sent.
    """
    overtaken, trailing, partial = (Bitmap.of(*part) for part in (missing.overtaken, missing.trailing, missing.partial))
    if not queued:
        # A working consumer may hold the trailing ids in its output buffer.
        return Bitmap(), partial | trailing if is_working else partial
    late = trailing if not is_working and len(missing.trailing) <= queued else Bitmap()
    return late, (overtaken | trailing | partial) - late


def check_loss(history: History, missing: Missing, lost_ids: Sequence[str], reused_ids: int) -> Verdict:
    (stream,) = history.streams
    if not stream.delivered.count() or reused_ids > stream.attempted / 2:
        counts = f"{format_count(stream.attempted, 'distinct id')} logged as sent, {stream.delivered.count()} of them as received"
        counts += f", {format_count(reused_ids, 'repetition')} among those sent" if reused_ids else ""
        return report_unmeasured(f"{counts}. rmqha.sent and rmqha.received must pick the same unique ids")
    reason = f"{stream.lost.count()} of {format_count(stream.attempted, 'message')} that the application logged as sent were lost"
    if lost_ids:
        reason += f", first {clean(', '.join(lost_ids))}"
    reason += f"; {stream.late.count()} still queued, {stream.repeated.count()} duplicated"
    if unseen := stream.unseen.count() - len(missing.partial):
        reason += f"; {unseen} not received, which may be in a backlog, a dead-letter queue or an output buffer"
    if missing.partial:
        reason += f"; {len(missing.partial)} may be lost: received less often than logged as sent, or missed by a service that got every message before the fault"
    return replace(nothing_confirmed_is_lost(history), checker=APPLICATION_LOSS, reason=reason, evidence=())


def report_unmeasured(why: str) -> Verdict:
    return Verdict(Outcome.UNDECIDED, APPLICATION_LOSS, f"loss was not measured: {why}")
