"""The matrix as one page that needs nothing else: each cell leads to what the run's own document says of that promise."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.report.html import page
from pytest_rmqha.report.html.markup import Html, address, join, table, tag
from pytest_rmqha.report.locales.translator import LANGUAGES
from pytest_rmqha.results.compare.comparison import RunFolder
from pytest_rmqha.results.compare.matrix import Column, Matrix
from pytest_rmqha.results.compare.outcomes import BROKEN, KEPT, NOT_ASKED, NOT_JUDGED
from pytest_rmqha.results.model import ACCEPTED
from pytest_rmqha.runs.manifest import DOCUMENT
from pytest_rmqha.waiting import truncate

TITLE, WORDS = "RabbitMQ high availability: promises by line", LANGUAGES["en"]
STYLE = Path(__file__).with_name("matrix.css")
SIGNS = {KEPT: "✓", ACCEPTED: "✓", BROKEN: "✕", NOT_JUDGED: "?", NOT_ASKED: "–"}
LONGEST = 140

Documents = Mapping[Path, Path]
"""Folder of a run -> its sign-off document."""


def write(matrix: Matrix, file: Path) -> None:
    """Runs that have no document yet get one, in their folder or, where that only reads, beside the page."""
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        runs = [run for column in matrix.columns for run in column.runs]
        documents = {run.folder: _document(run, file.parent) for run in runs}
        file.write_text(markup(matrix, documents, file.parent), encoding="utf-8")
    except OSError as error:
        remedy = f"name another file with --into: {error.strerror}"
        raise UserInputError("the page of the matrix", str(file), "a file that can be written", remedy) from None


def _document(run: RunFolder, beside: Path) -> Path:
    made = run.folder / DOCUMENT
    if made.exists():
        return made
    try:
        page.write(run.manifest, run.folder)
    except OSError:
        made = beside / f"{run.folder.resolve().name}.html"
        page.write(run.manifest, run.folder, into=made)
    return made


def markup(matrix: Matrix, documents: Documents, place: Path) -> str:
    """``place``: the folder that the page will be in; its links go from there."""
    sections = [
        tag("section", tag("h1", TITLE), _runs(matrix, documents, place)),
        tag("section", tag("h2", "Promises"), _table(matrix, documents, place)),
    ]
    if matrix.nowhere:
        rows = [(reason, _ids(matrix, ids)) for reason, ids in matrix.nowhere.items()]
        sections.append(tag("section", tag("h2", "Asked of no line"), table(["Reason", "Which"], rows, "reasons")))
    return page.whole_page(TITLE, sections, lang="en", style=STYLE.read_text(encoding="utf-8"))


def _runs(matrix: Matrix, documents: Documents, place: Path) -> Html:
    heads = ["Line", "Result", "Kept", "RabbitMQ", "Profile", "Runs"]
    return table(heads, [_run(column, documents, place) for column in matrix.columns], "runs")


def _run(column: Column, documents: Documents, place: Path) -> tuple[str, ...]:
    if column.standing is None:
        return column.name, tag("span", "No run", class_="state failed"), "–", "–", "–", column.missing
    state = [tag("span", WORDS(f"state_{column.state}"), class_=f"state {column.state}")]
    if column.is_red and column.state in ("passed", "conditions"):
        state.append(tag("small", " The run ended red all the same: a demonstration did."))
    kept = WORDS("n_of_m", n=column.standing.kept, m=column.standing.promises)
    runs = join(tag("a", run.name, href=_link(documents[run.folder], place), class_="id") for run in column.runs)
    profile = str(column.runs[0].manifest.setting("profile"))
    return column.name, join(state), kept, column.version or "never stood", profile, runs


def _table(matrix: Matrix, documents: Documents, place: Path) -> Html:
    rows = [
        (_title(matrix, name), *(_cell(column, name, documents, place) for column in matrix.columns))
        for name in matrix.questions
    ]
    return table(["Promise", *(column.name for column in matrix.columns)], rows, "matrix")


def _cell(column: Column, name: str, documents: Documents, place: Path) -> Html:
    answer, run = column.answer(name), column.run_of(name)
    mark = tag("span", f"{SIGNS[answer.state]} {answer.state}", class_=f"mark {answer.state.lower().replace(' ', '-')}")
    if run is not None:
        anchor = f"#{name}" if answer.is_asked else ""
        mark = tag("a", mark, href=_link(documents[run.folder], place) + anchor)
    return join([mark, tag("small", truncate(answer.reason, LONGEST))]) if answer.reason else mark


def _link(document: Path, place: Path) -> str:
    """With its first dot, so that a colon in a name is never taken for a protocol."""
    path = Path(os.path.relpath(document.resolve(), place.resolve())).as_posix()
    return address(path if path.startswith("../") else f"./{path}")


def _title(matrix: Matrix, name: str) -> Html:
    return join([tag("b", name), f" {WORDS.title(name) or matrix.titles.get(name, '')}"])


def _ids(matrix: Matrix, ids: tuple[str, ...]) -> Html:
    return join(tag("span", _title(matrix, name), class_="id") for name in ids)
