"""``python -m scripts.bench.scale`` measures how the commands that need no engine grow with their input.

The exit code is 1 if ten times the input takes more than ten times the extra processor time.
"""

from __future__ import annotations

import argparse
import gc
import multiprocessing
import os
import resource
import sys
import tempfile
from collections.abc import Iterator
from contextlib import chdir, contextmanager, redirect_stderr, redirect_stdout
from pathlib import Path
from unittest.mock import patch

from pytest_rmqha import cli
from pytest_rmqha.cli import launcher
from pytest_rmqha.cli.commands import verify
from pytest_rmqha.errors import ToolFailed
from scripts.bench.row import AT_MOST, Row, table
from scripts.bench.shapes import SHAPES, write_folder

FACTOR = 10
NOISE = 0.2
"""Seconds by which two runs of one command differ. A smaller extra time is raised to this."""
MAX_SECONDS = 120
"""The processor time after which a command is stopped."""
SAVED_PLAN = "plan.json"
OUTPUT = "output.txt"
ERRORS = "errors.txt"
AGREEMENT = "stack/agreement.yaml"
COMMANDS = {
    "plan": ("verify", "stack", "--plan"),
    "json": ("verify", "stack", "--plan", "--json"),
    "change": ("verify", "stack", "--plan", "--config-base", "smaller"),
    "loss": ("verify", "smaller", "--plan", "--config-base", "stack"),
    "annotations": ("report", "annotations", SAVED_PLAN),
    "fix": ("fix", "stack", "--plan"),
    "upgrade": ("upgrade", "stack", "--to", "4.3", "--plan"),
}
ANSWERED = 0
"""The exit code of a fork whose command has done its work, whatever it has found."""
REFUSED = 2


def _execute(command: str, folder: Path) -> int:
    """Run the command in this process, with its output in files of the folder."""
    words = list(COMMANDS[command])
    if (folder / AGREEMENT).exists() and SAVED_PLAN not in words:
        words += ["--agreement", AGREEMENT]
    with (
        chdir(folder),
        Path(OUTPUT).open("w") as output,
        Path(ERRORS).open("w") as errors,
        redirect_stdout(output),
        redirect_stderr(errors),
        patch.dict(os.environ, DOCKER_HOST=f"unix://{folder}/no-engine"),  # a plan would ask it for its images
        patch.object(verify, "_become_pytest", launcher.main),  # a new process would import everything again
    ):
        return cli.main(words)


def _execute_as_child(command: str, folder: Path) -> None:
    resource.setrlimit(resource.RLIMIT_CPU, (MAX_SECONDS, MAX_SECONDS))
    sys.exit(ANSWERED if _execute(command, folder) in (0, 1) else REFUSED)


def _read_children_time() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _run(command: str, folder: Path) -> float:
    """Return the processor time of a command. Raise ToolFailed if it was refused or stopped, which would look fast."""
    child = multiprocessing.get_context("fork").Process(target=_execute_as_child, args=(command, folder))
    before = _read_children_time()
    child.start()
    child.join()
    if child.exitcode != ANSWERED:
        raise ToolFailed(f"{command} ended with {child.exitcode}: {(folder / ERRORS).read_text().strip()[-300:]}")
    return _read_children_time() - before


@contextmanager
def _prepare(shape: str, count: int, command: str) -> Iterator[Path]:
    """Provide a folder with a new stack, and a smaller one that has a tenth fewer items."""
    generate = SHAPES[shape].generate
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        write_folder(folder / "stack", generate(count))
        write_folder(folder / "smaller", generate(count - count // 10))
        if SAVED_PLAN in COMMANDS[command]:
            _run("json", folder)
            (folder / OUTPUT).rename(folder / SAVED_PLAN)
        yield folder


def import_modules(command: str) -> None:
    """Run the command once here, so that its forks import nothing. The noise of imports would hide the growth."""
    gc.set_threshold(cli.ALLOCATIONS_PER_COLLECTION)  # as the command does
    with _prepare("proxies", FACTOR, command) as folder:
        _execute(command, folder)
    gc.freeze()


def measure_seconds(shape: str, count: int, command: str) -> float:
    with _prepare(shape, count, command) as folder:
        return _run(command, folder)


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
        detail={f"{count}:": f"{duration:.2f} s" for count, duration in seconds.items()},
    )


def main() -> int:
    parser = argparse.ArgumentParser(prog="scale", description="Measure how the commands grow with their input.")
    parser.add_argument("--shape", action="append", choices=list(SHAPES), help="default: all")
    parser.add_argument("--command", action="append", choices=list(COMMANDS), help="default: all")
    options = parser.parse_args()

    for command in options.command or COMMANDS:
        import_modules(command)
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
