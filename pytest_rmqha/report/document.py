"""The content of the sign-off document: a manifest, its overall result and the state of the evidence."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from pytest_rmqha import catalogue
from pytest_rmqha.checkers.notes import Note, merge_notes
from pytest_rmqha.report.caveats import describe_audit, describe_caveats
from pytest_rmqha.report.locales.translator import LANGUAGES, Words
from pytest_rmqha.results.causes import Change, list_changes
from pytest_rmqha.results.experiments import Impact
from pytest_rmqha.results.former_names import EXPERIMENT, read_table
from pytest_rmqha.results.model import (
    ACCEPTED,
    FAILED,
    PASSED,
    RESULTS,
    UNDECIDED,
    Manifest,
    ScenarioRecord,
    name_outcome,
)
from pytest_rmqha.results.overall import INCOMPLETE, OpenItem, OverallResult, overall_result
from pytest_rmqha.runs.manifest import Evidence, read_evidence

POWER_CUTS = frozenset({"G19", "G20"})
SIGNS = {
    "safe": "✓",
    "conditions": "✓",
    "not_safe": "✕",
    "incomplete": "?",
    PASSED: "✓",
    ACCEPTED: "✓",
    FAILED: "✕",
    UNDECIDED: "?",
    "not_run": "–",
}


@dataclass(frozen=True)
class AcceptedFailure:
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
    deviations: tuple[AcceptedFailure, ...] = ()

    @property
    def promises(self) -> list[ScenarioRecord]:
        return self._records(catalogue.PROMISE)

    @property
    def demonstrations(self) -> list[ScenarioRecord]:
        return self._records(catalogue.DEMONSTRATION)

    @property
    def verdict(self) -> str:
        return self.overall.verdict

    @property
    def impact(self) -> Impact:
        return Impact.of(self.manifest.scenarios)

    @property
    def sign(self) -> str:
        return SIGNS[self.verdict]

    @property
    def has_power_cuts(self) -> bool:
        """Whether a power cut has a result, in this run or in the one that it resumed."""
        started = (one for one in self.promises if not (one.exception and one.exception.stack_not_up))
        decided = [one.ids for one in started if self.result(one) != UNDECIDED]
        settled = [one.ids for one in self.manifest.left_out if one.is_settled]
        return any(POWER_CUTS.intersection(ids) for ids in (*decided, *settled))

    def _records(self, kind: str) -> list[ScenarioRecord]:
        found = [record for record in self.manifest.scenarios if record.kind == kind]
        return sorted(found, key=lambda record: min(map(catalogue.place, record.ids), default=(0, ("", 0))))

    def result(self, record: ScenarioRecord) -> str:
        """Return the outcome that users see, after the deviations of this document."""
        if record.outcome == FAILED and any(one.nodeid == record.nodeid for one in self.deviations):
            return ACCEPTED
        return name_outcome(record.outcome)

    def title(self, name: str) -> str:
        """Return the translated title of a scenario, or the recorded title of a user-defined one."""
        return self.words.title(name) or self.manifest.own_scenarios.get(name, "")

    def sort_ids(self, ids: Iterable[str]) -> list[str]:
        return sorted(dict.fromkeys(ids), key=catalogue.place)

    def find_files(self, experiment: str) -> list[tuple[str, str]]:
        """Return the experiment's chart and logs, by kind. In a stored run, they may have its former name."""
        names = [experiment, *(old for old, new in read_table(EXPERIMENT).items() if new == experiment)]
        files = (one for name in names for one in (("plot", f"scenarios/{name}.svg"), ("logs", f"evidence/{name}")))
        return [(kind, file) for kind, file in files if experiment and self.evidence.has(file)]

    def shares_id(self, record: ScenarioRecord) -> bool:
        return any(other is not record and set(other.ids) & set(record.ids) for other in self.manifest.scenarios)

    def find_first_test(self, name: str) -> ScenarioRecord:
        return next(record for record in self.promises if name in record.ids)

    def list_notes(self, kind: str) -> list[Note]:
        return merge_notes(note for record in self.manifest.scenarios for note in record.notes if note.kind == kind)

    def group_chapters(self) -> dict[int, list[ScenarioRecord]]:
        chapters: dict[int, list[ScenarioRecord]] = {}
        for record in self.promises:
            chapters.setdefault(min(catalogue.place(name)[0] for name in record.ids), []).append(record)
        return chapters

    def group_problems(self, result: str) -> list[list[ScenarioRecord]]:
        """Return the tests of promises that have this result, grouped where experiment and problems are the same."""
        groups: dict[object, list[ScenarioRecord]] = {}
        for record in self.promises:
            if self.result(record) == result:
                key = (record.outcome, record.measured.play, record.problems, record.locations)
                groups.setdefault(key, []).append(record)
        return list(groups.values())

    def list_changes(self) -> list[Change]:
        return list_changes(record for record in self.promises if self.result(record) != ACCEPTED)

    def describe_caveats(self) -> list[str]:
        return describe_caveats(self.words, self.manifest)

    def describe_audit(self) -> str:
        return describe_audit(self.words, self.manifest)

    def describe_counts(self) -> str:
        return describe_counts(self.words, [replace(one, outcome=self.result(one)) for one in self.manifest.scenarios])


def describe_counts(words: Words, records: Sequence[ScenarioRecord]) -> str:
    """Count the tests by kind and by result. As in pytest and Allure, a test with several scenario ids counts once."""
    total, comma = words.count("n_tests", len(records)), words("comma")
    kinds, results = Counter(one.kind for one in records), Counter(name_outcome(one.outcome) for one in records)
    by_kind = (
        words.count(f"n_{key}s", kinds[key]) for key in (catalogue.PROMISE, catalogue.DEMONSTRATION) if kinds[key]
    )
    by_result = (words("n_with_outcome", n=results[key], outcome=words(key)) for key in RESULTS if results[key])
    return words("counts", tests=total, kinds=comma.join(by_kind), results=comma.join(by_result)) if records else total


def applied_deviations(manifest: Manifest) -> tuple[AcceptedFailure, ...]:
    """Return the deviations of the agreement that covered a failed check."""
    return tuple(
        AcceptedFailure(record.nodeid, one.reason, one.owner, one.expires)
        for record in manifest.scenarios
        for one in manifest.agreement.deviations
        if record.outcome == ACCEPTED
        and one.scenario in record.ids
        and any(check.accepted and check.metric == one.measure for check in record.checks)
    )


def build_document(
    manifest: Manifest, folder: Path, lang: str | None, deviations: Sequence[AcceptedFailure] = ()
) -> Document:
    """Return the document of the run in ``folder``, by default in the run's language. Altered evidence is never SAFE."""
    words = LANGUAGES.get(lang or str(manifest.setting("lang")), LANGUAGES["en"])
    evidence = read_evidence(folder)
    unsafe = {record.nodeid for record in manifest.scenarios if record.safety_failures}
    deviations = [one for one in deviations if one.nodeid not in unsafe]
    result = overall_result(manifest, {one.nodeid for one in deviations})
    if evidence.altered:
        altered = OpenItem("altered", detail=", ".join(evidence.altered[:20]))
        result = replace(result, state=FAILED if result.state == FAILED else INCOMPLETE, open=(altered, *result.open))
    return Document(manifest, words, result, evidence, (*deviations, *applied_deviations(manifest)))
