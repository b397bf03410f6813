"""Measures the time and memory needed to record ten million messages, transfer them as JSON and check them.

Each step runs in its own process, because peak memory never decreases. ``python -m scripts.bench.ledger fill|judge FILE
CASE`` runs one step and prints a line of JSON.
"""

from __future__ import annotations

import json
import re
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.availability.availability import publishing_stalls_for_at_most
from pytest_rmqha.checkers.messages.delivery import (
    nothing_comes_from_nowhere,
    nothing_confirmed_is_lost,
    redeliveries_are_flagged,
)
from pytest_rmqha.checkers.messages.ordering import order_is_kept
from pytest_rmqha.checkers.verdict import verify
from pytest_rmqha.client.ledger import Bitmap, Ledger, StreamLedger
from pytest_rmqha.client.meter import Meter
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.workload.history import History
from scripts.bench.row import AT_MOST, Row

MESSAGES = 10_000_000
STREAMS = 5
NONE_LOST = "none lost"
HALF_LOST = "every second one lost"
CASES = (NONE_LOST, HALF_LOST)
MAX_MEGABYTES = 256
MAX_SECONDS = 60
ROOT = Path(__file__).resolve().parents[2]
PEAK_MEMORY = re.compile(r"^VmHWM:\s+(\d+) kB", re.MULTILINE)  # "VmHWM:    10240 kB"


def peak_megabytes() -> float:
    """Return the peak memory of this process.

    VmHWM is preferred, because ru_maxrss includes the parent's use before exec.
    """
    try:
        match = PEAK_MEMORY.search(Path("/proc/self/status").read_text())
    except OSError:
        match = None
    kilobytes = int(match[1]) if match else resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return kilobytes / 1024


def none_lost(messages: int, streams: int) -> Ledger:
    """Return a ledger in which every message was confirmed and delivered, using the same calls as the load client."""
    ledger = Ledger()
    for number in range(streams):
        stream = ledger.stream(f"p.bench.{number}", f"bench.{number}")
        stream.new_channel()
        for _ in range(messages // streams):
            message = stream.attempt()
            stream.confirm(message)
            ledger.arrive(stream.name, message, False, b"", f"c.bench.{number}")
    return ledger


def half_lost(messages: int) -> Ledger:
    """Return a ledger in which every second message is lost, which gives the largest possible number of gaps."""
    ledger = Ledger()
    stream: StreamLedger = ledger.stream("p.bench", "bench")
    stream.attempted = messages
    stream.confirmed = Bitmap.first(messages)
    stream.delivered = Bitmap(b"\x55" * (messages // 8))
    return ledger


def fill(file: Path, case: str, messages: int = MESSAGES) -> dict[str, Any]:
    """Record the messages as the load client does, write the dump to ``file``, and return the costs."""
    began = time.monotonic()
    meter = Meter()
    meter.begin("p.bench.0", "publish")
    ledger = none_lost(messages, STREAMS) if case == NONE_LOST else half_lost(messages)
    meter.record_progress("p.bench.0", "publish", messages)
    time.sleep(0.01)
    meter.end("p.bench.0", "publish")
    fill_seconds = time.monotonic() - began
    began = time.monotonic()
    file.write_text(json.dumps({"dump": {**ledger.dump(), **meter.dump()}}, separators=(",", ":")))
    return {
        "filled_in": fill_seconds,
        "us_a_message": fill_seconds / messages * 1e6,
        "dumped_in": time.monotonic() - began,
        "megabytes": peak_megabytes(),
        "bytes_on_the_wire": file.stat().st_size,
    }


def judge(file: Path) -> dict[str, Any]:
    """Read and check the dump in ``file`` as the harness does, and return the outcome and the costs."""
    began = time.monotonic()
    history = History.from_dump(json.loads(file.read_bytes())["dump"])
    read_seconds = time.monotonic() - began
    outcome = "held"
    try:
        verify(
            history,
            nothing_confirmed_is_lost,
            nothing_comes_from_nowhere,
            redeliveries_are_flagged,
            order_is_kept,
            publishing_stalls_for_at_most(seconds(3600)),
        )
    except InvariantNotUpheld:
        outcome = "broken"
    return {
        "attempted": sum(stream.attempted for stream in history.streams),
        "outcome": outcome,
        "read_in": read_seconds,
        "judged_in": time.monotonic() - began,
        "megabytes": peak_megabytes(),
    }


def measure() -> list[Row]:
    """Return a time row and a memory row for each case. Raise RuntimeError if a verdict is wrong."""
    rows = []
    for case in CASES:
        with tempfile.TemporaryDirectory() as scratch:
            file = Path(scratch) / "dump.json"
            client = _run_in_subprocess("fill", file, case)
            harness = _run_in_subprocess("judge", file, case)
        expected = "held" if case == NONE_LOST else "broken"
        if harness["outcome"] != expected or harness["attempted"] != MESSAGES:
            raise RuntimeError(
                f"{case}: expected {MESSAGES} messages and the verdict {expected}, got {json.dumps(harness)}"
            )
        rows += _build_rows(case, client, harness)
    return rows


def _build_rows(case: str, client: dict[str, Any], harness: dict[str, Any]) -> list[Row]:
    timing = {"read": f"{harness['read_in']:.2f} s", "verdict": harness["outcome"]}
    if case == NONE_LOST:
        timing["load client time per message"] = f"{client['us_a_message']:.1f} µs"
    memory = {
        "load client": f"{client['megabytes']:.0f} MB",
        "transferred": f"{client['bytes_on_the_wire'] / 1e6:.2f} MB",
    }
    return [
        Row(
            what=f"checking ten million messages, {case}",
            measured=harness["judged_in"],
            unit="s",
            bound=AT_MOST,
            target=MAX_SECONDS,
            detail=timing,
        ),
        Row(
            what=f"memory for the check, {case}",
            measured=harness["megabytes"],
            unit="MB",
            bound=AT_MOST,
            target=MAX_MEGABYTES,
            detail=memory,
        ),
    ]


def _run_in_subprocess(step: str, file: Path, case: str) -> dict[str, Any]:
    command = [sys.executable, "-m", "scripts.bench.ledger", step, str(file), case]
    process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=900)
    if process.returncode != 0:
        raise RuntimeError(f"{step} ({case}) exited with code {process.returncode}: {process.stderr[-800:]}")
    measurements: dict[str, Any] = json.loads(process.stdout)
    return measurements


if __name__ == "__main__":
    step = sys.argv[1]
    file = Path(sys.argv[2])
    case = sys.argv[3]
    print(json.dumps(fill(file, case) if step == "fill" else judge(file)))
