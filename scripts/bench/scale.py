"""``python -m scripts.bench.scale`` measures how the commands that need no engine grow with their input.

The exit code is 1 if ten times the input takes more than ten times the extra processor time.
"""

from __future__ import annotations

import argparse
import resource
import subprocess
import sys
import tempfile
from pathlib import Path

from pytest_rmqha.errors import ToolFailed
from scripts.bench.row import AT_MOST, Row, table
from scripts.bench.shapes import SHAPES, write_folder

FACTOR = 10
NOISE = 0.2
"""Seconds by which two runs of one command differ. A smaller extra time is raised to this."""
MAX_SECONDS = 120
"""The processor time after which a command is stopped."""
SAVED_PLAN = "plan.json"
AGREEMENT = "stack/agreement.yaml"
COMMANDS = {
    "plan": ("verify", "stack", "--plan"),
    "json": ("verify", "stack", "--plan", "--json"),
    "change": ("verify", "stack", "--plan", "--config-base", "deployed"),
    "annotations": ("report", "annotations", SAVED_PLAN),
    "fix": ("fix", "stack", "--plan"),
    "upgrade": ("upgrade", "stack", "--to", "4.3", "--plan"),
}
_ANSWERED = (0, 1)
"""The exit codes of a command that has done its work, whatever it has found."""


def _limit_time() -> None:
    resource.setrlimit(resource.RLIMIT_CPU, (MAX_SECONDS, MAX_SECONDS))


def _read_children_time() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _run(command: str, folder: Path) -> str:
    """Return the command's output. Raise ToolFailed if it was refused or stopped, which would look fast."""
    words = [sys.executable, "-P", "-m", "pytest_rmqha.cli", *COMMANDS[command]]  # -P starts it like the command
    if (folder / AGREEMENT).exists() and SAVED_PLAN not in words:
        words += ["--agreement", AGREEMENT]
    process = subprocess.run(words, cwd=folder, capture_output=True, text=True, preexec_fn=_limit_time)
    if process.returncode not in _ANSWERED or "Traceback" in process.stderr:
        raise ToolFailed(f"{command} ended with {process.returncode}: {process.stderr.strip()[-300:]}")
    return process.stdout


def measure_seconds(shape: str, count: int, command: str) -> float:
    """Return the processor time of a command on a new stack. The deployed one has a tenth fewer items."""
    generate = SHAPES[shape].generate
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        write_folder(folder / "stack", generate(count))
        write_folder(folder / "deployed", generate(count - count // 10))
        if SAVED_PLAN in COMMANDS[command]:
            (folder / SAVED_PLAN).write_text(_run("json", folder))
        before = _read_children_time()
        _run(command, folder)
        return _read_children_time() - before


def measure_growth(shape: str, command: str) -> Row:
    """Compare the extra times at the shape's two counts. They are what exceeds the time for a single item."""
    small = SHAPES[shape].small
    seconds = {count: measure_seconds(shape, count, command) for count in (1, small, FACTOR * small)}
    small_extra = max(seconds[small] - seconds[1], NOISE)
    large_extra = max(seconds[FACTOR * small] - seconds[1], NOISE)
    return Row(
        what=f"{command}, {shape}",
        measured=large_extra / small_extra,
        unit="times",
        bound=AT_MOST,
        target=FACTOR,
        detail={f"{count}:": f"{duration:.1f} s" for count, duration in seconds.items()},
    )


def main() -> int:
    parser = argparse.ArgumentParser(prog="scale", description="Measure how the commands grow with their input.")
    parser.add_argument("--shape", action="append", choices=list(SHAPES), help="default: all")
    parser.add_argument("--command", action="append", choices=list(COMMANDS), help="default: all")
    options = parser.parse_args()

    measure_seconds("proxies", 1, "plan")  # the first command may have to compile the modules
    rows = []
    has_failed = False
    for shape in options.shape or SHAPES:
        for command in options.command or COMMANDS:
            print(f"scale: {command}, {shape}", file=sys.stderr, flush=True)
            try:
                rows.append(measure_growth(shape, command))
            except ToolFailed as error:
                print(f"scale: not measured: {error}", file=sys.stderr)
                has_failed = True
    print(table(rows))
    return 0 if not has_failed and all(row.kept for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
