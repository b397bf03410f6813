"""Decides whether a promise detected the defect that the audit planted, and formats the audit's report."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path

from pytest_rmqha.results.model import FAILED, HARNESS, UNDECIDED, ScenarioRecord

DROP = "drop"
SKIP = "skip"
PASSES = (DROP, SKIP)

PROVEN = "proven"
UNPROVEN = "unproven"
NOT_APPLICABLE = "not applicable"

NOT_SEEN = "to take effect"
"""Part of the message for a probe that never confirmed its fault. A campaign keeps only the message of that error."""

Gap = tuple[str, Sequence[str]]
"""Why the audit did not cover some scenarios, and their ids."""


@dataclass(frozen=True)
class Finding:
    """The audit's conclusion about one test.

    ``faults`` are the titles of the faults that the test's experiment asked for, in order.
    """

    ids: Sequence[str]
    state: str
    detail: str
    faults: Sequence[str] = ()


@dataclass
class PassResult:
    """The result of one pass of one stage, by node id.

    ``deselected`` has the scenario ids and the reason for each promise that does not apply to the stage.
    """

    findings: dict[str, Finding] = field(default_factory=dict)
    deselected: dict[str, tuple[Sequence[str], str]] = field(default_factory=dict)

    @staticmethod
    def read(file: Path) -> PassResult:
        if not file.exists():
            return PassResult()
        stored = json.loads(file.read_text(encoding="utf-8"))
        findings = {nodeid: Finding(**fields) for nodeid, fields in stored["findings"].items()}
        return PassResult(findings, stored["deselected"])

    def write(self, file: Path) -> None:
        file.write_text(json.dumps(asdict(self), indent=1), encoding="utf-8")


def judge_drop(record: ScenarioRecord, has_workload: bool, faults: Sequence[str]) -> Finding:
    """Judge a test of the drop pass: if it has a workload, it must fail with a lost message."""
    losses = [check for check in record.checks if check.outcome == FAILED and check.counts_lost]
    if record.outcome == FAILED and losses:
        return Finding(ids=record.ids, state=PROVEN, detail=losses[0].message, faults=faults)
    return _explain(record, has_workload, "publishes no messages", faults)


def judge_skip(record: ScenarioRecord, faults: Sequence[str]) -> Finding:
    """Judge a test of the skip pass: it must stop at the unconfirmed fault, without blaming the stack."""
    if faults and record.outcome in (HARNESS, UNDECIDED):
        check_messages = [check.message for check in record.checks]
        for message in (record.error, *check_messages):
            if NOT_SEEN in message:
                return Finding(ids=record.ids, state=PROVEN, detail=message, faults=faults)
    return _explain(record, bool(faults), "injects no fault", faults)


def _explain(record: ScenarioRecord, applies: bool, exemption: str, faults: Sequence[str]) -> Finding:
    """Return the finding for a test that did not detect the defect.

    A test that ended with an error may have done so before its load or fault, so it is never exempt.
    """
    has_stopped = record.exception and (record.measured.experiment or not record.checks)
    if not applies and record.outcome not in (FAILED, HARNESS) and not has_stopped:
        return Finding(ids=record.ids, state=NOT_APPLICABLE, detail=exemption, faults=faults)
    reason = record.error or "every check passed"
    return Finding(ids=record.ids, state=UNPROVEN, detail=f"{record.outcome}: {reason}", faults=faults)


def merge(results: Sequence[PassResult]) -> dict[str, Finding]:
    """Return the findings of several stages, by node id."""
    findings: dict[str, Finding] = {}
    for result in results:
        findings.update(result.findings)
    return findings


def is_passed(results: dict[str, list[PassResult]]) -> bool:
    """Return whether every pass proved at least one test, and left none unproven."""
    if not results:
        return False
    for stage_results in results.values():
        states = {finding.state for finding in merge(stage_results).values()}
        if PROVEN not in states or UNPROVEN in states:
            return False
    return True


def has_run(scenario_id: str, results: Sequence[PassResult]) -> bool:
    """Return whether a test of this scenario has run in any stage, without deselecting itself."""
    return any(scenario_id in finding.ids for finding in merge(results).values())


def format_report(results: dict[str, list[PassResult]]) -> Iterator[str]:
    """Yield the counts and failures of each pass, and then everything that the audit did not cover."""
    gaps: list[Gap] = []
    for pass_name, stage_results in results.items():
        yield from _format_pass(pass_name, merge(stage_results))
        gaps += _find_uncovered_tests(pass_name, stage_results)
    if DROP in results and SKIP in results:
        gaps += _find_uncovered_faults(results[DROP], results[SKIP])

    ids_by_reason: dict[str, list[str]] = defaultdict(list)
    for reason, ids in gaps:
        ids_by_reason[reason] += ids

    if gaps:
        yield "Not covered:"
    for reason, ids in sorted(ids_by_reason.items()):
        unique_ids = " ".join(dict.fromkeys(ids))
        yield f"  {unique_ids}: {reason}"


def _format_pass(pass_name: str, findings: dict[str, Finding]) -> Iterator[str]:
    states = [finding.state for finding in findings.values()]
    yield f"{pass_name}: {states.count(PROVEN)} tests proven, {states.count(UNPROVEN)} not proven"
    for nodeid, finding in findings.items():
        if finding.state == UNPROVEN:
            yield f"  {' '.join(finding.ids)} {nodeid}: {finding.detail}"


def _find_uncovered_tests(pass_name: str, stage_results: Sequence[PassResult]) -> Iterator[Gap]:
    """Yield the tests to which the pass does not apply, and those that no stage ran."""
    findings = merge(stage_results)
    for finding in findings.values():
        if finding.state == NOT_APPLICABLE:
            yield f"{pass_name}: {finding.detail}", finding.ids

    deselected: dict[str, tuple[Sequence[str], str]] = {}
    for result in reversed(stage_results):  # the reason of the earliest stage wins
        deselected.update(result.deselected)
    for nodeid, (ids, reason) in deselected.items():
        if nodeid not in findings:
            yield f"not run: {reason}", ids


def _find_uncovered_faults(drop_results: Sequence[PassResult], skip_results: Sequence[PassResult]) -> Iterator[Gap]:
    """Yield the faults that the skip pass never reached, because it stops each test at its first fault."""
    skipped_titles: set[str] = set()
    for finding in merge(skip_results).values():
        skipped_titles.update(finding.faults)

    for finding in merge(drop_results).values():
        for title in finding.faults[1:]:
            if title not in skipped_titles:
                yield f"skip: stopped before the later fault “{title}”", finding.ids
