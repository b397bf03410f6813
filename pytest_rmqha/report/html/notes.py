"""Renders the notes of a run: a table for each kind, with every name."""

from __future__ import annotations

from pytest_rmqha.checkers.notes import ASSUMPTION, KNOWN_RISK, LOSS_BY_DESIGN, NOT_TESTED, TESTED, Note, merge_notes
from pytest_rmqha.report.html.markup import Html, join, table, tag
from pytest_rmqha.results.document import Document

UNFOLDED = 10


def caveats(doc: Document) -> Html:
    """Render what a reader has to know before relying on the result."""
    return _tables(doc, KNOWN_RISK, ASSUMPTION, LOSS_BY_DESIGN)


def coverage(doc: Document) -> Html:
    tables = _tables(doc, TESTED, NOT_TESTED)
    return tag("section", tables) if tables else tables


def _tables(doc: Document, *kinds: str) -> Html:
    notes = merge_notes(note for record in doc.manifest.scenarios for note in record.notes)
    heads, parts = (doc.words("note_names"), doc.words("note_text")), []
    for kind in kinds:
        if rows := [(_names(doc, note), tag("span", note.text, lang="en")) for note in notes if note.kind == kind]:
            parts += [tag("h2", doc.words(f"notes_{kind}")), table(heads, rows, "reasons")]
    return join(parts)


def _names(doc: Document, note: Note) -> Html:
    names = [tag("span", name, class_="id", lang="en") for name in note.names]
    rest = names[UNFOLDED:]
    folded = [tag("details", tag("summary", doc.words("note_more", n=len(rest))), rest)] if rest else []
    return join([*names[:UNFOLDED], *folded])
