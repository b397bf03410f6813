"""``rmqha report``: what is made of runs that are over: merged, signed, compared, put beside one another."""

from __future__ import annotations

import argparse
from pathlib import Path

from pytest_rmqha.commands import pipeline
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.report.html import matrix_page, page
from pytest_rmqha.report.terminal import comparison
from pytest_rmqha.report.terminal.comparison import format_comparison
from pytest_rmqha.report.terminal.final_line import last_sentence
from pytest_rmqha.results.compare.comparison import RunFolder, compare
from pytest_rmqha.results.compare.matrix import Matrix, matrix
from pytest_rmqha.results.exit_code import SAFE, code_of
from pytest_rmqha.results.metrics.outages import with_outages
from pytest_rmqha.runs import manifest
from pytest_rmqha.runs.folder import MANIFEST, folder_of
from pytest_rmqha.runs.manifest import DOCUMENT, left_out_of, manifest_of, records_of
from pytest_rmqha.runs.merge import ASKED_BY, merge
from pytest_rmqha.runs.records import Run
from pytest_rmqha.runs.settings import LANGUAGES
from pytest_rmqha.session.terminal_summary import details

COMPARE, MATRIX = "rmqha report compare", "rmqha report matrix"


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("report", help="reports made of runs that are over")
    acts = parser.add_subparsers(required=True, metavar="ACT")
    merging = acts.add_parser(
        "merge", help="one manifest of several runs; exit code 1 if the whole is unsafe, 3 if it has no verdict"
    )
    merging.add_argument("runs", nargs="+", metavar="RUN", help="a run's name in the reports folder, or its folder")
    merging.add_argument("--into", required=True, metavar="DIR", type=Path, help="a new or empty folder for the result")
    merging.add_argument("--reports", default="reports", metavar="DIR", type=Path, help="where runs named by name are")
    merging.set_defaults(run=run)
    making = acts.add_parser("verdict", help="the sign-off document of each run, made again from its folder")
    making.add_argument("runs", nargs="+", metavar="RUN", help="a run's name in the reports folder, or its folder")
    making.add_argument(
        "--lang", choices=LANGUAGES, help="language of the document; else the one that the run was given"
    )
    making.add_argument(
        "--into", metavar="DIR", type=Path, help=f"folder for RUN.html, instead of {DOCUMENT} in RUN's own"
    )
    making.add_argument("--reports", default="reports", metavar="DIR", type=Path, help="where runs named by name are")
    making.set_defaults(run=verdict)
    comparing = acts.add_parser(
        "compare", help="what changed between two runs; exit code 1 if a promise was kept before and is broken now"
    )
    comparing.add_argument(
        "before", metavar="BEFORE", help="the earlier run: its name in the reports folder, or its folder"
    )
    comparing.add_argument("now", metavar="NOW", help="the later run")
    comparing.add_argument(
        "--reports", default="reports", metavar="DIR", type=Path, help="where runs named by name are"
    )
    comparing.set_defaults(run=compared)
    beside = acts.add_parser(
        "matrix", help="promises by RabbitMQ lines, as a page and in the terminal; exit code 1 if a run was red"
    )
    beside.add_argument("runs", nargs="+", metavar="RUN", help="a run of each line, or all shards of one")
    beside.add_argument(
        "--into", metavar="FILE", type=Path, help="the page, instead of matrix.html in the reports folder"
    )
    beside.add_argument("--reports", default="reports", metavar="DIR", type=Path, help="where runs named by name are")
    beside.set_defaults(run=by_lines)
    pipeline.add(acts)


def run(arguments: argparse.Namespace) -> int:
    """Write the merged manifest with its checksums and print the verdict. Allure takes several result folders itself."""
    into: Path = arguments.into
    if into.is_file() or (into / MANIFEST).exists():
        raise UserInputError(f"{ASKED_BY} --into", str(into), "a new or empty folder", "name another one")
    folders = [folder_of(name, arguments.reports) for name in arguments.runs]
    whole = merge(
        [with_outages(manifest_of(folder, asked_by=ASKED_BY), folder) for folder in folders], into.resolve().name
    )
    manifest.write(into, whole)
    page.write(whole, into)
    done = Run(whole["run"], into, 0.0, whole["again"])
    for line in details(records_of(whole), left_out_of(whole), [], done):
        print(line)
    for sentence in whole["lacking"]:
        print(f"LACKING: {sentence}")
    print(f"to sign: {into / DOCUMENT}")
    print(f"merged: {len(whole['merged'])} runs, {'green' if whole['exit_status'] == 0 else 'RED'}")
    for line in last_sentence(whole):
        print(line)
    return SAFE if whole["exit_status"] == 0 else code_of(whole)


def verdict(arguments: argparse.Namespace) -> int:
    """A line a document. The exit code says whether they could be written, not what they say."""
    into: Path | None = arguments.into
    for name in arguments.runs:
        folder = folder_of(name, arguments.reports)
        found = manifest_of(folder, asked_by="rmqha report verdict")
        file = into / f"{folder.resolve().name}.html" if into else folder / DOCUMENT
        try:
            file.parent.mkdir(parents=True, exist_ok=True)
            made = page.write(found, folder, lang=arguments.lang, into=file)
        except OSError as error:
            raise UserInputError(
                "rmqha report verdict",
                str(file),
                "a place that can be written to",
                f"name one with --into: {error.strerror}",
            ) from None
        print(f"{made.standing.state}: {file}")
    return 0


def compared(arguments: argparse.Namespace) -> int:
    folders = [folder_of(name, arguments.reports) for name in (arguments.before, arguments.now)]
    if folders[0].resolve() == folders[1].resolve():
        raise UserInputError(
            COMPARE, f"{arguments.now} twice", "two runs", "name the earlier one first, then the later"
        )
    before, now = (RunFolder(manifest_of(folder, asked_by=COMPARE), folder) for folder in folders)
    found = compare(before, now)
    print("\n".join(format_comparison(found)))
    return 1 if found.broken else 0


def by_lines(arguments: argparse.Namespace) -> int:
    folders = [folder_of(name, arguments.reports) for name in arguments.runs]
    again = [
        folder for number, folder in enumerate(folders) if folder.resolve() in {f.resolve() for f in folders[:number]}
    ]
    if again:
        raise UserInputError(MATRIX, f"{again[0]} twice", "each run once", "name each run once")
    found = matrix([RunFolder(manifest_of(folder, asked_by=MATRIX), folder) for folder in folders])
    return show(found, arguments.into or arguments.reports / "matrix.html")


def show(found: Matrix, page_file: Path) -> int:
    """Writes the page, prints the table and returns the exit code."""
    matrix_page.write(found, page_file)
    print("\n".join(comparison.format_matrix(found)))
    print(f"page: {page_file}")
    print(f"matrix: {'RED: ' + ', '.join(found.red) if found.red else 'green'}")
    return 1 if found.red else 0
