"""The promises chapter by chapter, each with what was measured and its limit; the demonstrations apart from them."""

from __future__ import annotations

from collections.abc import Sequence
from difflib import SequenceMatcher

from pytest_rmqha import catalogue
from pytest_rmqha.expectations.scenarios import describe_test
from pytest_rmqha.report.html.markup import Html, join, table, tag
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.document import Document
from pytest_rmqha.results.model import PASSED, STALL_CHECKS, UNIVERSAL_CHECKS, Check, ScenarioRecord

ALIKE = 0.8
"""Where the test's sentence says what the title says, once is enough."""


def promises(doc: Document) -> Html:
    words = doc.words
    chapters: dict[int, list[ScenarioRecord]] = {}
    for record in doc.promises:
        chapters.setdefault(min(catalogue.place(name)[0] for name in record.ids), []).append(record)
    heads = (words("promise"), words("result"), words("measured"))
    tables = [
        join([tag("h3", words.chapters.get(number, "")), table(heads, [_row(doc, one) for one in records], "promises")])
        for number, records in chapters.items()
    ]
    if not tables:
        return Html()
    return tag("section", tag("h2", words("promises")), tag("p", words("promises_said"), class_="lead"), tables)


def _row(doc: Document, record: ScenarioRecord) -> tuple[Html, Html, Html]:
    result = doc.result(record)
    mark = tag("span", doc.words(result), class_=f"mark {result}")
    return join([*_anchors(doc, record), name_of(doc, record)]), mark, measured(doc.words, record)


def _anchors(doc: Document, record: ScenarioRecord) -> list[Html]:
    """Other pages point to ``#N1``: the first test of that promise."""
    first = {name: one for one in reversed(doc.promises) for name in one.ids}
    return [tag("span", id=name) for name in dict.fromkeys(record.ids) if first[name] is record]


def name_of(doc: Document, record: ScenarioRecord) -> Html:
    """Its ids with their titles, and the test's own sentence."""
    titles = [tag("p", tag("b", name), f" {doc.title(name)}") for name in record.ids]
    said = describe_test(record.nodeid)
    if any(SequenceMatcher(None, doc.title(name), said).ratio() > ALIKE for name in record.ids):
        return join(titles)
    return join([*titles, tag("p", said, class_="sentence", lang="en")])


def measured(words: Words, record: ScenarioRecord) -> Html:
    """Every value that has a limit; without any, what was seen, in the words of the test."""
    numbers = [check for check in record.checks if check.value is not None and (check.limit or check.counts_lost)]
    own = [check for check in record.checks if check not in numbers and check.name not in UNIVERSAL_CHECKS]
    said = [_number(words, check) for check in numbers]
    if not any(check.name not in UNIVERSAL_CHECKS for check in numbers):
        said = [*(tag("li", check.summary, lang="en") for check in own), *said]
    return tag("ul", said, class_="checks") if said else Html("–")


def _number(words: Words, check: Check) -> Html:
    key = "at_least" if check.is_minimum else "at_most"
    value = "< 0.25 s" if check.name in STALL_CHECKS and not check.value else _with_unit(check.value, check.unit)
    if check.total is not None:
        value = words("count_of", n=value, m=f"{check.total:,}")
    said = words(key, value=value, budget=_with_unit(check.limit, check.unit))
    return tag("li", f"{words.check(check.name)} ", tag("b", said), class_="red" if check.outcome != PASSED else None)


def _with_unit(value: float | None, unit: str) -> str:
    if value is None:
        return "–"
    told = f"{value:.1f}" if unit == "s" and value % 1 else f"{value:,.0f}" if value % 1 == 0 else f"{value:g}"
    return f"{told} {unit}" if unit in ("s", "ms", "%") else told


def demonstrations(doc: Document) -> Html:
    words, shown = doc.words, doc.demonstrations
    if not shown:
        return Html()
    heads = (words("demonstration"), words("result"), words("seen"))
    return tag(
        "section",
        tag("h2", words("demonstrations")),
        tag("p", words("demonstrations_said"), class_="lead"),
        table(heads, [_demonstration(doc, record) for record in shown], "promises"),
    )


def _demonstration(doc: Document, record: ScenarioRecord) -> tuple[Html, Html, Html]:
    key = "damage_seen" if record.outcome == PASSED else "damage_not_seen"
    own = [check for check in record.checks if check.name not in UNIVERSAL_CHECKS]
    seen = [tag("li", check.summary, lang="en") for check in _without_stalls(own)]
    found = record.measured
    if found.outage is not None:
        seen.append(tag("li", doc.words("damage", lost=f"{found.lost:,}", outage=f"{found.outage:.1f}")))
    if found.undecided:
        seen.append(tag("li", doc.words("messages_undecided", n=f"{found.undecided:,}", why=found.why_undecided)))
    return name_of(doc, record), tag("span", doc.words(key), class_="mark plain"), tag("ul", seen, class_="checks")


def _without_stalls(checks: Sequence[Check]) -> list[Check]:
    return [check for check in checks if not check.name.endswith(("_for_at_most", "_served_within"))]
