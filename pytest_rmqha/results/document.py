"""Everything that the sign-off document says, as data: a manifest with what lies beside it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from pytest_rmqha import catalogue
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.evidence import Evidence, evidence_in
from pytest_rmqha.results.metrics.outages import Stood, outages_of
from pytest_rmqha.results.overall import BROKEN, INCOMPLETE, Open, Standing, standing
from pytest_rmqha.runs.manifest import Manifest, left_out_of, records_of
from pytest_rmqha.runs.records import ACCEPTED, FAILED, PASSED, LeftOut, ScenarioRecord


@dataclass(frozen=True)
class Deviation:
    """The red of one test that somebody has accepted. The document takes them as they are given."""

    nodeid: str
    reason: str
    owner: str = ""
    until: str = ""


@dataclass(frozen=True)
class Document:
    """``outages``: play -> what each of its faults cost."""

    manifest: Manifest
    words: Words
    standing: Standing
    records: tuple[ScenarioRecord, ...]
    left_out: tuple[LeftOut, ...]
    outages: Mapping[str, Sequence[Stood]]
    evidence: Evidence
    deviations: tuple[Deviation, ...] = ()

    @property
    def promises(self) -> list[ScenarioRecord]:
        return self._of(catalogue.PROMISE)

    @property
    def demonstrations(self) -> list[ScenarioRecord]:
        return self._of(catalogue.DEMONSTRATION)

    def _of(self, kind: str) -> list[ScenarioRecord]:
        found = [record for record in self.records if record.kind == kind]
        return sorted(found, key=lambda record: min(map(catalogue.place, record.ids), default=(0, ("", 0))))

    def result(self, record: ScenarioRecord) -> str:
        """The key of its result's word."""
        if record.outcome == PASSED:
            return "kept"
        if record.outcome == ACCEPTED:
            return "accepted"
        if record.outcome != FAILED:
            return "undecided"
        return "accepted" if any(one.nodeid == record.nodeid for one in self.deviations) else "broken"

    def title(self, name: str) -> str:
        """In the language of the document; somebody's own scenarios have the title that the run noted."""
        own = self.manifest.get("own_scenarios")
        return self.words.title(name) or (str(own.get(name, "")) if isinstance(own, Mapping) else "")


def agreed_in(manifest: Manifest) -> tuple[Deviation, ...]:
    """The deviations of the run's agreement that it needed."""
    agreement = manifest.get("agreement")
    terms = agreement.get("deviations", ()) if isinstance(agreement, Mapping) else ()
    return tuple(
        Deviation(record.nodeid, one["reason"], one["owner"], one["expires"])
        for record in records_of(manifest)
        for one in terms
        if record.outcome == ACCEPTED
        and one["scenario"] in record.ids
        and any(f"by {one['owner']}: {one['reason']}" in said for said in record.accepted)
    )


def document_of(manifest: Manifest, folder: Path, words: Words, deviations: Sequence[Deviation] = ()) -> Document:
    """Reads the evidence beside the manifest. Files that are no longer what they were leave the run without a verdict."""
    evidence = evidence_in(folder)
    found = standing(manifest, {one.nodeid for one in deviations})
    if evidence.altered:
        altered = Open("altered", detail=", ".join(evidence.altered[:20]))
        state = BROKEN if found.state == BROKEN else INCOMPLETE
        found = replace(found, state=state, open=(altered, *found.open))
    return Document(
        manifest,
        words,
        found,
        tuple(records_of(manifest)),
        tuple(left_out_of(manifest)),
        outages_of(manifest, folder),
        evidence,
        (*deviations, *agreed_in(manifest)),
    )
