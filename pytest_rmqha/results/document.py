"""The content of the sign-off document: a manifest, its overall result and the state of the evidence."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from pytest_rmqha import catalogue
from pytest_rmqha.checkers.notes import Note, merge_notes
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.evidence import Evidence, read_evidence
from pytest_rmqha.results.model import ACCEPTED, FAILED, PASSED, STALL_CHECKS, UNDECIDED, Manifest, ScenarioRecord
from pytest_rmqha.results.overall import (
    BROKEN,
    CONDITIONS,
    INCOMPLETE,
    OpenItem,
    OverallResult,
    count_results,
    overall_result,
)

RESULTS = (FAILED, UNDECIDED, ACCEPTED, PASSED)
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

    @property
    def verdict(self) -> str:
        return name_verdict(self.overall)

    @property
    def sign(self) -> str:
        return SIGNS[self.verdict]

    def _records(self, kind: str) -> list[ScenarioRecord]:
        found = [record for record in self.manifest.scenarios if record.kind == kind]
        return sorted(found, key=lambda record: min(map(catalogue.place, record.ids), default=(0, ("", 0))))

    def result(self, record: ScenarioRecord) -> str:
        """Return the outcome that users see, one of ``RESULTS``. A skip or an error of the harness is undecided."""
        if record.outcome == FAILED and any(one.nodeid == record.nodeid for one in self.deviations):
            return ACCEPTED
        return record.outcome if record.outcome in RESULTS else UNDECIDED

    def title(self, name: str) -> str:
        """Return the translated title of a scenario, or the recorded title of a user-defined one."""
        return self.words.title(name) or self.manifest.own_scenarios.get(name, "")

    def sort_ids(self, ids: Iterable[str]) -> list[str]:
        return sorted(dict.fromkeys(ids), key=catalogue.place)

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

    def count_tests(self, *, kind: str | None = None, outcome: str | None = None) -> int:
        """Count tests as pytest does, not scenario ids."""
        tests = count_results([replace(one, outcome=self.result(one)) for one in self.manifest.scenarios]).tests
        return sum(number for key, number in tests.items() if kind in (None, key[0]) and outcome in (None, key[1]))

    def describe_counts(self) -> str:
        words = self.words
        kinds = words(
            "counts",
            tests=words.count("n_tests", self.count_tests()),
            promises=self.count_tests(kind=catalogue.PROMISE),
            demonstrations=words.count("n_demonstrations", self.count_tests(kind=catalogue.DEMONSTRATION)),
        )
        counts = {result: self.count_tests(outcome=result) for result in RESULTS}
        outcomes = [words("n_with_outcome", n=number, outcome=words(key)) for key, number in counts.items() if number]
        return f"{kinds} {' · '.join(outcomes)}".strip()

    def count_lost(self) -> int | None:
        """Return the confirmed messages that the checks of promises found lost, or None if none were checked.

        ``Measured.lost`` would include the workloads that lose messages on purpose, for a demonstration.
        """
        lost: dict[tuple[str, str], int] = {}
        for record in self.promises:
            # Tests of one experiment repeat a count. Different checks of one test count different messages.
            own: Counter[str] = Counter()
            for check in set(record.checks):
                if check.counts_lost and check.total and check.value is not None:
                    own[check.name] += int(check.value)
            for name, number in own.items():
                key = (record.measured.play or record.nodeid, name)
                lost[key] = max(lost.get(key, 0), number)
        return sum(lost.values()) if lost else None

    def count_unverified(self) -> tuple[int, str]:
        """Return the number of confirmed messages that were neither delivered nor proved lost, and the reason."""
        found = {
            one.measured.play or one.nodeid: one.measured for one in self._select_regular() if one.measured.undecided
        }
        return sum(one.undecided for one in found.values()), next((one.why_undecided for one in found.values()), "")

    def find_longest_outage(self) -> tuple[float | None, str]:
        """Return the longest outage in a test of a promise, or None if none was measured, and the id of that test."""
        outages = [(c.value, one) for one in self.promises for c in one.checks if c.name in STALL_CHECKS]
        outages += [(one.measured.outage, one) for one in self._select_regular()]
        measured = [(seconds, record.ids[0]) for seconds, record in outages if seconds is not None]
        return max(measured, key=lambda outage: outage[0]) if measured else (None, "")

    def _select_regular(self) -> list[ScenarioRecord]:
        """Return the tests of promises whose measurements include no demonstration's workload."""
        intended = {record.measured.play for record in self.demonstrations if record.measured.play}
        return [record for record in self.promises if record.measured.play not in intended]


def name_verdict(result: OverallResult) -> str:
    """Return the key of the word with which the final line of the terminal summary also starts."""
    if result.state != INCOMPLETE:
        return {BROKEN: "not_safe", CONDITIONS: "conditions"}.get(result.state, "safe")
    return "undecided" if any(item.why in ("undecided", "blind") for item in result.open) else "incomplete"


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
