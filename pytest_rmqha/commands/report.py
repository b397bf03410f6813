"""``rmqha report``: merge, render and compare finished runs."""

from __future__ import annotations

import argparse
from pathlib import Path

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.commands import allure_report, pipeline
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.report.html import matrix_page, page
from pytest_rmqha.report.locales import texts_en
from pytest_rmqha.report.terminal import comparison
from pytest_rmqha.report.terminal.comparison import format_comparison
from pytest_rmqha.report.terminal.layout import get_width
from pytest_rmqha.report.terminal.summary import format_summary
from pytest_rmqha.results.compare.comparison import RunFolder, compare
from pytest_rmqha.results.compare.matrix import Matrix, matrix
from pytest_rmqha.results.exit_code import SAFE, get_exit_code
from pytest_rmqha.runs import manifest
from pytest_rmqha.runs.folder import MANIFEST, find_run_folder
from pytest_rmqha.runs.manifest import DOCUMENT, read_manifest
from pytest_rmqha.runs.merge import ASKED_BY, merge
from pytest_rmqha.runs.settings import LANGUAGES

COMPARE, MATRIX = "rmqha report compare", "rmqha report matrix"
RUN_HELP = "a run's name in the reports folder, or its folder"


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("report")
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    merging = commands.add_parser(
        "merge", help="merge several runs into one; exit code 1 if NOT SAFE, 3 if there is no verdict"
    )
    merging.add_argument("runs", nargs="+", metavar="RUN", help=RUN_HELP)
    merging.add_argument("--into", required=True, metavar="DIR", type=Path, help="a new or empty folder for the result")
    rendering = commands.add_parser("verdict", help="render the sign-off document of each run again")
    rendering.add_argument("runs", nargs="+", metavar="RUN", help=RUN_HELP)
    rendering.add_argument("--lang", choices=LANGUAGES, help="language of the document (default: the run's)")
    rendering.add_argument("--into", metavar="DIR", type=Path, help=f"write DIR/RUN.html instead of RUN/{DOCUMENT}")
    comparing = commands.add_parser("compare", help="compare two runs; exit code 1 if a promise that passed now fails")
    comparing.add_argument("before", metavar="BEFORE", help=f"the earlier run: {RUN_HELP}")
    comparing.add_argument("now", metavar="NOW", help="the later run")
    table = commands.add_parser(
        "matrix", help="tabulate results by RabbitMQ release series; exit code 1 if a run failed or is undecided"
    )
    table.add_argument("runs", nargs="+", metavar="RUN", help="one run of each series, or all of its shards")
    table.add_argument(
        "--into", metavar="FILE", type=Path, help="the page (default: matrix.html in the reports folder)"
    )
    for command, action in ((merging, run), (rendering, verdict), (comparing, run_compare), (table, run_matrix)):
        command.add_argument("--reports", default="reports", metavar="DIR", type=Path, help=pipeline.REPORTS_HELP)
        command.set_defaults(run=action)
    commands.add_parser("schema", help="print the JSON schema of manifest.json").set_defaults(run=print_schema)
    pipeline.add(commands)
    allure_report.add(commands)


def print_schema(_: argparse.Namespace) -> int:
    print(manifest.format_schema())
    return 0


def run(arguments: argparse.Namespace) -> int:
    """Write the merged manifest with its checksums and print the verdict. Allure takes several result folders itself."""
    into: Path = arguments.into
    if into.is_file() or (into / MANIFEST).exists():
        raise UserInputError(f"{ASKED_BY} --into", str(into), "a new or empty folder", "name another one")
    folders = [find_run_folder(name, arguments.reports) for name in arguments.runs]
    merged = merge([read_manifest(folder, asked_by=ASKED_BY) for folder in folders], into.resolve().name)
    manifest.write(into, merged.as_dict())
    page.write(merged, into)
    print(f"merged: {format_count(len(merged.merged), 'run')}")
    print("\n".join(format_summary(merged, into / DOCUMENT, get_width())))
    return SAFE if merged.exit_status == 0 else get_exit_code(merged)


def verdict(arguments: argparse.Namespace) -> int:
    """Write the documents. The exit code reports whether they were written, not the results of the runs."""
    into: Path | None = arguments.into
    for name in arguments.runs:
        folder = find_run_folder(name, arguments.reports)
        found = read_manifest(folder, asked_by="rmqha report verdict")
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
        print(f"{texts_en.TEXTS[f'verdict_{made.verdict}']}: {file}")
    return 0


def run_compare(arguments: argparse.Namespace) -> int:
    folders = [find_run_folder(name, arguments.reports) for name in (arguments.before, arguments.now)]
    if folders[0].resolve() == folders[1].resolve():
        raise UserInputError(
            COMPARE, f"{arguments.now} twice", "two runs", "name the earlier one first, then the later"
        )
    before, now = (RunFolder(read_manifest(folder, asked_by=COMPARE), folder) for folder in folders)
    found = compare(before, now)
    print("\n".join(format_comparison(found)))
    return 1 if found.newly_failed else 0


def run_matrix(arguments: argparse.Namespace) -> int:
    folders = [find_run_folder(name, arguments.reports) for name in arguments.runs]
    again = [
        folder for number, folder in enumerate(folders) if folder.resolve() in {f.resolve() for f in folders[:number]}
    ]
    if again:
        raise UserInputError(MATRIX, f"{again[0]} twice", "each run once", "name each run once")
    found = matrix([RunFolder(read_manifest(folder, asked_by=MATRIX), folder) for folder in folders])
    return show(found, arguments.into or arguments.reports / "matrix.html")


def show(found: Matrix, page_file: Path) -> int:
    """Write the page, print the table and return the exit code."""
    matrix_page.write(found, page_file)
    print("\n".join(comparison.format_matrix(found)))
    print(f"page: {page_file}")
    incomplete = [one.name for one in found.columns if one.overall and one.overall.open]
    if found.failed:
        print(f"matrix: not passed: {', '.join(found.failed)}")
    else:
        print(
            f"matrix: nothing failed, but incomplete: {', '.join(incomplete)}" if incomplete else "matrix: all passed"
        )
    return 1 if found.failed else 0
