"""``python3 -m rmqha_client`` answers requests in order until ``bye``, the end of its input, or SIGTERM."""

from __future__ import annotations

import os
import signal
import sys
import threading
import time
from typing import Any

from .events import ClientEventKind
from .session import Session
from .wire import event, requests, send

PROGRESS_EVERY = 1.0


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    sessions = {"": Session()}  # a request may name a further session, whose workload runs beside the first
    threading.Thread(target=_report_progress, args=(sessions,), name="progress", daemon=True).start()

    for request in requests():
        if request["do"] == "bye":
            send({"id": request["id"], "ok": True})
            os._exit(0)
        name = str(request.get("session", ""))
        if name not in sessions:
            sessions[name] = Session()
        answer = _answer(sessions[name], request)
        send({"id": request["id"], **answer, "clocks": _read_clocks()})
    os._exit(0)


def _report_progress(sessions: dict[str, Session]) -> None:
    """Report the totals of all workloads that have streams. They feed the status line and never a verdict."""
    while True:
        time.sleep(PROGRESS_EVERY)
        ledgers = [session.ledger for session in list(sessions.values())]  # a copy, because a request may add one
        totals = [ledger.count_totals() for ledger in ledgers if ledger.streams]
        if totals:
            confirmed = sum(count for count, _ in totals)
            delivered = sum(count for _, count in totals)
            event(ClientEventKind.LOAD, "load", confirmed=confirmed, delivered=delivered)


def _read_clocks() -> tuple[float, float, float]:
    """Return the monotonic time, Unix time and uptime, from which the caller derives its offsets."""
    uptime_clock = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)  # only Linux has the former
    return time.monotonic(), time.time(), time.clock_gettime(uptime_clock)


def _answer(session: Session, request: dict[str, Any]) -> dict[str, Any]:
    try:
        return {"ok": True, **session.do(str(request["do"]), request)}
    except Exception as error:
        print(f"{request['do']}: {type(error).__name__}: {error}", file=sys.stderr, flush=True)
        return {"ok": False, "error": f"{type(error).__name__}: {error}"}


if __name__ == "__main__":
    main()
