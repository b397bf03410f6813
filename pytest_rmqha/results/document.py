"""The content of the sign-off document: a manifest, its overall result and the state of the evidence."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from pytest_rmqha import catalogue
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.evidence import Evidence, read_evidence
from pytest_rmqha.results.model import ACCEPTED, FAILED, PASSED, Manifest, ScenarioRecord
from pytest_rmqha.results.overall import BROKEN, INCOMPLETE, OpenItem, OverallResult, overall_result


@dataclass(frozen=True)
class Deviation:
    """An accepted failure of one test."""

    nodeid: str
    reason: str
    owner: str = ""
    until: str = ""


@dataclass(frozen=True)
class Document:
    manifest: Manifest
    words: Words
    overall: OverallResult
    evidence: Evidence
    deviations: tuple[Deviation, ...] = ()

    @property
    def promises(self) -> list[ScenarioRecord]:
        return self._records(catalogue.PROMISE)

    @property
    def demonstrations(self) -> list[ScenarioRecord]:
        return self._records(catalogue.DEMONSTRATION)

    def _records(self, kind: str) -> list[ScenarioRecord]:
        found = [record for record in self.manifest.scenarios if record.kind == kind]
        return sorted(found, key=lambda record: min(map(catalogue.place, record.ids), default=(0, ("", 0))))

    def result(self, record: ScenarioRecord) -> str:
        """Return the locale key of a test's result."""
        if record.outcome == FAILED:
            return "accepted" if any(one.nodeid == record.nodeid for one in self.deviations) else "broken"
        return {PASSED: "kept", ACCEPTED: "accepted"}.get(record.outcome, "undecided")

    def title(self, name: str) -> str:
        """Return the translated title of a scenario, or the recorded title of a user-defined one."""
        return self.words.title(name) or self.manifest.own_scenarios.get(name, "")


def applied_deviations(manifest: Manifest) -> tuple[Deviation, ...]:
    """Return the deviations of the agreement that covered a failed check."""
    return tuple(
        Deviation(record.nodeid, one.reason, one.owner, one.expires)
        for record in manifest.scenarios
        for one in manifest.agreement.deviations
        if record.outcome == ACCEPTED
        and one.scenario in record.ids
        and any(check.accepted and check.metric == one.measure for check in record.checks)
    )


def build_document(manifest: Manifest, folder: Path, words: Words, deviations: Sequence[Deviation] = ()) -> Document:
    """Return the document of the run in ``folder``. If its evidence was altered, the run cannot count as passed."""
    evidence = read_evidence(folder)
    result = overall_result(manifest, {one.nodeid for one in deviations})
    if evidence.altered:
        altered = OpenItem("altered", detail=", ".join(evidence.altered[:20]))
        result = replace(result, state=BROKEN if result.state == BROKEN else INCOMPLETE, open=(altered, *result.open))
    return Document(manifest, words, result, evidence, (*deviations, *applied_deviations(manifest)))
