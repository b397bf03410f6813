"""Compares the files with the known failures: their defects, and the size of the stack."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.formats import yaml_reader
from pytest_rmqha.model.findings.known_failures import MADE_FOR, Baseline, DefectRecord, FailureKey, KnownFailure
from pytest_rmqha.results.known.entries import ComparedFailure, Entries, Standing, find_cause, normalise_key
from pytest_rmqha.results.known.subjects import normalise_subject
from pytest_rmqha.rules.catalogue import RULES_BY_ID

PORT = "port "
"""The start of a part such as "port 5672"."""


def compare_size(baseline: Baseline) -> Iterator[ComparedFailure]:
    """Yield what the stack has less of than the list was made for."""
    item = ComparedFailure(standing=Standing.NEW, key=FailureKey(check=MADE_FOR), causes=(MADE_FOR,))
    if baseline.size and not baseline.made_for and any(entry.cause for entry in baseline.entries):
        yield replace(item, message=f"the list has no entry {MADE_FOR}")
    size = {yaml_reader.normalise_key(name): count for name, count in baseline.size.items()}
    for name, expected in baseline.made_for.items():
        count = size.get(yaml_reader.normalise_key(name), 0)
        if count < expected:
            message = f"{name}: {count} instead of {expected}"
            yield replace(item, key=replace(item.key, subject=name), message=message)


class Defects:
    """Compares what the rules have found."""

    def __init__(self, baseline: Baseline, entries: Entries) -> None:
        self._baseline = baseline
        self._entries = entries
        self._parts = {normalise_subject(part) for part in baseline.parts}
        self._suspect_keys = {*map(_identify, baseline.defects), *map(_identify_beneath_cause, baseline.defects)}
        self._defects_by_line: dict[tuple[object, ...], list[DefectRecord]] = {}
        for defect in baseline.defects:
            if defect.part.startswith(PORT):
                self._defects_by_line.setdefault(_locate(defect), []).append(defect)

    def compare(self) -> Iterator[ComparedFailure]:
        for defect in self._baseline.defects:
            if item := self.compare_defect(defect):
                yield item

    def compare_defect(self, defect: DefectRecord) -> ComparedFailure | None:
        """Return how it compares, or None if it needs no entry."""
        listed_as = _identify_beneath_cause(defect)
        candidates = self._entries.find_beneath_cause(listed_as) or self._find_for_other_ports(defect)
        if not defect.is_proven and not _exceeds_listed_bound(defect, candidates):
            return None
        item = ComparedFailure(
            standing=Standing.NEW,
            key=_identify(defect),
            message=defect.message,
            file=defect.file,
            shown_path=defect.shown_path,
            line=defect.line,
            causes=(listed_as.rule,),
            listed_as=listed_as,
            extent=defect.extent,
            fix_variant=defect.fix_variant,
        )
        candidates += self._entries.find_single(item.key)
        candidates += self._find_deviation(defect)
        judged = self._entries.judge(item, candidates)
        return replace(item, can_be_listed=False) if defect.prevents_start else judged

    def _find_for_other_ports(self, defect: DefectRecord) -> list[KnownFailure]:
        """Return the entries for the other ports behind which the same line has this defect."""
        entries = []
        for other in self._defects_by_line.get(_locate(defect), ()):
            entries += self._entries.find_beneath_cause(_identify_beneath_cause(other))
        return entries

    def _find_deviation(self, defect: DefectRecord) -> list[KnownFailure]:
        """Return the deviation for the only metric that the defect breaks, unless the files show a longer time."""
        prediction = RULES_BY_ID[defect.rule].predicts if defect.rule in RULES_BY_ID else None
        deviation = self._entries.find_deviation(prediction.promise, prediction.metric) if prediction else None
        if deviation is None or (defect.extent.at_most or 0) > (deviation.extent.at_most or 0):
            return []
        return [deviation]

    def judge_unused(self, entry: KnownFailure) -> Standing:
        """Return the standing of an entry whose defect is gone. A repair needs the part, without a suspect line."""
        key = normalise_key(entry)
        if key in self._suspect_keys:
            return Standing.UNCHECKED
        if entry.cause and key.subject not in self._parts:
            return Standing.REMOVED
        return Standing.REPAIRED


def _exceeds_listed_bound(defect: DefectRecord, candidates: list[KnownFailure]) -> bool:
    """Return whether a listed value has become worse. That counts even if the files no longer prove the harm."""
    bounds = [entry.extent for entry in candidates if entry.extent.value == defect.extent.value]
    return bool(bounds) and not any(replace(bound, hosts=None).covers(defect.extent) for bound in bounds)


def _locate(defect: DefectRecord) -> tuple[object, ...]:
    return defect.rule, defect.subject, defect.file, defect.line


def _identify(defect: DefectRecord) -> FailureKey:
    return FailureKey(rule=defect.rule, subject=normalise_subject(defect.subject))


def _identify_beneath_cause(defect: DefectRecord) -> FailureKey:
    return FailureKey(rule=find_cause(defect.rule), subject=normalise_subject(defect.part or defect.subject))
