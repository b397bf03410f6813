"""A bar for each outage of the run, split into its phases. The words beside it say the longest one: no colour is needed."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import astuple

from pytest_rmqha.report.html.markup import Html, join, tag
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.document import Document
from pytest_rmqha.results.model import FaultOutage

GROUPS: Mapping[str, tuple[str, tuple[str, ...]]] = {
    "notice": ("#56b4e9", ("brokers notice", "balancer notices", "client notices")),
    "move": ("#0072b2", ("new leader", "VIP moves")),
    "back": ("#e69f00", ("reconnect", "consumer reconnects")),
    "served": ("#009e73", ("first confirm", "first delivery")),
    "fault": ("#cc79a7", ("fault lasts", "healing")),
    "never": ("#333333", ("not served again",)),
}
"""Colours are Okabe and Ito's."""
COLOURS = {phase: colour for colour, phases in GROUPS.values() for phase in phases}
WIDTH, HEIGHT = 1000, 10


def outages(doc: Document) -> Html:
    words = doc.words
    order = {record.measured.play: number for number, record in reversed(list(enumerate(doc.manifest.scenarios)))}
    plays = sorted(doc.manifest.outages, key=lambda play: order.get(play, len(order)))
    found = [(play, one) for play in plays for one in doc.manifest.outages[play] if one.seconds]
    is_measured = any(
        doc.manifest.outages.get(r.measured.play) and r.measured.outage is not None for r in doc.manifest.scenarios
    )
    if not found and not is_measured:
        inside = [tag("p", words("outages_unknown"))]
    elif not found:
        inside = [tag("p", words("outages_none"))]
    else:
        longest = max(one.seconds for _, one in found)
        rows = [_row(words, one, longest, _asked(doc, play)) for play, one in found]
        inside = [
            tag("p", words("outages_said"), class_="lead"),
            _legend(words, found),
            tag("div", rows, class_="bars"),
        ]
    return tag("section", tag("h2", words("outages")), inside)


def _asked(doc: Document, play: str) -> str:
    """Which promises and demonstrations looked at the play, for somebody who looks for it in the tables."""
    kinds = [
        " ".join(dict.fromkeys(name for record in records if record.measured.play == play for name in record.ids))
        for records in (doc.promises, doc.demonstrations)
    ]
    return "; ".join(filter(None, (kinds[0], kinds[1] and doc.words("demonstrates", ids=kinds[1]))))


def _row(words: Words, one: FaultOutage, longest: float, asked: str) -> Html:
    phase, seconds = one.longest.label, one.longest.seconds
    said = words("outage_longest", phase=words.phase(phase), n=f"{seconds:.1f}") if phase else ""
    return tag(
        "div",
        tag("p", one.fault, tag("small", f" {asked}"), class_="fault"),
        _bar(words, one, longest),
        tag("p", tag("b", words("seconds", n=f"{one.seconds:.1f}")), tag("small", f" {said}"), class_="length"),
        class_="bar",
    )


def _bar(words: Words, one: FaultOutage, longest: float) -> Html:
    """It is stretched to the room that there is, so it holds no text."""
    shapes, left = [_rect(0, WIDTH, "#f1f3f5")], 0.0
    for label, seconds in map(astuple, one.phases):
        width = seconds / longest * WIDTH
        title = f"{words.phase(label)} {seconds:.2f} s"
        shapes.append(_rect(left, max(width, 1.5), COLOURS.get(label, "#999999"), title))
        left += width
    return _drawing(shapes, WIDTH, f"{one.fault}: {one.seconds:.1f} s")


def _legend(words: Words, found: list[tuple[str, FaultOutage]]) -> Html:
    """Of the groups that are in the picture."""
    there = {phase.label for _, one in found for phase in one.phases}
    entries = [
        tag("li", _drawing([_rect(0, HEIGHT, colour)], HEIGHT, ""), f" {words(f'group_{name}')}")
        for name, (colour, phases) in GROUPS.items()
        if there & set(phases)
    ]
    return tag("ul", entries, class_="legend")


def _rect(left: float, width: float, fill: str, title: str = "") -> Html:
    told = tag("title", title) if title else ""
    return tag("rect", told, x=f"{left:.1f}", width=f"{width:.1f}", height=str(HEIGHT), fill=fill)


def _drawing(shapes: list[Html], width: int, label: str) -> Html:
    return tag(
        "svg",
        join(shapes),
        viewBox=f"0 0 {width} {HEIGHT}",
        preserveAspectRatio="none",
        role="img" if label else "presentation",
        aria_label=label or None,
    )
