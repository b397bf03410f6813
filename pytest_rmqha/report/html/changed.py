"""What the judged configuration changes in the one that was deployed when it ran, line by line."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pytest_rmqha.report.html.markup import Html, join, tag
from pytest_rmqha.results.document import Document
from pytest_rmqha.runs.manifest import setting


def changed(doc: Document) -> Html:
    """Nothing for a run that was not told what is deployed."""
    found = doc.manifest.get("config_changes")
    if not isinstance(found, list):
        return Html()
    words, base = doc.words, setting(doc.manifest, "config_base")
    said = words("changed_said" if found else "changed_none", base=base)
    lead = tag("p", said, class_="lead")
    return tag("section", tag("h2", words("changed")), lead, [_file(doc, one) for one in found])


def _file(doc: Document, change: Mapping[str, Any]) -> Html:
    """``what`` is all that there is to say of a file that only one side has."""
    head = tag("h3", doc.words("file_of", file=change["name"], members=" ".join(change["members"])))
    lines = tag("pre", "\n".join(change["lines"])) if change["lines"] else Html()
    said = change["note"] or ("" if change["lines"] else change["what"])
    return join([head, lines, tag("p", said, lang="en") if said else Html()])
