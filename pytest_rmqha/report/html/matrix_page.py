"""Writes the matrix of results as one page. Each cell links to its scenario in the sign-off document of the run."""

from __future__ import annotations

import os
from pathlib import Path

from pytest_rmqha.base.outputs import OutputKind
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.report.html import page
from pytest_rmqha.report.html.document import SIGNS
from pytest_rmqha.report.html.rendering import quote_path, render
from pytest_rmqha.report.locales.translator import LANGUAGES
from pytest_rmqha.results.compare.comparison import RunFolder
from pytest_rmqha.results.compare.matrix import Matrix
from pytest_rmqha.results.runs.manifest import DOCUMENT

KIND = OutputKind("matrix page", rb"\A<!DOCTYPE html>.*<title>RabbitMQ high availability: results by release ")
OPTION = "the matrix page"


def write(matrix: Matrix, file: Path) -> None:
    """Write the page, and the sign-off document of each run that has none yet."""
    links = {}
    for column in matrix.columns:
        for run in column.runs:
            links[run.folder] = _link_document(run, file.parent)
    KIND.write(file, render("matrix.html", matrix=matrix, links=links, words=LANGUAGES["en"], signs=SIGNS), OPTION)


def _link_document(run: RunFolder, page_folder: Path) -> str:
    """Return the relative URL of a run's document. If the run's folder is read-only, write it beside the page."""
    document = run.folder / DOCUMENT
    if not document.exists():
        try:
            page.write(run.manifest, run.folder)
        except UserInputError:
            document = page_folder / f"{run.folder.resolve().name}.html"
            page.write(run.manifest, run.folder, into=document)

    path = Path(os.path.relpath(document.resolve(), page_folder.resolve())).as_posix()
    # Without a leading dot, a colon in the name would be read as a URL scheme.
    return quote_path(path if path.startswith("../") else f"./{path}")
