"""``python -m scripts.matrix [SERIES ...]`` runs the suites on each release series and compares the results.

A failure does not stop the remaining runs. Each run's output and evidence are in ``reports/matrix/SERIES/``. The exit
code is 1 if a run did not pass or left no manifest.
"""

from __future__ import annotations

import argparse
import contextlib
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.cli.commands.report import show
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.releases import PACKAGED
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.report.html import matrix_page
from pytest_rmqha.results.compare.comparison import RunFolder
from pytest_rmqha.results.compare.matrix import matrix, name_series
from pytest_rmqha.results.runs.folder import MANIFEST
from pytest_rmqha.results.runs.manifest import read_verified
from pytest_rmqha.settings.options import PROFILES
from scripts.soak import LONGEST, ROOT, Interrupted, interrupts, run_for
from scripts.soak_record import find_last_error

NOT_STARTED = "interrupted before it started"


def parse_series(text: str) -> Series:
    """Parse a release series with an optional metadata store: ``4.0`` or ``4.0:khepri``."""
    version, _, store = text.partition(":")
    return Series(version, store)


def commands(series: Series, folder: Path, arguments: Sequence[str]) -> list[list[str]]:
    """Return the commands that build the images of a release series and run the suites on it."""
    images = [sys.executable, "-m", "pytest_rmqha.cli", "images", "build", f"--version={series.name}"]
    store = [f"--rmq-store={series.store}"] if len(series.stores) > 1 else []
    run = [sys.executable, "-m", "pytest", "suites/", f"--rmq-version={series.name}", *store, f"--rmq-reports={folder}"]
    return [images, [*run, *arguments]]


@dataclass(frozen=True)
class RunResult:
    """The result of one run. ``folder`` is None if it left no manifest, and ``error`` is empty if it passed."""

    folder: Path | None
    error: str


def run_series(series: Series, reports: Path, arguments: Sequence[str]) -> tuple[RunResult, bool]:
    """Run one release series. Return its result, and whether the user interrupted it."""
    name = name_series(series)
    folder = reports / "matrix" / name.replace(" ", "-")
    folder.mkdir(parents=True, exist_ok=True)
    output = folder / "output.txt"
    print(f"matrix: {name} is running; its output is in {output}", flush=True)

    old_manifests = set(folder.glob(f"*/{MANIFEST}"))
    status = 0
    interrupted = False
    for command in commands(series, folder, arguments):
        status, _, interrupted = run_for(command, output, LONGEST)
        if status or interrupted:
            break
    new_manifests = sorted(set(folder.glob(f"*/{MANIFEST}")) - old_manifests)
    run_folder = new_manifests[-1].parent if new_manifests else None

    if status:
        error = find_last_error(output.read_text(encoding="utf-8", errors="replace"))
        print(f"matrix: {name} did not pass: {error}", flush=True)
    else:
        error = ""
        print(f"matrix: {name} passed", flush=True)
    return RunResult(run_folder, error), interrupted


def run_all(all_series: Sequence[Series], reports: Path, arguments: Sequence[str]) -> dict[str, RunResult]:
    """Run each release series in turn, and return the results by name."""
    results = {name_series(series): RunResult(None, NOT_STARTED) for series in all_series}
    with interrupts(), contextlib.suppress(Interrupted):
        for series in all_series:
            result, interrupted = run_series(series, reports, arguments)
            results[name_series(series)] = result
            if interrupted:
                break
    return results


def write_comparison(results: dict[str, RunResult], page: Path) -> int:
    """Print the comparison, write it to ``page``, and return the exit code."""
    runs = []
    missing = {}
    for name, result in results.items():
        if result.folder:
            manifest = read_verified(result.folder, asked_by="matrix")
            runs.append(RunFolder(manifest, result.folder))
        else:
            missing[name] = result.error or "the run left no manifest"

    code = show(matrix(runs, missing), page)
    return 1 if any(result.error for result in results.values()) else code


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="matrix",
        description="Run the suites on several RabbitMQ release series and compare the results.",
        epilog="Other options are passed to pytest; write them as --option=value.",
    )
    shipped = list(PACKAGED)
    parser.add_argument(
        "series", nargs="*", default=shipped, metavar="SERIES", help=f"e.g. 4.0:khepri (default: {' '.join(shipped)})"
    )
    parser.add_argument("--profile", choices=PROFILES, default="gate", help="profile of each run (default: gate)")
    parser.add_argument("--reports", type=Path, default=ROOT / "reports", help="folder for matrix/ and matrix.html")
    options, pytest_arguments = parser.parse_known_args(argv)
    try:
        all_series = list(dict.fromkeys(map(parse_series, options.series)))
        page_file = options.reports / "matrix.html"
        matrix_page.KIND.require_place(page_file, matrix_page.OPTION)
        results = run_all(
            all_series, options.reports.resolve(), [f"--rmq-profile={options.profile}", *pytest_arguments]
        )
        return write_comparison(results, page_file)
    except UserInputError as error:
        parser.error(str(error))


if __name__ == "__main__":
    sys.exit(main())
