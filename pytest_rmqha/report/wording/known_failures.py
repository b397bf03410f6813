"""Words the comparison with the known failures, by cause."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.text.text_layout import wrap
from pytest_rmqha.model.findings.difference import Difference
from pytest_rmqha.model.findings.known_failures import MADE_FOR, NO_EXTENT, Baseline, Extent, KnownFailure
from pytest_rmqha.model.findings.loss import Loss, select_failing, select_unconfirmed
from pytest_rmqha.report.locales.translator import ENGLISH, Words
from pytest_rmqha.results.known.comparison import has_new
from pytest_rmqha.results.known.entries import FAILING, NO_START, ComparedFailure, Standing
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.verdict.assessment import Assessment
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE, UNSAFE
from pytest_rmqha.rules.catalogue import RULES_BY_ID

GROUPS = {
    Standing.NEW: FAILING,
    Standing.KNOWN: (Standing.KNOWN, Standing.INTERMITTENT),
    Standing.REPAIRED: (Standing.REPAIRED,),
    Standing.REMOVED: (Standing.REMOVED,),
    Standing.UNDECIDED: (Standing.UNDECIDED,),
    Standing.UNGUARDED: (Standing.UNGUARDED,),
    Standing.UNCHECKED: (Standing.UNCHECKED,),
}
"""The standings under each heading. The locales word a heading under ``standing_VALUE``."""
ALWAYS_COUNTED = (Standing.NEW, Standing.KNOWN, Standing.REPAIRED)
MOST_SHOWN = 5
"""The details of one cause that a summary lists. The manifest and the sign-off document have all."""


@dataclass(frozen=True)
class StandingText:
    """The words for a cause under one heading, with a text for each thing that puts it there."""

    id: str
    title: str
    details: list[str]
    accepted: list[str]
    """For a known cause, the defects and failures that it has here."""


def find_title(words: Words, cause: str) -> str:
    if cause == MADE_FOR:
        return words("known_smaller")
    if cause == NO_START:
        return words("cause_no_start")
    if cause in RULES_BY_ID:
        title, _ = words.cause(cause)
        return title
    return words("known_promise", promise=words.title(cause) or cause)


def group_items(items: Sequence[ComparedFailure]) -> dict[Standing, dict[str, list[ComparedFailure]]]:
    """Return the items by their heading, and by each of their causes."""
    groups: dict[Standing, dict[str, list[ComparedFailure]]] = {}
    for heading, standings in GROUPS.items():
        for item in items:
            if item.standing in standings:
                for cause in item.causes:
                    groups.setdefault(heading, {}).setdefault(cause, []).append(item)
    return groups


def describe_groups(
    words: Words, baseline: Baseline | None, items: Sequence[ComparedFailure]
) -> dict[Standing, list[StandingText]]:
    """Return the causes under each heading that has any. The ``baseline`` has the terms of the known ones."""
    terms_by_cause = {entry.cause: entry for entry in baseline.entries} if baseline else {}
    groups: dict[Standing, list[StandingText]] = {}
    for heading, items_by_cause in group_items(items).items():
        for cause, own_items in items_by_cause.items():
            accepted = []
            if heading is Standing.KNOWN:
                accepted = list(dict.fromkeys(str(item.key) for item in own_items))
                entries = [terms_by_cause.get(cause, item.entry) for item in own_items]
                details = [_describe_terms(words, entry) for entry in entries if entry]
            else:
                details = [describe_item(words, item) for item in own_items]
            compared = StandingText(
                id=cause, title=find_title(words, cause), details=list(dict.fromkeys(details)), accepted=accepted
            )
            groups.setdefault(heading, []).append(compared)
    return groups


def _describe_terms(words: Words, entry: KnownFailure) -> str:
    return words("known_entry", owner=entry.owner, expires=entry.expires, reason=entry.reason)


def describe_item(words: Words, item: ComparedFailure) -> str:
    """Return what an item concerns, and why it is not simply known."""
    if MADE_FOR in item.causes:
        return item.message
    if item.standing is Standing.EXPIRED or NO_START in item.causes:
        return explain_item(words, item)
    explanation = explain_item(words, item)
    return f"{_name_item(item)}: {explanation}" if explanation else _name_item(item)


def explain_item(words: Words, item: ComparedFailure) -> str:
    """Return why an item is not simply known, or an empty string."""
    entry = item.entry
    if entry and item.standing is Standing.EXPIRED:
        return words("known_expired", entry=_describe_terms(words, entry))

    parts = []
    if entry and item.standing is Standing.NEW and item.can_be_listed:
        parts += _explain_excess(words, item, entry)
    elif item.message:
        parts.append(item.message)
    if item.key.blocked_by:
        parts.append(words("known_blocked", scenario=item.key.blocked_by))
    if item.standing is Standing.NEW and not item.can_be_listed:
        parts.append(words("known_deviation" if entry else "known_no_start"))
    return "; ".join(parts)


def _explain_excess(words: Words, item: ComparedFailure, entry: KnownFailure) -> list[str]:
    if item.lacks_count:
        return [*filter(None, [item.message]), words("known_uncounted")]
    if not item.key.rule and entry.extent == NO_EXTENT:  # it has no figure to compare with
        return [*filter(None, [item.message]), words("known_milder")]
    unit = "" if item.key.rule else " s"
    seen = _describe_extent(words, item.extent, unit)
    accepted = _describe_extent(words, entry.extent, unit)
    comparison = words("known_worse", seen=seen, accepted=accepted)
    return [item.message, comparison] if item.key.rule and item.message else [comparison]


def locate_item(item: ComparedFailure) -> str:
    file = item.shown_path or item.file  # the findings of a saved plan have only one path
    return f"{file}:{item.line}" if item.line else file


def _name_item(item: ComparedFailure) -> str:
    if not item.key.rule:
        return str(item.key)
    subject = (item.listed_as or item.key).subject
    return f"{locate_item(item)} ({subject})" if item.file else subject


def _describe_extent(words: Words, extent: Extent, unit: str) -> str:
    parts = [f"{number:g}{unit}" for number in (extent.at_most, extent.at_least) if number is not None]
    if extent.value:
        parts.append(extent.value)
    if extent.messages is not None:
        parts.append(words.count("known_messages", extent.messages))
    if extent.cut_short:
        parts.append(words("known_cut_short"))
    if extent.until_repaired:
        parts.append(words("known_until_repaired"))
    if extent.hosts:
        parts.append(words.count("known_hosts", extent.hosts))
    return " ".join(parts) or words("known_everywhere")


def state_result(
    words: Words,
    items: Sequence[ComparedFailure],
    exit_code: int | None,
    assumptions: Sequence[Difference] = (),
    losses: Sequence[Loss] = (),
    *,
    listed: Mapping[Standing, int] | None = None,
) -> str:
    """Return the numbers of causes and, given the exit code under ``--fail-on-new``, what it means.

    ``listed`` has the numbers of causes that a run's report shows. It joins failures that share a fault or a remedy.
    """
    numbers = {heading: len(causes) for heading, causes in group_items(items).items()}
    for heading, number in (listed or {}).items():
        if number and heading in numbers:
            numbers[heading] = number
    counts = []
    for heading in GROUPS:
        if heading in numbers or heading in ALWAYS_COUNTED:
            counts.append(words(f"count_standing_{heading}", n=numbers.get(heading, 0)))
    sentence = words("known_counts", counts=", ".join(counts))
    unconfirmed = len(select_unconfirmed(losses))
    confirmed = sum(loss.is_confirmed for loss in losses)
    if unconfirmed or confirmed:
        sentence += " " + words("loss_counts", unconfirmed=unconfirmed, confirmed=confirmed)
    if exit_code is None:
        return sentence
    meaning = {SAFE: "known_passes", UNSAFE: "known_fails"}.get(exit_code, "known_open")
    if is_unconfirmed(exit_code, assumptions, losses):
        meaning = "known_unconfirmed"
    return f"{sentence} {words(meaning)}"


def is_unconfirmed(exit_code: int, assumptions: Sequence[Difference], losses: Sequence[Loss]) -> bool:
    """Return whether ``--fail-on-new`` is undecided, and a missing confirmation is a reason."""
    has_blocking = any(assumption.is_blocking for assumption in assumptions)
    return exit_code == NO_VERDICT and (has_blocking or bool(select_unconfirmed(losses)))


def list_new_assumptions(manifest: Manifest) -> tuple[Difference, ...]:
    return manifest.baseline.new_assumptions if manifest.baseline else ()


def state_answer(words: Words, assessment: Assessment) -> str:
    """Return the answer to a pull request, whether or not the run was asked to exit with it."""
    manifest = assessment.manifest
    if manifest.refused:
        return words("answer_refused")
    exit_code = assessment.exit_code_on_new
    return words(name_answer(exit_code, assessment.known_failures, list_new_assumptions(manifest), manifest.losses))


def name_answer(
    exit_code: int, items: Sequence[ComparedFailure], assumptions: Sequence[Difference], losses: Sequence[Loss]
) -> str:
    """Return the key of the answer's text."""
    if is_unconfirmed(exit_code, assumptions, losses):
        return "answer_unconfirmed"
    if exit_code == UNSAFE and select_failing(losses) and not has_new(items):
        return "answer_loss"
    return {SAFE: "answer_no_worse", UNSAFE: "answer_worse"}.get(exit_code, "answer_open")


def format_items(baseline: Baseline, items: Sequence[ComparedFailure], width: int) -> list[str]:
    """Return the lines for a terminal. Without a list, all is new, and the causes have been printed already."""
    if not baseline.entries and not baseline.made_for:
        return []
    return format_groups(describe_groups(ENGLISH, baseline, items), width)


def format_groups(groups: Mapping[Standing, Sequence[StandingText]], width: int) -> list[str]:
    lines = []
    for heading, causes in groups.items():
        lines.append(ENGLISH(f"standing_{heading}") + ":")
        for cause in causes:
            details = "; ".join(select_details(ENGLISH, heading, cause))
            lines += wrap(escape(f"{cause.title} [{cause.id}]: {details}"), width, first="  ", rest="    ")
    return lines


def select_details(words: Words, heading: Standing, cause: StandingText) -> list[str]:
    """Return the first details. The user has to find each entry that is to be removed, so those are all listed."""
    omitted = len(cause.details) - MOST_SHOWN
    if omitted <= 0 or heading in (Standing.REPAIRED, Standing.REMOVED):
        return cause.details
    return [*cause.details[:MOST_SHOWN], words("known_more", n=omitted)]
