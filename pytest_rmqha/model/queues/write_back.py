"""The recovery point of a queue that leaves it to the kernel to write its messages, as a stream does."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable

from pytest_rmqha.model.queues.queue import Queue, RecoveryPoint, find_recovery_point

WRITEBACK = 35.0
"""Seconds within which Linux writes cached data by default: ``dirty_expire_centisecs`` and one more interval."""
SUGGESTED_SECONDS = 60
"""``WRITEBACK``, and a margin for a busy disk and for the time that a run takes to cut the power."""
SUGGESTED_REASON = "a stream does not sync"


def is_write_back_accepted(points: Iterable[RecoveryPoint], queue: Queue) -> bool:
    """Return whether the queue has an agreed recovery point that is long enough for the kernel's write-back."""
    point = find_recovery_point(points, queue.vhost, queue.name)
    return point is not None and point.seconds >= WRITEBACK


def format_recovery_point(queue: Queue) -> str:
    """Return an entry of ``recovery_points`` for this queue alone, as YAML on one line."""
    pattern = _quote(f"^{re.escape(queue.name)}$")
    vhost = _quote(queue.vhost)
    return f"{{pattern: {pattern}, vhost: {vhost}, seconds: {SUGGESTED_SECONDS}, reason: {SUGGESTED_REASON}}}"


def _quote(text: str) -> str:
    if text.isprintable() and "'" not in text:
        return f"'{text}'"
    return json.dumps(text, ensure_ascii=False)
