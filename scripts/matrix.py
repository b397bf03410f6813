"""``python -m scripts.matrix [LINE ...]``: the suites on one RabbitMQ line after the other, then one page of promises by lines.

A red line does not end it. What a line's run said is in ``reports/matrix/LINE/output.txt``, its evidence beside it. Exit code 1
when a run was red or a line left none.
"""

from __future__ import annotations

import argparse
import contextlib
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.commands.report import show
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.images.spec import PACKAGED
from pytest_rmqha.results.compare.comparison import RunFolder
from pytest_rmqha.results.compare.matrix import line_name, matrix
from pytest_rmqha.runs.folder import MANIFEST
from pytest_rmqha.runs.manifest import read_manifest
from pytest_rmqha.runs.settings import PROFILES
from scripts.soak import LONGEST, ROOT, Interrupted, interrupts, run_for
from scripts.soak_record import last_words

NOT_BEGUN = "the series was ended before"


def line_of(text: str) -> Line:
    """``4.0``, or ``4.0:khepri``."""
    version, _, store = text.partition(":")
    return Line(version, store)


def commands(line: Line, folder: Path, arguments: Sequence[str]) -> list[list[str]]:
    """The images of the line, then its run. Without a store in ``line`` the run takes the line's own."""
    images = [sys.executable, "-m", "pytest_rmqha.cli", "images", "build", f"--version={line.name}"]
    store = [f"--rmq-store={line.store}"] if len(line.stores) > 1 else []
    run = [sys.executable, "-m", "pytest", "suites/", f"--rmq-version={line.name}", *store, f"--rmq-reports={folder}"]
    return [images, [*run, *arguments]]


@dataclass(frozen=True)
class Ended:
    """``folder``: the run's, None where it left no manifest. ``said``: its last words, empty where it was green."""

    folder: Path | None
    said: str


def one_line(line: Line, reports: Path, arguments: Sequence[str]) -> tuple[Ended, bool]:
    """How it ended, and whether somebody wants the series to end."""
    name = line_name(line)
    folder = reports / "matrix" / name.replace(" ", "-")
    folder.mkdir(parents=True, exist_ok=True)
    output = folder / "output.txt"
    print(f"matrix: {name} runs; what it says is in {output}", flush=True)
    before = set(folder.glob(f"*/{MANIFEST}"))
    status, wants_end = 0, False
    for command in commands(line, folder, arguments):
        status, _, wants_end = run_for(command, output, LONGEST)
        if status or wants_end:
            break
    new = sorted(set(folder.glob(f"*/{MANIFEST}")) - before)
    said = last_words(output.read_text(encoding="utf-8", errors="replace")) if status else ""
    print(f"matrix: {name} {'RED: ' + said if status else 'green'}", flush=True)
    return Ended(new[-1].parent if new else None, said), wants_end


def series(lines: Sequence[Line], reports: Path, arguments: Sequence[str]) -> dict[str, Ended]:
    """Line -> how its run ended, whatever became of the others."""
    found = {line_name(line): Ended(None, NOT_BEGUN) for line in lines}
    with interrupts(), contextlib.suppress(Interrupted):
        for line in lines:
            found[line_name(line)], wants_end = one_line(line, reports, arguments)
            if wants_end:
                break
    return found


def main(given: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="matrix",
        description="The suites on several RabbitMQ lines, and one page of them.",
        epilog="Other options go to pytest, written as --option=value.",
    )
    shipped = list(PACKAGED)
    parser.add_argument(
        "lines", nargs="*", default=shipped, metavar="LINE", help=f"3.10, 4.0:khepri, … ({' '.join(shipped)})"
    )
    parser.add_argument("--profile", choices=PROFILES, default="gate", help="how much each runs (gate)")
    parser.add_argument("--reports", type=Path, default=ROOT / "reports", help="where matrix/ and matrix.html are")
    asked, more = parser.parse_known_args(given)
    try:
        lines = list(dict.fromkeys(map(line_of, asked.lines)))
        ended = series(lines, asked.reports.resolve(), [f"--rmq-profile={asked.profile}", *more])
        folders = [one.folder for one in ended.values() if one.folder]
        missing = {name: one.said or "it left no manifest" for name, one in ended.items() if not one.folder}
        found = matrix([RunFolder(read_manifest(folder, asked_by="matrix"), folder) for folder in folders], missing)
        code = show(found, asked.reports / "matrix.html")
        return 1 if any(one.said for one in ended.values()) else code
    except UserInputError as error:
        parser.error(str(error))


if __name__ == "__main__":
    sys.exit(main())
