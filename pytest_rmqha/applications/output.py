"""Accounts for messages from the ids in an application's output. Only the ids and the last lines are kept."""

from __future__ import annotations

import re
import threading
from collections import Counter, defaultdict, deque
from collections.abc import Mapping
from dataclasses import dataclass

from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.workload.history import MOST_GAPS, Gap, History, Stream

KEPT_LINES, MAX_LINE = 20, 500
MAX_ID = 200
BUCKET, SHORTEST_GAP = 0.2, 0.25
KINDS = {"sent": "publish", "received": "deliver"}


@dataclass(frozen=True)
class Missing:
    """The sent messages that have not been received. One is ``overtaken`` if a message sent after it has been."""

    overtaken: tuple[int, ...]
    trailing: tuple[int, ...]

    def __len__(self) -> int:
        return len(self.overtaken) + len(self.trailing)


class OutputLedger:
    """Records the output of an application's services. ``patterns`` maps (service, "sent" or "received") to an expression."""

    def __init__(self, patterns: Mapping[tuple[str, str], re.Pattern[str]]) -> None:
        self.patterns = patterns
        self.counts: Counter[tuple[str, str]] = Counter()
        self._lock = threading.Lock()
        self._lines: dict[str, deque[str]] = defaultdict(lambda: deque(maxlen=KEPT_LINES))
        self._sent: dict[str, int] = {}
        self._received: Counter[str] = Counter()
        self._rates: dict[str, Counter[int]] = {kind: Counter() for kind in KINDS.values()}
        self._last: dict[tuple[str, str], float] = {}
        self._gaps: list[Gap] = []
        self.reused_ids = 0

    @property
    def measures_loss(self) -> bool:
        return {label for _, label in self.patterns} == KINDS.keys()

    @property
    def sent(self) -> int:
        return len(self._sent)

    def add(self, service: str, line: str, at: float) -> None:
        with self._lock:
            self._lines[service].append(line[:MAX_LINE])
            for label in KINDS:
                pattern = self.patterns.get((service, label))
                for found in pattern.finditer(line) if pattern else ():
                    self._record(service, label, (found[found.lastindex or 0] or "")[:MAX_ID], at)

    def _record(self, service: str, label: str, identifier: str, at: float) -> None:
        if label == "sent":
            self.reused_ids += identifier in self._sent
            self._sent.setdefault(identifier, len(self._sent))
        else:
            self._received[identifier] += 1
        self.counts[service, label] += 1
        self._rates[KINDS[label]][int(at / BUCKET)] += 1
        last, self._last[service, label] = self._last.get((service, label), at), at
        if at - last >= SHORTEST_GAP and len(self._gaps) < MOST_GAPS:
            self._gaps.append(Gap(service, KINDS[label], last, at))

    def get_last_lines(self, service: str) -> list[str]:
        with self._lock:
            return list(self._lines[service])

    def find_missing(self, first: int) -> Missing:
        """Return the numbers of the missing messages among the ``first`` that were sent."""
        with self._lock:
            newest = max((number for name, number in self._sent.items() if name in self._received), default=-1)
            missing = [number for name, number in self._sent.items() if number < first and name not in self._received]
        return Missing(tuple(n for n in missing if n < newest), tuple(n for n in missing if n > newest))

    def get_ids(self, numbers: Bitmap, most: int) -> list[str]:
        with self._lock:
            return [name for name, number in self._sent.items() if numbers.test(number)][:most]

    def to_history(self, first: int, queue: str, window: tuple[float, float], late: Bitmap, unseen: Bitmap) -> History:
        """Return the history of the ``first`` messages. What the application logged as sent counts as confirmed."""
        with self._lock:
            times = [self._received[name] for name in list(self._sent)[:first]]
            open_gaps = (Gap(service, KINDS[label], at, window[1]) for (service, label), at in self._last.items())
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
