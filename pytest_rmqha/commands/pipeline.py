"""``rmqha report annotations`` and ``rmqha report summary``: show a finished run in a CI pipeline."""

from __future__ import annotations

import argparse
from pathlib import Path

from pytest_rmqha.report.ci.annotations import FORMATS, Checkout, build_annotations
from pytest_rmqha.report.ci.markdown import format_markdown
from pytest_rmqha.report.locales.translator import LANGUAGES
from pytest_rmqha.results.document import build_document
from pytest_rmqha.runs.folder import find_run_folder
from pytest_rmqha.runs.manifest import read_manifest

REPORTS_HELP = "folder in which run names are looked up (default: reports)"


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Add both commands. They exit with 0 whatever the result of the run."""
    annotate = commands.add_parser("annotations", help="print each failure at the suspect lines of your repository")
    annotate.add_argument(
        "--format",
        choices=FORMATS,
        default="github",
        help="GitHub workflow commands or a GitLab code quality report (default: github)",
    )
    annotate.set_defaults(run=print_annotations)
    markdown = commands.add_parser("summary", help="print a short summary as Markdown")
    markdown.add_argument("--lang", choices=tuple(LANGUAGES), help="language of the summary (default: the run's)")
    markdown.set_defaults(run=print_summary)
    for command in (annotate, markdown):
        command.add_argument("name", metavar="RUN", help="a run's name in the reports folder, or its folder")
        command.add_argument("--reports", default="reports", metavar="DIR", type=Path, help=REPORTS_HELP)


def print_annotations(arguments: argparse.Namespace) -> int:
    found = read_manifest(find_run_folder(arguments.name, arguments.reports), asked_by="rmqha report annotations")
    files = Checkout(found.own_folder, Path.cwd())
    print(FORMATS[arguments.format](build_annotations(found, files), files), end="")
    return 0


def print_summary(arguments: argparse.Namespace) -> int:
    folder = find_run_folder(arguments.name, arguments.reports)
    found = read_manifest(folder, asked_by="rmqha report summary")
    print(format_markdown(build_document(found, folder, arguments.lang)), end="")
    return 0
