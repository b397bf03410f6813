"""The story of each promise that was not kept or got no answer: what was done, what happened, where to look."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_rmqha.report.html.markup import Html, address, join, tag
from pytest_rmqha.report.html.promises import name_of
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.document import Document
from pytest_rmqha.results.model import HARNESS, PASSED, FaultOutage, ScenarioRecord


def stories(doc: Document) -> Html:
    """The worst first: what was not kept, then what has no answer."""
    red = sorted((r for r in doc.promises if r.outcome != PASSED), key=lambda record: doc.result(record) != "broken")
    if not red:
        return Html()
    words = doc.words
    lead = tag("p", words("stories_said"), class_="lead")
    return tag("section", tag("h2", words("stories")), lead, [_story(doc, record) for record in red])


def _story(doc: Document, record: ScenarioRecord) -> Html:
    words, result = doc.words, doc.result(record)
    faults = doc.manifest.outages.get(record.measured.play, ()) if record.measured.play else ()
    parts = (
        ("what_was_done", done(words, faults)),
        ("what_happened", happened(words, record, faults)),
        ("where_to_look", _look(doc, record)),
    )
    told = [join([tag("h4", words(key)), tag("ul", [tag("li", line) for line in lines])]) for key, lines in parts]
    head = tag("div", tag("span", words(result), class_=f"mark {result}"), name_of(doc, record), class_="head")
    return tag("article", head, told, class_=f"story {result}")


def done(words: Words, faults: Sequence[FaultOutage]) -> list[str]:
    """Each fault with its time and length."""
    return [_fault(words, one) for one in faults] or [words("no_fault")]


def _fault(words: Words, one: FaultOutage) -> str:
    said = one.fault
    if one.lasted is not None:
        said = words("fault_lasted", fault=said, n=f"{one.lasted:.1f}")
    return words("fault_at", at=one.at[11:19], fault=said) if one.at else said


def happened(words: Words, record: ScenarioRecord, faults: Sequence[FaultOutage]) -> Iterator[str]:
    """The red lines of its checkers, else the error that ended it; then how long clients stood still."""
    yield from (tag("span", text, lang="en") for text in dict.fromkeys(one.summary for one in record.problems) if text)
    if record.outcome == HARNESS:
        yield words("harness")
    worst = max(faults, key=lambda one: one.seconds, default=None)
    if worst is not None and worst.seconds:
        phase, part = worst.longest.label, worst.longest.seconds
        yield words("stood_still", n=f"{worst.seconds:.1f}", part=f"{part:.1f}", phase=words.phase(phase))


def _look(doc: Document, record: ScenarioRecord) -> Iterator[str]:
    """The suspect lines of the configuration first; then the test, and what was kept of it."""
    places = record.locations
    yield from (tag("code", str(place)) for place in places)
    yield doc.words("test" if places else "no_suspect", nodeid=record.nodeid)
    play = record.measured.play
    for key, name in (("plot", f"scenarios/{play}.svg"), ("logs", f"evidence/{play}")):
        if play and doc.evidence.has(name):
            before, _, after = doc.words(key, file="\0").partition("\0")
            yield join([before, tag("a", name, href=address(name)), after])
