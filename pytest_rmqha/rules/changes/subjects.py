"""Shortens lists and values for the subject of a loss, so that different losses still have different subjects."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Iterable

from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.queue import quote_name

MAX_NAMED = 3
DIGEST_LENGTH = 6


def name_all(names: Iterable[str], quote: Callable[[str], str] = quote_name) -> str:
    """List the names. A digest stands for those left out."""
    ordered = sorted(set(map(quote, names)))
    text = format_list(ordered, MAX_NAMED)
    return text if len(ordered) <= MAX_NAMED else f"{text} [{make_digest(ordered)}]"


def make_digest(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:DIGEST_LENGTH]
