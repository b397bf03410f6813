"""What the judged configuration changes in the one that was deployed when it ran, line by line."""

from __future__ import annotations

from pytest_rmqha.report.html.markup import Html, join, tag
from pytest_rmqha.results.document import Document
from pytest_rmqha.results.model import FileChange


def changed(doc: Document) -> Html:
    """Nothing for a run that was not told what is deployed."""
    found = doc.manifest.config_changes
    if found is None:
        return Html()
    words, base = doc.words, doc.manifest.setting("config_base")
    said = words("changed_said" if found else "changed_none", base=base)
    lead = tag("p", said, class_="lead")
    return tag("section", tag("h2", words("changed")), lead, [_file(doc, one) for one in found])


def _file(doc: Document, change: FileChange) -> Html:
    """``what`` is all that there is to say of a file that only one side has."""
    head = tag("h3", doc.words("file_of", file=change.name, members=" ".join(change.members)))
    lines = tag("pre", "\n".join(change.lines)) if change.lines else Html()
    said = change.note or ("" if change.lines else change.what)
    return join([head, lines, tag("p", said, lang="en") if said else Html()])
