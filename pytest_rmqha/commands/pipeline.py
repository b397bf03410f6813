"""``rmqha report annotations`` and ``rmqha report summary``: what a pipeline shows of a run that is over."""

from __future__ import annotations

import argparse
from pathlib import Path

from pytest_rmqha.report.ci.annotations import FORMATS, OwnFiles, annotations_of
from pytest_rmqha.report.ci.markdown import summary
from pytest_rmqha.report.locales.translator import LANGUAGES
from pytest_rmqha.report.terminal.final_line import last_sentence
from pytest_rmqha.results.document import document_of
from pytest_rmqha.runs.folder import folder_of
from pytest_rmqha.runs.manifest import manifest_of, setting
from pytest_rmqha.runs.settings import LANGUAGES as KNOWN


def add(acts: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Both print, and end with 0 whatever the run has come to."""
    marking = acts.add_parser(
        "annotations", help="what is red, at the lines of your repository that can have caused it"
    )
    marking.add_argument(
        "--format",
        choices=FORMATS,
        default="github",
        help="workflow commands, or a code quality report (default: github)",
    )
    marking.set_defaults(run=marked)
    telling = acts.add_parser("summary", help="the result in short, as Markdown")
    telling.add_argument("--lang", choices=KNOWN, help="its language; else the one that the run was given")
    telling.set_defaults(run=told)
    for act in (marking, telling):
        act.add_argument("name", metavar="RUN", help="a run's name in the reports folder, or its folder")
        act.add_argument("--reports", default="reports", metavar="DIR", type=Path, help="where runs named by name are")


def marked(arguments: argparse.Namespace) -> int:
    found = manifest_of(folder_of(arguments.name, arguments.reports), asked_by="rmqha report annotations")
    files = OwnFiles(str(setting(found, "config") or ""), Path.cwd())
    print(FORMATS[arguments.format](annotations_of(found, files), files), end="")
    return 0


def told(arguments: argparse.Namespace) -> int:
    folder = folder_of(arguments.name, arguments.reports)
    found = manifest_of(folder, asked_by="rmqha report summary")
    words = LANGUAGES[arguments.lang or str(setting(found, "lang") or "en")]
    print(summary(document_of(found, folder, words), last_sentence(found)), end="")
    return 0
