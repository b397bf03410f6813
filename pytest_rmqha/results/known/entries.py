"""Looks up a defect or a failure among the entries of a baseline. Only what is listed counts, never a diagnosis."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

from pytest_rmqha.model.findings.known_failures import NO_EXTENT, Baseline, Extent, FailureKey, KnownFailure
from pytest_rmqha.results.known.observations import name_check
from pytest_rmqha.results.known.subjects import normalise_subject
from pytest_rmqha.rules.catalogue import RULES_BY_ID


class Standing(StrEnum):
    """How a failure or an entry compares, the most serious first."""

    NEW = "new"
    EXPIRED = "expired"
    UNDECIDED = "undecided"
    KNOWN = "known"
    UNGUARDED = "guards_nothing"
    INTERMITTENT = "intermittent"
    REPAIRED = "repaired"
    REMOVED = "removed"
    UNCHECKED = "not_checked"


FAILING = (Standing.NEW, Standing.EXPIRED)
NO_START = "no_start"
"""The cause of a stack that does not start, unless a single rule explains that."""


@dataclass(frozen=True, kw_only=True)
class ComparedFailure:
    """A defect, a failure or an entry of ``known_failures``, and how it compares."""

    standing: Standing
    key: FailureKey
    message: str = ""
    entry: KnownFailure | None = None
    """For one that is new, the entry that it exceeds, if any."""
    can_be_listed: bool = True
    file: str = ""
    shown_path: str = ""
    line: int = 0
    causes: tuple[str, ...] = ()
    """The rules or the scenario under which reports and drafts list it."""
    listed_as: FailureKey | None = None
    """Its key beneath a cause, which names no host, section or file."""
    extent: Extent = NO_EXTENT
    fix_variant: str = ""
    """For a defect: the remedy that replaces the rule's usual one, if any."""
    may_be_loss: bool = False
    """Whether it concerns lost or missing messages, which only an entry with a number of messages accepts."""
    lacks_count: bool = False
    """Whether its entry would cover it, if that stated a number of messages."""


def find_cause(rule_id: str) -> str:
    """Return the cause of a rule. A stored run may name a rule that no longer exists."""
    return RULES_BY_ID[rule_id].cause if rule_id in RULES_BY_ID else rule_id


def name_cause(entry: KnownFailure) -> str:
    return entry.cause or find_cause(entry.key.rule) or entry.key.scenario


def normalise_key(entry: KnownFailure) -> FailureKey:
    check = entry.key.check if entry.cause else name_check(entry.key.check)
    return replace(entry.key, check=check, subject=normalise_subject(entry.key.subject))


class Entries:
    """The entries of a baseline. Those beneath a cause and the single ones name their subjects differently."""

    def __init__(self, baseline: Baseline) -> None:
        self._baseline = baseline
        self._used: set[KnownFailure] = set()
        self._single: dict[FailureKey, KnownFailure] = {}
        self._beneath_cause: dict[FailureKey, list[KnownFailure]] = defaultdict(list)
        for entry in baseline.entries:
            if entry.cause:
                self._beneath_cause[normalise_key(entry)].append(entry)
            else:
                self._single[normalise_key(entry)] = entry

    def find_single(self, key: FailureKey) -> list[KnownFailure]:
        entry = self._single.get(key) or self._single.get(replace(key, test=""))
        return [entry] if entry else []

    def find_beneath_cause(self, key: FailureKey) -> list[KnownFailure]:
        return [*self._beneath_cause[key], *self._beneath_cause[replace(key, test="")]]

    def find_deviation(self, scenario: str, metric: str) -> KnownFailure | None:
        key = FailureKey(scenario=scenario, check=metric)
        return next((deviation for deviation in self._baseline.deviations if deviation.key == key), None)

    def judge(
        self, item: ComparedFailure, candidates: Sequence[KnownFailure], if_covered: Standing = Standing.KNOWN
    ) -> ComparedFailure:
        """Return the item with its entry. It keeps its standing unless a candidate covers it, or has expired."""
        self.mark_used(candidates)
        covering = [entry for entry in candidates if entry.covers(item.extent)]
        if item.may_be_loss and covering:
            if all(entry.extent.messages is None for entry in candidates):
                causes = tuple(dict.fromkeys(map(name_cause, covering)))  # the draft continues their entries
                return replace(item, entry=covering[0], causes=causes, lacks_count=True)
            covering = [entry for entry in covering if entry.extent.messages is not None]
        valid = [entry for entry in covering if self._baseline.day <= entry.expires]
        if deciding := valid or covering:
            causes = item.causes if item.key.rule else tuple(dict.fromkeys(map(name_cause, deciding)))
            return replace(item, standing=if_covered if valid else Standing.EXPIRED, entry=deciding[0], causes=causes)
        same_value = [entry for entry in candidates if entry.extent.value == item.extent.value]
        if item.may_be_loss:
            same_value = [entry for entry in same_value if entry.extent.messages is not None]
        exceeded = same_value or candidates
        return replace(item, entry=exceeded[-1]) if exceeded else item

    def mark_used(self, entries: Sequence[KnownFailure]) -> None:
        self._used.update(entries)

    def list_unused(self) -> list[KnownFailure]:
        """Return the entries that concern no defect and no failure."""
        return [entry for entry in self._baseline.entries if entry not in self._used]
