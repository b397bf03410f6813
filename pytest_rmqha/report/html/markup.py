"""HTML from values: whatever is not ``Html`` is text, and text is escaped and its passwords are veiled."""

from __future__ import annotations

from collections.abc import Iterable
from html import escape

from pytest_rmqha.masking.words import sanitise

VOID = frozenset({"meta", "br", "hr"})


class Html(str):
    """Markup that was made here."""

    __slots__ = ()


Child = str | Iterable[str]


def text(words: str) -> Html:
    """Somebody's words as text. A password is known by the word before it, as in a configuration file."""
    if isinstance(words, Html):
        return words
    return Html(escape("\n".join(map(sanitise, words.split("\n")))))


def address(path: str) -> str:
    """Of a file, as seen from the page; the other characters of a path mean nothing in an address."""
    return path.replace("%", "%25").replace("#", "%23").replace("?", "%3F")


def join(children: Iterable[str]) -> Html:
    return Html("".join(map(text, children)))


def tag(name: str, *children: Child, **attributes: str | None) -> Html:
    """``class_`` is class, ``data_label`` is data-label; an attribute that is None is left out."""
    said = "".join(
        f' {key.rstrip("_").replace("_", "-")}="{text(value)}"'
        for key, value in attributes.items()
        if value is not None
    )
    if name in VOID:
        return Html(f"<{name}{said}>")
    inside = "".join(text(child) if isinstance(child, str) else join(child) for child in children)
    return Html(f"<{name}{said}>{inside}</{name}>")


def table(heads: Iterable[str], rows: Iterable[Iterable[str]], class_: str | None = None) -> Html:
    """Heads are repeated on each printed page, and beside each cell on a narrow screen."""
    known = list(heads)
    body = [
        tag("tr", [tag("td", cell, data_label=head) for head, cell in zip(known, row, strict=True)]) for row in rows
    ]
    return tag("table", tag("thead", tag("tr", [tag("th", head) for head in known])), tag("tbody", body), class_=class_)
