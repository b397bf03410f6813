"""Decides what a draft accepts: the new defects with their values, and the new failures with a ceiling."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha.model.findings.known_failures import (
    Baseline,
    Extent,
    FailureKey,
    KnownFailure,
    compute_message_ceiling,
)
from pytest_rmqha.results.known.entries import ComparedFailure, Standing
from pytest_rmqha.results.known.timers import KnownTimers, compute_ceiling, imply_ceiling


@dataclass
class DraftEntry:
    """What an entry of ``known_failures`` is to accept beneath one cause."""

    subjects: list[tuple[str, Extent]] = field(default_factory=list)
    effects: dict[FailureKey, Extent] = field(default_factory=dict)
    replaces: KnownFailure | None = None
    """An entry that lacks a number of messages. Its owner, reason and date still apply."""


def draft_causes(baseline: Baseline, items: Sequence[ComparedFailure]) -> dict[str, DraftEntry]:
    """Return what the list lacks, by cause. An effect is drafted beneath each cause, so any one can be removed."""
    accepted: list[tuple[str, FailureKey, Extent]] = []
    timers = KnownTimers(baseline, [_accept_defect(item, baseline) for item in items if item.key.rule])
    for item in items:
        if item.standing is Standing.NEW and item.can_be_listed and item.listed_as:
            extent = item.extent if item.key.rule else _add_margin(item, baseline, timers)
            accepted += [(cause, item.listed_as, extent) for cause in item.causes]

    widest: dict[FailureKey, Extent] = {}
    for _, key, extent in accepted:
        widest[key] = _combine(widest.get(key, extent), extent)
    causes: dict[str, DraftEntry] = {}
    for cause, key, extent in dict.fromkeys(accepted):
        drafted = causes.setdefault(cause, DraftEntry())
        if key.rule:
            drafted.subjects.append((key.subject, extent))
        else:
            drafted.effects[key] = widest[key]
    for item in items:
        for cause in item.causes:
            if item.lacks_count and cause in causes:
                causes[cause].replaces = item.entry
    return causes


def _accept_defect(defect: ComparedFailure, baseline: Baseline) -> ComparedFailure:
    """Return the defect as it will compare once the draft has been appended."""
    if defect.standing is not Standing.NEW:
        return defect
    ceiling = imply_ceiling(defect.extent, baseline.longest_timer)
    entry = KnownFailure(key=defect.key, owner="", reason="", expires="", extent=defect.extent, ceiling=ceiling)
    return replace(defect, standing=Standing.KNOWN, entry=entry)


def _add_margin(failure: ComparedFailure, baseline: Baseline, timers: KnownTimers) -> Extent:
    """Return the extent with a ceiling. That replaces those which the timers imply, so it must not be lower."""
    extent = failure.extent
    if extent.messages is not None:
        extent = replace(extent, messages=compute_message_ceiling(extent.messages))
    if extent.at_most is None:
        return extent
    implied = [entry.extent.at_most or 0.0 for entry in timers.find_entries(failure.key)]
    ceiling = compute_ceiling(extent.at_most, baseline.longest_timer)
    return replace(extent, at_most=max([ceiling, *implied]))


def _combine(first: Extent, second: Extent) -> Extent:
    """Return the least extent that covers two results of one check."""
    return Extent(
        at_most=None if first.at_most is None or second.at_most is None else max(first.at_most, second.at_most),
        at_least=None if first.at_least is None or second.at_least is None else min(first.at_least, second.at_least),
        hosts=None if first.hosts is None or second.hosts is None else max(first.hosts, second.hosts),
        messages=None if first.messages is None or second.messages is None else max(first.messages, second.messages),
        cut_short=first.cut_short or second.cut_short,
        until_repaired=first.until_repaired or second.until_repaired,
    )
