"""One test as its reader wants it: the question, what was done, what was measured against its limit, and the picture.

In English, as the report around it.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping, Sequence

from pytest_rmqha.catalogue import DEMONSTRATION
from pytest_rmqha.expectations.scenarios import describe_test
from pytest_rmqha.report.html import manual
from pytest_rmqha.report.html.failures import done, happened
from pytest_rmqha.report.html.markup import Html, join, tag
from pytest_rmqha.report.html.promises import measured
from pytest_rmqha.report.locales.translator import LANGUAGES
from pytest_rmqha.results.model import SUCCESSFUL, FaultOutage, ScenarioRecord

WORDS = LANGUAGES["en"]
ASKED = "What must be seen: "
UNSAFE = "Something unsafe is done on purpose. What must be seen: "


def title_of(record: ScenarioRecord) -> str:
    """Its ids and its question, as one line of the list."""
    return f"{' '.join(record.ids)}: {describe_test(record.nodeid)}"


def page_of(
    record: ScenarioRecord, titles: Mapping[str, str], faults: Sequence[FaultOutage], picture: str = ""
) -> Html:
    """``titles``: id -> title; ``faults``: of its play; ``picture``: an SVG."""
    asked = UNSAFE if record.kind == DEMONSTRATION else ASKED
    parts = [
        *(tag("p", _id(name), f" {titles.get(name, '')}") for name in record.ids),
        tag("p", asked + describe_test(record.nodeid)),
        _list("what_was_done", done(WORDS, faults)),
    ]
    if record.outcome not in SUCCESSFUL:
        parts.append(_list("what_happened", list(happened(WORDS, record, faults))))
    if record.checks:
        parts += [tag("h4", WORDS("measured")), measured(WORDS, record)]
    if picture:
        source = "data:image/svg+xml;base64," + b64encode(picture.encode()).decode()
        parts.append(tag("img", src=source, alt="The whole play on one clock", style="max-width:100%"))
    return join(parts)


def _id(name: str) -> Html:
    """A link to the manual, where it is known where that is."""
    address = manual.address(name)
    return tag("b", tag("a", name, href=address, target="_blank") if address else name)


def _list(head: str, lines: Sequence[str]) -> Html:
    return join([tag("h4", WORDS(head)), tag("ul", [tag("li", line) for line in lines])])
