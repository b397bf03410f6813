"""``python -m scripts.soak --runs N`` repeats the suites unattended, each time with a new seed.

A failure does not stop the remaining runs. Each run keeps its evidence in ``reports/soak/<number>/`` and adds a line to
``reports/soak.jsonl``. The exit code is 1 if a run was not SAFE, or no run finished.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import random
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from pytest_rmqha.backends.clients.deferred_signals import defer_signals
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.settings.options import PROFILES
from scripts.soak_record import (
    PASSING_VERDICTS,
    SoakRun,
    append,
    describe_verdict,
    find_last_error,
    next_number,
    read_outcomes,
    read_verdict,
    summarise,
)

ROOT = Path(__file__).resolve().parents[1]
LONGEST = 4 * 3600.0  # seconds after which a run counts as hung
TEARDOWN = 180.0  # seconds in which an interrupted run must remove its stack


class CommandExit(NamedTuple):
    """How a command ended. If ``interrupted`` is true, the remaining runs are skipped."""

    status: int
    cut_short: bool
    interrupted: bool


class Interrupted(Exception):
    """The user asked to stop. The current run still tears down its stack."""


def command(suites: str, profile: str, seed: int, folder: Path) -> list[str]:
    """Return the command for one run.

    Other settings come from the environment (RMQ_TOPOLOGY, RMQ_VERSION and so on).
    """
    pytest = [sys.executable, "-m", "pytest", suites, f"--rmq-profile={profile}", f"--rmq-seed={seed}"]
    return [*pytest, f"--rmq-reports={folder}", f"--junitxml={folder / 'junit.xml'}"]


def read_git_state() -> tuple[str, bool]:
    """Return the current commit, and whether tracked files differ from it."""
    commit = _run_git("rev-parse", "--short=12", "HEAD")
    changes = _run_git("status", "--porcelain", "--untracked-files=no")
    return commit or "no commit", bool(changes)


def _run_git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True).stdout.strip()


@contextmanager
def interrupts() -> Iterator[None]:
    """Raise Interrupted on SIGINT and SIGTERM.

    Runs have their own session, so they receive only the forwarded signal.
    """

    def interrupt(*_: object) -> None:
        raise Interrupted

    old_handlers = {}
    for number in (signal.SIGINT, signal.SIGTERM):
        old_handlers[number] = signal.signal(number, interrupt)
    try:
        yield
    finally:
        for number, handler in old_handlers.items():
            signal.signal(number, handler)


def run_for(arguments: list[str], output: Path, longest: float) -> CommandExit:
    """Run a command for at most ``longest`` seconds, and write what it prints to ``output``.

    A run that is cut short is given time to tear down its stack.
    """
    interrupted = False
    with output.open("wb") as log, defer_signals() as obey_signals:
        process = subprocess.Popen(arguments, cwd=ROOT, stdout=log, stderr=subprocess.STDOUT, start_new_session=True)
        try:
            obey_signals()
            return CommandExit(process.wait(timeout=longest), cut_short=False, interrupted=False)
        except subprocess.TimeoutExpired:
            pass
        except Interrupted:
            interrupted = True
        process.send_signal(signal.SIGINT)
        with contextlib.suppress(subprocess.TimeoutExpired, Interrupted):
            return CommandExit(process.wait(timeout=TEARDOWN), cut_short=True, interrupted=interrupted)

        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        return CommandExit(process.wait(), cut_short=True, interrupted=True)


def run_once(number: int, suites: str, profile: str, folder: Path, time_left: float) -> tuple[SoakRun, bool]:
    """Run the suites once. Return the record, and whether to skip the remaining runs."""
    folder.mkdir(parents=True)
    seed = random.SystemRandom().randrange(1, 2**31)
    commit, dirty = read_git_state()
    began = time.monotonic()
    timestamp = datetime.now(UTC).isoformat(timespec="seconds")
    longest = min(time_left, LONGEST)
    status, cut_short, interrupted = run_for(command(suites, profile, seed, folder), folder / "output.txt", longest)

    outcomes: dict[str, str] = {}
    errors: dict[str, str] = {}
    verdict = None
    manifests = sorted(folder.glob("*/manifest.json"))
    if manifests:
        manifest = json.loads(manifests[-1].read_text(encoding="utf-8"))
        outcomes, errors = read_outcomes(manifest)
        verdict = read_verdict(manifest)

    hung = cut_short and not interrupted and longest == LONGEST
    error = ""
    if hung:
        error = f"did not finish within {LONGEST:.0f} s"
    elif status:
        error = find_last_error((folder / "output.txt").read_text(encoding="utf-8", errors="replace"))
    elif verdict not in PASSING_VERDICTS:
        error = describe_verdict(verdict)

    run = SoakRun(
        number=number,
        began=timestamp,
        commit=commit,
        dirty=dirty,
        seed=seed,
        profile=profile,
        exit_status=status,
        seconds=round(time.monotonic() - began, 1),
        folder=str(folder.relative_to(ROOT) if folder.is_relative_to(ROOT) else folder),
        cut_short=cut_short and not hung,
        outcomes=outcomes,
        errors=errors,
        error=error,
        verdict=verdict,
    )
    return run, interrupted


def soak(runs: int, suites: str, profile: str, minutes: float | None, reports: Path) -> list[SoakRun]:
    """Return the record of every run that started.

    After ``minutes``, the current run is cut short and no other starts.
    """
    deadline = time.monotonic() + minutes * 60 if minutes is not None else float("inf")
    records: list[SoakRun] = []
    with interrupts(), contextlib.suppress(Interrupted):
        for _ in range(runs):
            time_left = deadline - time.monotonic()
            if time_left <= 0:
                print(f"soak: the time limit of {minutes:g} minutes has been reached", flush=True)
                break
            number = next_number(reports / "soak")
            run, interrupted = run_once(number, suites, profile, reports / "soak" / str(number), time_left)
            append(reports / "soak.jsonl", run)
            records.append(run)
            print(f"soak: {run.describe()}", flush=True)
            if interrupted:
                break
    return records


def main() -> int:
    parser = argparse.ArgumentParser(prog="soak", description="Repeat the suites, continuing after failures.")
    parser.add_argument("--runs", type=int, default=10, metavar="N", help="number of runs (default: 10)")
    parser.add_argument("--profile", choices=PROFILES, default="gate", help="profile of each run (default: gate)")
    parser.add_argument("--minutes", type=float, help="time limit for all runs together (default: none)")
    parser.add_argument("--suites", default="suites/", help="tests to run (default: suites/)")
    parser.add_argument("--reports", type=Path, default=ROOT / "reports", help="folder for soak/ and soak.jsonl")
    options = parser.parse_args()
    if options.runs < 1:
        parser.error(
            str(UserInputError("--runs", options.runs, "at least 1", "give a positive number, or omit it for 10 runs"))
        )
    records = soak(options.runs, options.suites, options.profile, options.minutes, options.reports.resolve())
    print("\n".join(summarise(records)))
    finished = [run for run in records if not run.cut_short]
    return 0 if finished and not any(run.has_failed for run in finished) else 1


if __name__ == "__main__":
    sys.exit(main())
