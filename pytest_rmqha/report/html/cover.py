"""The first page of the sign-off document, which must be enough to sign.

Its lists share a budget of lines, so that the signatures stay on the page. Every list appears with its length and its
first entry, whatever the budget. So do every open item, and the first thing that is untested about this stack.
"""

from __future__ import annotations

import math
import statistics
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.base.text.text_width import count_columns
from pytest_rmqha.model.findings.loss import select_unconfirmed
from pytest_rmqha.model.findings.notes import ASSUMPTION, CONDITION, KNOWN_RISK, LOSS_BY_DESIGN, Note
from pytest_rmqha.report.html import content
from pytest_rmqha.report.html.document import Document
from pytest_rmqha.report.wording.causes import CauseText
from pytest_rmqha.report.wording.caveats import (
    SENTENCES,
    count_caveats,
    describe_scope,
    list_assumptions,
    list_substitutions,
)
from pytest_rmqha.report.wording.load import describe_load, find_lowest_load
from pytest_rmqha.report.wording.ordinary import list_longer_waits
from pytest_rmqha.report.wording.overview import FaultRow, advise, list_fault_rows, summarise_risk, warn_of_mirrors
from pytest_rmqha.report.wording.untested import describe_general_limits, describe_untested
from pytest_rmqha.results.experiments import list_ids
from pytest_rmqha.results.model import ACCEPTED
from pytest_rmqha.results.verdict.fault_groups import is_zero_doubtful
from pytest_rmqha.results.verdict.open_items import OpenItem, OpenReason
from pytest_rmqha.results.verdict.worst_outages import WorstOutage, find_worst_outages

LINES = 28
"""The lines that Letter paper, which is shorter than A4, has left for the sentences, the causes and the lists."""
COLUMNS = 88
"""The characters in a line of a list, in a wide font."""
CONTENTS_LINES = 10
USUAL_ENTRY_LINES = 2
MAX_ENTRY_LINES = 5
MAX_ENTRIES = 6
LEAST_CONDITIONS = 3
MAX_CAUSES = 12
CAUSES_HEADING_LINES = 2
MAX_NAMES = 2
MAX_IDS = 8
SAID_BY_OPEN_ITEMS = frozenset({"not_reached", "not_selected"})
"""The codes of the untested items that the open items state already."""


@dataclass(frozen=True)
class Figure:
    """A headline figure. ``plot`` is the file that shows it, or ""."""

    value: str
    label: str
    detail: str = ""
    plot: str = ""


@dataclass
class CoverList:
    """The ``texts`` of one kind, of which the page shows those that have ``lines``. ``section`` has all of them."""

    label: str
    section: str
    texts: Sequence[str]
    count: int = 0
    """The number beside the label, or 0 for none."""
    is_alarming: bool = False
    is_routine: bool = False
    """Whether it gets only the room that no other list can use."""
    least_entries: int = 1
    """The entries that are shown whatever the budget."""
    most_entries: int = MAX_ENTRIES
    lines: list[int] = field(default_factory=list)
    full_texts: Sequence[str] = ()
    """The entries in full, if ``texts`` only sums them up."""

    @property
    def shown(self) -> list[tuple[str, int]]:
        return list(zip(self.texts, self.lines, strict=False))

    @property
    def omitted(self) -> int:
        return len(self.texts) - len(self.lines)


@dataclass(frozen=True)
class Cover:
    """On a crowded page, the link of each list stands beside it, which saves a line."""

    sentences: list[str]
    warnings: list[str]
    """What qualifies the verdict so much that it stands directly beneath it."""
    next_step: str
    figures: list[Figure]
    faults: list[FaultRow]
    causes: list[CauseText]
    """The worst causes, of which the page has the title and the first position."""
    facts: list[tuple[str, str]]
    lists: list[CoverList]
    is_crowded: bool
    has_room_for_contents: bool


def build_cover(doc: Document) -> Cover:
    sentences = list(_list_sentences(doc))
    lists = [candidate for candidate in _build_lists(doc) if candidate.texts]
    warnings = warn_of_mirrors(doc.words, doc.assessment)
    if doc.assessment.is_change_unconfirmed:
        warnings = [*warnings, doc.words("cover_unconfirmed")]
    if select_unconfirmed(doc.manifest.losses):
        warnings = [*warnings, doc.words("cover_losses")]
    next_step = advise(doc.words, doc.assessment)
    client_rows = list_longer_waits(doc.words, doc.manifest)
    budget = LINES - sum(_count_lines(sentence) for sentence in (*sentences, *warnings, next_step))
    budget -= sum(_count_lines(text) for _, text in client_rows)

    for cover_list in lists:
        cover_list.lines = [1] * min(len(cover_list.texts), cover_list.least_entries)
    causes = []
    if doc.assessment.causes:
        budget -= CAUSES_HEADING_LINES
        available = budget - _count_used_lines(lists, is_crowded=True)
        most_causes = min(MAX_CAUSES, max(1, int(available)))
        causes = doc.describe_causes()[:most_causes]
        budget -= len(causes)

    is_crowded = _count_used_lines(lists, is_crowded=False) > budget
    for is_routine in (False, True):
        claimants = [cover_list for cover_list in lists if cover_list.is_routine is is_routine]
        _share_lines(claimants, lists, budget, is_crowded=is_crowded)
    return Cover(
        sentences=sentences,
        warnings=warnings,
        next_step=next_step,
        figures=list(_list_figures(doc)),
        faults=list_fault_rows(doc.words, doc.assessment),
        causes=causes,
        facts=[*client_rows, *_list_facts(doc)],
        lists=lists,
        is_crowded=is_crowded,
        has_room_for_contents=_count_used_lines(lists, is_crowded=is_crowded) + CONTENTS_LINES <= budget,
    )


def _list_sentences(doc: Document) -> Iterator[str]:
    """Yield the sentences under the verdict."""
    manifest = doc.manifest
    words = doc.words
    if manifest.refused and not manifest.scenarios:
        yield words("summary_refused")
        return

    upgrade = doc.upgrade
    if upgrade:
        yield " ".join(upgrade.conclude())

    # A failed upgrade says nothing against the stack as it runs today.
    summary = "upgrade_failed" if upgrade and upgrade.precedes_gate and doc.assessment.failed else doc.verdict
    yield words(f"summary_{summary}", profile=manifest.setting("profile"))
    yield doc.describe_counts()
    if manifest.cluster:
        yield words("servers_tested", cluster=manifest.cluster)
    yield from describe_scope(words, manifest)


def _list_figures(doc: Document) -> Iterator[Figure]:
    words = doc.words
    outages = find_worst_outages(doc.manifest)
    if outages.single:
        yield _build_outage_figure(doc, outages.single, is_lower_limit=outages.is_lower_limit)
    else:
        yield Figure(words("not_measured"), words("outage_single_failure"))
    yield _build_loss_figure(doc)
    if outages.longer:
        yield _build_outage_figure(doc, outages.longer, is_lower_limit=outages.longer.experiment.is_lower_limit)


def _build_outage_figure(doc: Document, outage: WorstOutage, *, is_lower_limit: bool) -> Figure:
    records = outage.experiment.records
    experiment = records[0].measured.experiment
    detail = ""
    if outage.seconds:
        faults = doc.manifest.outages.get(experiment, ())
        worst_fault = max(faults, key=lambda fault: (fault.needed_repair, fault.seconds), default=None)
        cause = worst_fault.fault if worst_fault and worst_fault.seconds else outage.experiment.title
        detail = f"{list_ids(records)[0]}: {cause}"
    return Figure(
        value=doc.words.outage(
            outage.seconds, needed_repair=outage.experiment.needed_repair, is_lower_limit=is_lower_limit
        ),
        label=doc.words(f"outage_{outage.disruption}"),
        detail=detail,
        plot=doc.find_plot(experiment),
    )


def _build_loss_figure(doc: Document) -> Figure:
    words = doc.words
    impact = doc.impact
    details = []
    is_doubtful = is_zero_doubtful(impact)
    if impact.at_risk is not None and impact.lost == 0 and not is_doubtful:
        details.append(words("at_risk_total", n=f"{impact.at_risk:,}"))
    if impact.unverified:
        reasons = [experiment.why_undecided for experiment in impact.experiments if experiment.undecided]
        details.append(words("messages_undecided", n=f"{impact.unverified:,}", why=reasons[0]))
    for experiment in impact.experiments:
        if experiment.lost:
            details.append(f"{list_ids(experiment.records)[0]}: {experiment.title}")
    value = words("not_measured") if impact.lost is None else f"{impact.lost:,}"
    if is_doubtful:
        value = words("not_counted")
    return Figure(value, words("messages_lost"), "; ".join(details))


def _list_facts(doc: Document) -> Iterator[tuple[str, str]]:
    words = doc.words
    yield words("stack"), content.describe_stack(doc)
    yield words("configuration"), content.describe_configuration(doc)
    if doc.manifest.scenarios:
        yield words("load"), _describe_load(doc)
        yield words("machine"), content.describe_machine(doc)
    yield words("run"), f"{doc.manifest.run}, {content.describe_period(doc)}"


def _describe_load(doc: Document) -> str:
    manifest = doc.manifest
    words = doc.words
    if achieved := find_lowest_load(manifest):
        return words("load_as_stated", load=describe_load(words, achieved))
    if manifest.agreement.load:
        return words("load_not_applied")
    rates = [experiment.records[0].measured.rate for experiment in doc.impact.experiments]
    if known_rates := [rate for rate in rates if rate]:
        return words("load_own_rate", rate=f"{statistics.median_high(known_rates):,}")
    return words("load_own")


def _build_lists(doc: Document) -> Iterator[CoverList]:
    """Yield what weakens or qualifies the verdict, the most important first."""
    manifest = doc.manifest
    words = doc.words
    counts = count_caveats(manifest)

    if manifest.refused and not manifest.scenarios and not manifest.cluster:  # the refusal is all there is to say
        return
    if doc.upgrade:
        findings = doc.upgrade.list_findings()
        is_blocked = doc.upgrade.result.is_blocked
        yield CoverList(words("cover_findings"), "upgrade", findings, count=len(findings), is_alarming=is_blocked)
    open_items = _list_open_items(doc)
    yield CoverList(words("open"), "open", open_items, least_entries=len(open_items), most_entries=len(open_items))
    accepted = _list_accepted(doc)
    yield CoverList(words("cover_accepted"), "conditions", accepted, count=len(accepted))

    for kind in (CONDITION, KNOWN_RISK):
        summaries = [summarise_risk(words, note) for note in doc.list_notes(kind)]
        yield CoverList(
            label=words(f"notes_{kind}"),
            section="conditions",
            texts=summaries,
            count=len(summaries),
            # No failure points to a condition, so failures must not push those off the page.
            least_entries=LEAST_CONDITIONS if kind == CONDITION else 1,
            full_texts=_format_notes(doc, kind),
        )
    lossy = _format_notes(doc, LOSS_BY_DESIGN)
    yield CoverList(words("cover_lossy"), "conditions", lossy, count=counts.get(LOSS_BY_DESIGN, 0))

    assumptions = [*list_assumptions(manifest), *_format_notes(doc, ASSUMPTION)]
    yield CoverList(words("notes_assumption"), "conditions", assumptions, count=len(assumptions))
    yield CoverList(words("cover_not_tested"), "not_tested", _list_not_tested(doc), least_entries=2, most_entries=LINES)
    substitutions = list_substitutions(manifest)
    yield CoverList(words("cover_copy"), "understood", substitutions, count=len(substitutions), is_routine=True)


def _list_open_items(doc: Document) -> list[str]:
    """Return one text for each reason, however many items have it."""
    items_by_reason: dict[OpenReason, list[OpenItem]] = {}
    for item in doc.open_items:
        items_by_reason.setdefault(item.why, []).append(item)

    texts = []
    for first, *others in items_by_reason.values():
        text = doc.describe_open_item(first, MAX_IDS)
        texts.append(f"({len(others) + 1}×) {text}" if others else text)
    return texts


def _list_accepted(doc: Document) -> list[str]:
    """Return the failures that a deviation or a recovery point covers."""
    texts = []
    for record in doc.promises:
        if doc.result(record) != ACCEPTED:
            continue
        terms = [doc.words("accepted_until", **vars(deviation)) for deviation in doc.list_deviations(record)]
        problems = [problem.message for problem in doc.list_problems(record)]
        texts.append(f"{' '.join(record.ids)} · " + "; ".join([*terms, *problems]))
    return list(dict.fromkeys(texts))


def _list_not_tested(doc: Document) -> list[str]:
    """Return the general limits in one text, and then each item that the page does not state elsewhere."""
    items = doc.untested
    texts = [describe_general_limits(doc.words, items)]
    for item in items:
        is_stated = item.code in SENTENCES or item.code in SAID_BY_OPEN_ITEMS
        if not item.is_general and not is_stated:
            texts.append(describe_untested(doc.words, item, MAX_NAMES))
    return texts


def _format_notes(doc: Document, kind: str) -> list[str]:
    return [_format_note(doc, note) for note in doc.list_notes(kind)]


def _format_note(doc: Document, note: Note) -> str:
    names = doc.words.format_list(note.names, MAX_NAMES)
    text = doc.words.note(note.text)
    return f"{names}: {text}" if names else text


def _count_lines(text: str) -> int:
    return max(1, math.ceil(count_columns(text) / COLUMNS))


def _share_lines(claimants: Sequence[CoverList], lists: Sequence[CoverList], budget: int, *, is_crowded: bool) -> None:
    """Give the rest of the budget to further entries of the ``claimants``, and then to the ends of long ones."""
    for most_lines in (USUAL_ENTRY_LINES, MAX_ENTRY_LINES):
        for cover_list, index in _order_claims(claimants):
            if index > len(cover_list.lines):
                continue
            before = list(cover_list.lines)
            cover_list.lines[index : index + 1] = [min(_count_lines(cover_list.texts[index]), most_lines)]
            if _count_used_lines(lists, is_crowded=is_crowded) > budget:
                cover_list.lines = before


def _order_claims(lists: Sequence[CoverList]) -> Iterable[tuple[CoverList, int]]:
    """Return the entries in the order in which they get room: alarming ones, then the first of each list, and so on."""
    claims = []
    for cover_list in lists:
        count = min(len(cover_list.texts), cover_list.most_entries)
        claims += [(cover_list, index) for index in range(count)]
    return sorted(claims, key=lambda claim: (not claim[0].is_alarming, claim[1]))


def _count_used_lines(lists: Sequence[CoverList], *, is_crowded: bool) -> float:
    """Return the height of the lists. Each is at least as high as its label, and its margins take half a line."""
    label_lines = 1 if is_crowded else 2
    return sum(max(sum(cover_list.lines), label_lines) + 0.5 for cover_list in lists)
