"""The whole document as one page: no script, nothing from elsewhere. ``write`` puts it beside the evidence."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import cache
from pathlib import Path

from pytest_rmqha.report.charts.outage_chart import outages
from pytest_rmqha.report.html.appendix import check_evidence, deviations, not_tested, signatures
from pytest_rmqha.report.html.changed import changed
from pytest_rmqha.report.html.cover import cover
from pytest_rmqha.report.html.failures import stories
from pytest_rmqha.report.html.markup import Html, join, tag
from pytest_rmqha.report.html.notes import coverage
from pytest_rmqha.report.html.promises import demonstrations, promises
from pytest_rmqha.report.locales.translator import LANGUAGES
from pytest_rmqha.results.document import Deviation, Document, build_document
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.runs.manifest import DOCUMENT

POLICY = "default-src 'none'; style-src 'unsafe-inline'"
"""Should some text get through as markup after all, a browser still runs and fetches nothing."""
SECTIONS = (
    cover,
    stories,
    changed,
    deviations,
    promises,
    outages,
    coverage,
    not_tested,
    demonstrations,
    check_evidence,
    signatures,
)


@cache
def _style() -> Html:
    return Html(Path(__file__).with_name("page.css").read_text(encoding="utf-8"))


def page(doc: Document) -> str:
    words = doc.words
    title = f"{words(f'state_{doc.overall.state}')} – {words('title')} – {doc.manifest.run}"
    return whole_page(title, [section(doc) for section in SECTIONS], lang=words.lang)


def whole_page(title: str, sections: Iterable[Html], *, lang: str, style: str = "") -> str:
    """``style``: CSS of our own that comes after the document's."""
    head = (
        tag("meta", charset="utf-8"),
        tag("meta", http_equiv="Content-Security-Policy", content=POLICY),
        tag("meta", name_="viewport", content="width=device-width, initial-scale=1"),
        tag("title", title),
        tag("style", Html(_style() + style)),
    )
    body = tag("main", sections)
    return f"<!DOCTYPE html>\n{tag('html', tag('head', join(head)), tag('body', body), lang=lang)}\n"


def write(
    manifest: Manifest,
    folder: Path,
    *,
    lang: str | None = None,
    into: Path | None = None,
    deviations: Sequence[Deviation] = (),
) -> Document:
    """Makes the document of the run in ``folder``; ``into``: another file than ``verdict.html`` beside its evidence.

    Without ``lang`` it is the language that the run was given.
    """
    known = lang or str(manifest.setting("lang") or "en")
    doc = build_document(manifest, folder, LANGUAGES[known], deviations)
    (into or folder / DOCUMENT).write_text(page(doc), encoding="utf-8")
    return doc
