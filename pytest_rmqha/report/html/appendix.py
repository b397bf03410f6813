"""What was not tested, the accepted deviations, the check of the evidence and the lines to sign."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.expectations.scenarios import describe_test
from pytest_rmqha.report.html.cover import ids_of
from pytest_rmqha.report.html.markup import Html, join, table, tag
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.document import Document
from pytest_rmqha.results.model import Deselected

REASONS: Mapping[str, str] = {
    "profile": "why_profile",
    "not_selected": "why_not_chosen",
    "shard": "why_shard",
    "demonstration": "why_demonstration",
    "passed_earlier": "why_passed",
    "failed_earlier": "why_failed",
}
"""Reasons that the document says in its own language; any other one is there as the run wrote it."""


def deviations(doc: Document) -> Html:
    if not doc.deviations:
        return Html()
    words = doc.words
    ids = {record.nodeid: record.ids for record in doc.manifest.scenarios}
    rows = [
        (ids_of(doc, ids.get(one.nodeid, ())) or one.nodeid, one.reason, one.owner, one.until) for one in doc.deviations
    ]
    heads = [words(key) for key in ("promise", "reason", "owner", "until")]
    lead = tag("p", words("deviations_said"), class_="lead")
    return tag("section", tag("h2", words("deviations")), lead, table(heads, rows))


def not_tested(doc: Document) -> Html:
    words = doc.words
    reasons: dict[str, list[str]] = {}
    for one in doc.manifest.left_out:
        reasons.setdefault(reason_in(words, one), []).extend(one.ids)
    rows: list[tuple[str, str]] = [(reason, ids_of(doc, tuple(ids))) for reason, ids in reasons.items()]
    if not_reached := doc.manifest.not_reached:
        tests = join(tag("span", describe_test(str(nodeid)), class_="id", lang="en") for nodeid in not_reached)
        rows.insert(0, (words("why_not_reached"), tests))
    found = table([words("reason"), words("which")], rows, "reasons") if rows else tag("p", words("not_tested_none"))
    limits = tag("ul", [tag("li", words(key)) for key in ("limit_host", "limit_power")])
    return tag("section", tag("h2", words("not_tested")), found, tag("h3", words("limits")), limits)


def reason_in(words: Words, one: Deselected) -> str:
    key = REASONS.get(one.code)
    return words(key, needs=one.profile, part=one.shard, run=one.run) if key else one.reason


def check_evidence(doc: Document) -> Html:
    words, evidence = doc.words, doc.evidence
    inside = [tag("p", words("check_none"))]
    if evidence.digest:
        commands = join(["sha256sum SHA256SUMS\n", tag("b", evidence.digest), "\nsha256sum -c SHA256SUMS"])
        inside = [tag("p", words("check_said", files=evidence.files)), tag("pre", commands)]
    if merged := doc.manifest.merged:
        inside.append(tag("p", words("check_merged", runs=" ".join(map(str, merged)))))
    again = (
        (words("check_again"), f"rmqha report verdict {doc.manifest.run}"),
        (words("run_again"), doc.manifest.again),
    )
    inside += [join([tag("h3", head), tag("pre", command)]) for head, command in again if command]
    return tag("section", tag("h2", words("check_evidence")), inside)


def signatures(doc: Document) -> Html:
    words = doc.words
    heads = [tag("th", words(key)) if key else tag("th") for key in ("", "name", "date", "signature")]
    rows = [
        tag("tr", tag("th", words(key)), tag("td"), tag("td"), tag("td"))
        for key in ("signed_tested", "signed_reviewed", "signed_released")
    ]
    lead = tag("p", words("signatures_said"), class_="lead")
    lines = tag("table", tag("thead", tag("tr", heads)), tag("tbody", rows), class_="signatures")
    return tag("section", tag("h2", words("signatures")), lead, lines, class_="whole")
