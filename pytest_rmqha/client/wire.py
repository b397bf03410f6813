"""The JSON lines protocol: requests on standard input, and answers and events on standard output.

A request, its answer and an event look like this::

    {"id": 7, "do": "publish", "stream": "orders", "queue": "orders"}
    {"id": 7, "ok": true}
    {"event": "connected", "at": 1234.5, "role": "orders"}

An answer that is not ``ok`` has an ``error``. ``session`` has the verbs, and ``events`` the kinds of event. A request
that names a ``session`` goes to a further workload, which has a ledger of its own.
"""

from __future__ import annotations

import json
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any

from .events import ClientEventKind

MAX_QUOTED = 80  # characters of an invalid request

_lock = threading.Lock()


def send(message: dict[str, Any]) -> None:
    """Write one message as a line. This is safe to call from any thread."""
    line = json.dumps(message, separators=(",", ":"))
    with _lock:
        sys.stdout.write(line + "\n")
        sys.stdout.flush()


def event(kind: ClientEventKind, role: str, **data: Any) -> None:
    """Report something that has just happened to the client ``role``."""
    send({"event": kind, "at": time.monotonic(), "role": role, **data})


def requests() -> Iterator[dict[str, Any]]:
    """Yield each request until the input ends. An invalid line is answered with an error and skipped."""
    for line in sys.stdin:
        if not line.strip():
            continue
        try:
            request = json.loads(line)
        except ValueError:
            request = None

        if isinstance(request, dict) and "do" in request and "id" in request:
            yield request
        else:
            excerpt = line.strip()[:MAX_QUOTED]
            send({"id": 0, "ok": False, "error": f"not a request: {excerpt}"})
