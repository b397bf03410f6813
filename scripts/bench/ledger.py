"""Measures the time and memory needed to record ten million messages, transfer them as JSON and check them.

Each step runs in its own process, because peak memory never decreases. ``python -m scripts.bench.ledger fill|judge FILE CASE``
runs one step and prints a line of JSON.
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

from pytest_rmqha.checkers.availability import publishing_stalls_for_at_most
from pytest_rmqha.checkers.delivery import nothing_comes_from_nowhere, nothing_confirmed_is_lost, repeats_say_so
from pytest_rmqha.checkers.ordering import order_is_kept
from pytest_rmqha.checkers.verdict import verify
from pytest_rmqha.client.ledger import Bitmap, Ledger, StreamLedger
from pytest_rmqha.client.meter import Meter
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History
from scripts.bench.row import AT_MOST, Row

MESSAGES, STREAMS = 10_000_000, 5
NONE_LOST, HALF_LOST = "none lost", "every second one lost"
CASES = (NONE_LOST, HALF_LOST)
MEGABYTES, LONGEST = 256, 60
ROOT = Path(__file__).resolve().parents[2]


def peak_megabytes() -> float:
    """Return the peak memory of this process. VmHWM is preferred, because ru_maxrss includes the parent's use before exec."""
    try:
        peak = re.search(r"^VmHWM:\s+(\d+) kB", Path("/proc/self/status").read_text(), re.MULTILINE)
    except OSError:
        peak = None
    return (int(peak[1]) if peak else resource.getrusage(resource.RUSAGE_SELF).ru_maxrss) / 1024


def filled(messages: int, streams: int) -> Ledger:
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
    stream.confirmed, stream.delivered = Bitmap.first(messages), Bitmap(b"\x55" * (messages // 8))
    return ledger


def fill(file: Path, case: str, messages: int = MESSAGES) -> dict[str, object]:
    began = time.monotonic()
    meter = Meter()
    meter.begin("p.bench.0", "publish")
    ledger = filled(messages, STREAMS) if case == NONE_LOST else half_lost(messages)
    meter.moved("p.bench.0", "publish", messages)
    time.sleep(0.01)
    meter.end("p.bench.0", "publish")
    took = time.monotonic() - began
    began = time.monotonic()
    file.write_text(json.dumps({"dump": {**ledger.dump(), **meter.dump()}}, separators=(",", ":")))
    result = {"filled_in": took, "us_a_message": took / messages * 1e6, "dumped_in": time.monotonic() - began}
    return {**result, "megabytes": peak_megabytes(), "bytes_on_the_wire": file.stat().st_size}


def judge(file: Path) -> dict[str, object]:
    began = time.monotonic()
    history = History.from_dump(json.loads(file.read_bytes())["dump"])
    read = time.monotonic() - began
    outcome = "held"
    try:
        verify(
            history,
            nothing_confirmed_is_lost,
            nothing_comes_from_nowhere,
            repeats_say_so,
            order_is_kept,
            publishing_stalls_for_at_most(seconds(3600)),
        )
    except InvariantNotUpheld:
        outcome = "broken"
    result = {"attempted": sum(s.attempted for s in history.streams), "outcome": outcome, "read_in": read}
    return {**result, "judged_in": time.monotonic() - began, "megabytes": peak_megabytes()}


def measure() -> list[Row]:
    """Return a time row and a memory row for each case. Raise RuntimeError if a verdict is wrong."""
    rows = []
    for case in CASES:
        with tempfile.TemporaryDirectory() as place:
            file = Path(place) / "dump.json"
            client, harness = _run_in_subprocess("fill", file, case), _run_in_subprocess("judge", file, case)
        expected = "held" if case == NONE_LOST else "broken"
        if harness["outcome"] != expected or harness["attempted"] != MESSAGES:
            raise RuntimeError(
                f"{case}: expected {MESSAGES} messages and the verdict {expected}, got {json.dumps(harness)}"
            )
        detail: dict[str, object] = {"read": _format_seconds(harness["read_in"]), "verdict": expected}
        if case == NONE_LOST:
            detail |= {"load client time per message": f"{float(str(client['us_a_message'])):.1f} µs"}
        judged, most = (float(str(harness[name])) for name in ("judged_in", "megabytes"))
        rows.append(Row(f"checking ten million messages, {case}", judged, "s", AT_MOST, LONGEST, detail))
        memory: dict[str, object] = {
            "load client": f"{float(str(client['megabytes'])):.0f} MB",
            "transferred": f"{int(str(client['bytes_on_the_wire'])) / 1e6:.2f} MB",
        }
        rows.append(Row(f"memory for the check, {case}", most, "MB", AT_MOST, MEGABYTES, memory))
    return rows


def _format_seconds(value: object) -> str:
    return f"{float(str(value)):.2f} s"


def _run_in_subprocess(step: str, file: Path, case: str) -> dict[str, object]:
    command = [sys.executable, "-m", "scripts.bench.ledger", step, str(file), case]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=900)
    if done.returncode != 0:
        raise RuntimeError(f"{step} ({case}) exited with code {done.returncode}: {done.stderr[-800:]}")
    found: dict[str, object] = json.loads(done.stdout)
    return found


if __name__ == "__main__":
    step, file, case = sys.argv[1], Path(sys.argv[2]), sys.argv[3]
    print(json.dumps(fill(file, case) if step == "fill" else judge(file)))
