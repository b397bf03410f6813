"""Inspection of generated HTML: its text, its escaping and the resources that it loads."""

from __future__ import annotations

import re
from html.parser import HTMLParser

HOSTILE_TEXT = "<script>alert(\"q\")</script> & 'x' {ids} \x1b[31m"
FETCHING_TAGS = {
    "script",
    "link",
    "img",
    "iframe",
    "object",
    "embed",
    "base",
    "form",
    "audio",
    "video",
    "source",
    "image",
    "use",
}


class ParsedPage(HTMLParser):
    """Parses a page into its text, tags and attributes."""

    def __init__(self, markup: str) -> None:
        super().__init__()
        self.tags: list[str] = []
        self.attributes: list[tuple[str, str | None]] = []
        self.words: list[str] = []
        self.unfolded_words: list[str] = []
        self.open: list[str] = []
        self.are_details_open: list[bool] = []
        self.feed(markup)
        self.text = re.sub(r"\s+", " ", " ".join(self.words))
        self.unfolded_text = re.sub(r"\s+", " ", " ".join(self.unfolded_words))
        """What a reader sees, and paper has, without opening anything."""

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append(tag)
        self.attributes += attrs
        if tag != "meta":
            self.open.append(tag)
        if tag == "details":
            self.are_details_open.append("open" in dict(attrs))

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag
        if tag == "details":
            self.are_details_open.pop()

    def handle_data(self, data: str) -> None:
        if self.open and self.open[-1] != "style":
            self.words.append(data)
            around = self.are_details_open[:-1] if "summary" in self.open else self.are_details_open
            if all(around):
                self.unfolded_words.append(data)
