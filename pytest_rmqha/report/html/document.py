"""The content of the sign-off document: the assessment of a run, and the state of the evidence."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from pytest_rmqha import features
from pytest_rmqha.model.findings.notes import Note, merge_notes
from pytest_rmqha.report.locales.translator import LANGUAGES, Words
from pytest_rmqha.report.wording.causes import CauseText, describe_cause_briefly
from pytest_rmqha.report.wording.caveats import describe_audit
from pytest_rmqha.results.compare.outcomes import NOT_RUN
from pytest_rmqha.results.experiments import Impact
from pytest_rmqha.results.model import (
    ACCEPTED,
    FAILED,
    PASSED,
    RESULTS,
    UNDECIDED,
    AgreedDeviation,
    Check,
    Error,
    Manifest,
    RunProblem,
    ScenarioRecord,
    Untested,
    name_outcome,
)
from pytest_rmqha.results.runs.manifest import Evidence, read_evidence
from pytest_rmqha.results.verdict.assessment import Assessment, RunVerdict, assess
from pytest_rmqha.results.verdict.open_items import OpenItem, OpenReason
from pytest_rmqha.results.verdict.untested import collect_notes, collect_untested
from pytest_rmqha.results.verdict.upgrade import list_repeating_checks, omit_upgrade_findings
from pytest_rmqha.scenarios import catalogue

SIGNS: dict[str, str] = {
    RunVerdict.SAFE: "✓",
    RunVerdict.CONDITIONS: "✓",
    RunVerdict.NOT_SAFE: "✕",
    RunVerdict.INCOMPLETE: "?",
    PASSED: "✓",
    ACCEPTED: "✓",
    FAILED: "✕",
    UNDECIDED: "?",
    NOT_RUN: "–",
}
"""The sign for each verdict of a run and each result of a test. Both can be undecided."""


@dataclass(frozen=True)
class Document:
    """A run as the HTML and Markdown reports show it, in the language of ``words``."""

    assessment: Assessment
    words: Words
    evidence: Evidence

    @property
    def manifest(self) -> Manifest:
        return self.assessment.manifest

    @property
    def promises(self) -> list[ScenarioRecord]:
        return self._records(catalogue.PROMISE)

    @property
    def demonstrations(self) -> list[ScenarioRecord]:
        return self._records(catalogue.DEMONSTRATION)

    @property
    def verdict(self) -> RunVerdict:
        return self.assessment.verdict

    @property
    def impact(self) -> Impact:
        return Impact.of(self.manifest.scenarios)

    @property
    def upgrade(self) -> Any:
        """The feature's ``UpgradeView``, or None if the run has no upgrade."""
        if not self.manifest.has_upgrade:
            return None
        return features.load("view_upgrade")(self.words, self.manifest, self.verdict)

    @property
    def repeating_checks(self) -> list[Check]:
        return list_repeating_checks(self.manifest.scenarios)

    @property
    def sign(self) -> str:
        return SIGNS[self.signed_as]

    @property
    def signed_as(self) -> RunVerdict:
        """The verdict whose sign and colour are shown. A copy that passes on an unconfirmed assumption gets no tick."""
        has_passed = self.verdict in (RunVerdict.SAFE, RunVerdict.CONDITIONS)
        return RunVerdict.UNDECIDED if has_passed and self.assessment.is_change_unconfirmed else self.verdict

    @cached_property
    def untested(self) -> list[Untested]:
        return collect_untested(self.manifest)

    @property
    def open_items(self) -> list[OpenItem]:
        """What the run leaves open. A refusal explains the exit status, which is then left out."""
        if not self.manifest.refused:
            return list(self.assessment.open)
        return [item for item in self.assessment.open if item.why is not OpenReason.ENDED_ABNORMALLY]

    @property
    def has_power_cuts(self) -> bool:
        return all(item.code != "power_cuts" for item in self.untested)

    def list_problems(self, record: ScenarioRecord) -> Sequence[RunProblem | Check | Error]:
        """Return the problems of a test or, if the agreement accepts it, its failed checks."""
        if record.outcome == ACCEPTED:
            return record.problems
        return [problem for problem in self.assessment.problems_outside_upgrade if problem.nodeid == record.nodeid]

    def list_deviations(self, record: ScenarioRecord) -> list[AgreedDeviation]:
        """Return the deviations of the agreement because of which a test is accepted."""
        if record.outcome != ACCEPTED:
            return []
        metrics = {check.metric for check in record.checks if check.accepted}
        agreed = self.manifest.agreement.deviations
        return [deviation for deviation in agreed if deviation.scenario in record.ids and deviation.measure in metrics]

    def _records(self, kind: str) -> list[ScenarioRecord]:
        records = [record for record in self.manifest.scenarios if record.kind == kind]
        return sorted(records, key=_find_place)

    def result(self, record: ScenarioRecord) -> str:
        return name_outcome(record.outcome)

    def title(self, name: str) -> str:
        """Return the translated title of a scenario, or the recorded title of a user-defined one."""
        return self.words.title(name) or self.manifest.own_scenarios.get(name, "")

    def sort_ids(self, ids: Iterable[str]) -> list[str]:
        return sorted(dict.fromkeys(ids), key=catalogue.place)

    def find_files(self, experiment: str) -> list[tuple[str, str]]:
        """Return the experiment's chart and logs, by kind."""
        if not experiment:
            return []
        name = self.manifest.file_stems.get(experiment, experiment)
        candidates = [("plot", f"scenarios/{name}.svg"), ("logs", f"evidence/{name}")]
        return [(kind, file) for kind, file in candidates if self.evidence.has(file)]

    def find_plot(self, experiment: str) -> str:
        """Return the experiment's chart, or "" if the run's folder has none."""
        return dict(self.find_files(experiment)).get("plot", "")

    def shares_id(self, record: ScenarioRecord) -> bool:
        """Return whether another test has one of this test's scenario ids."""
        return any(other is not record and set(other.ids) & set(record.ids) for other in self.manifest.scenarios)

    def find_first_test(self, name: str) -> ScenarioRecord:
        return next(record for record in self.promises if name in record.ids)

    def list_notes(self, kind: str) -> list[Note]:
        return merge_notes(note for note in collect_notes(self.manifest) if note.kind == kind)

    def group_chapters(self) -> dict[int, list[ScenarioRecord]]:
        chapters: dict[int, list[ScenarioRecord]] = {}
        for record in self.promises:
            chapter, _ = _find_place(record)
            chapters.setdefault(chapter, []).append(record)
        return chapters

    def group_problems(self, result: str) -> list[list[ScenarioRecord]]:
        """Return the tests of promises that have this result, grouped where experiment and problems are the same."""
        groups: dict[object, list[ScenarioRecord]] = {}
        for record in omit_upgrade_findings(self.promises):
            if self.result(record) == result:
                problems = tuple((problem.summary, problem.locations) for problem in self.list_problems(record))
                key = (record.outcome, record.measured.experiment, problems)
                groups.setdefault(key, []).append(record)
        return list(groups.values())

    def describe_causes(self) -> list[CauseText]:
        return [describe_cause_briefly(self.words, self.manifest, cause) for cause in self.assessment.causes]

    def describe_open_item(self, item: OpenItem, most_ids: int | None = None) -> str:
        if item.why is OpenReason.AUDIT:
            return self.describe_audit()
        shown = item.ids[:most_ids]
        ids = " ".join(shown) or self.words("none")
        if omitted := len(item.ids) - len(shown):
            ids = self.words("and_more", shown=ids, n=omitted)
        return self.words(f"open_{item.why}", ids=ids, detail=item.detail)

    def describe_audit(self) -> str:
        return describe_audit(self.words, self.manifest)

    def describe_counts(self) -> str:
        return describe_counts(self.words, self.manifest.scenarios)


def _find_place(record: ScenarioRecord) -> tuple[int, tuple[str, int]]:
    """Return the chapter of a test's first scenario in the catalogue, and its place there."""
    before_all = (0, ("", 0))
    return min((catalogue.place(name) for name in record.ids), default=before_all)


def describe_counts(words: Words, records: Sequence[ScenarioRecord]) -> str:
    """Count the tests by result. As in pytest and Allure, a test with several scenario ids counts once."""
    total = words.count("n_tests", len(records))
    if not records:
        return total

    if demonstrations := [record for record in records if record.kind == catalogue.DEMONSTRATION]:
        total = words(
            "tests_including", tests=total, demonstrations=words.count("n_demonstrations", len(demonstrations))
        )

    results = Counter(name_outcome(record.outcome) for record in records)
    by_result = []
    for result in RESULTS:
        if results[result]:
            by_result.append(words("n_with_outcome", n=results[result], outcome=words(result)))

    return words("counts", tests=total, results=words("comma").join(by_result))


def build_document(manifest: Manifest, folder: Path, lang: str | None) -> Document:
    """Return the document of the run in ``folder``, by default in the run's language."""
    language = lang or str(manifest.setting("lang"))
    evidence = read_evidence(folder)
    return Document(
        assessment=assess(evidence.add_to(manifest)),
        words=LANGUAGES.get(language, LANGUAGES["en"]),
        evidence=evidence,
    )
