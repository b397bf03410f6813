"""What a pass of the audit observed of each promise, and whether that is proof."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path

from pytest_rmqha.results.model import FAILED, HARNESS, UNDECIDED, ScenarioRecord

DROP, SKIP = PASSES = ("drop", "skip")
PROVEN, UNPROVEN, NOT_APPLICABLE = "proven", "unproven", "not applicable"
NOT_SEEN = "to take effect"
"""Part of the message for a probe that never confirmed its fault. A campaign keeps only the message of that error."""


@dataclass(frozen=True)
class Finding:
    """``faults`` are the titles of the faults that the test's experiment asked for, in order."""

    ids: Sequence[str]
    state: str
    detail: str
    faults: Sequence[str] = ()


@dataclass
class PassResult:
    """One pass of one stage. ``deselected`` has the scenario ids and the reason for each promise that does not apply there."""

    findings: dict[str, Finding] = field(default_factory=dict)
    deselected: dict[str, tuple[Sequence[str], str]] = field(default_factory=dict)

    @staticmethod
    def read(file: Path) -> PassResult:
        stored = json.loads(file.read_text(encoding="utf-8")) if file.exists() else asdict(PassResult())
        return PassResult({nodeid: Finding(**one) for nodeid, one in stored["findings"].items()}, stored["deselected"])

    def write(self, file: Path) -> None:
        file.write_text(json.dumps(asdict(self), indent=1), encoding="utf-8")


def judge_drop(record: ScenarioRecord, has_workload: bool, faults: Sequence[str]) -> Finding:
    """A promise with a workload must fail with a lost message."""
    losses = [check for check in record.checks if check.outcome == FAILED and check.counts_lost]
    if record.outcome == FAILED and losses:
        return Finding(record.ids, PROVEN, losses[0].message, faults)
    return _explain(record, has_workload, "publishes no messages", faults)


def judge_skip(record: ScenarioRecord, faults: Sequence[str]) -> Finding:
    """A promise about a fault must stop because the probe did not confirm it, and must not blame the stack."""
    messages = [record.error, *(check.message for check in record.checks)]
    reason = next((message for message in messages if NOT_SEEN in message), "")
    if faults and reason and record.outcome in (HARNESS, UNDECIDED):
        return Finding(record.ids, PROVEN, reason, faults)
    return _explain(record, bool(faults), "injects no fault", faults)


def _explain(record: ScenarioRecord, applies: bool, otherwise: str, faults: Sequence[str]) -> Finding:
    """A test that broke down may have done so before its load or fault, so it is never exempt."""
    has_stopped = record.exception and (record.measured.play or not record.checks)
    if not applies and record.outcome not in (FAILED, HARNESS) and not has_stopped:
        return Finding(record.ids, NOT_APPLICABLE, otherwise, faults)
    return Finding(record.ids, UNPROVEN, f"{record.outcome}: {record.error or 'every check passed'}", faults)


def merge(results: Sequence[PassResult]) -> dict[str, Finding]:
    return {nodeid: finding for result in results for nodeid, finding in result.findings.items()}


def is_passed(results: dict[str, list[PassResult]]) -> bool:
    states = [[finding.state for finding in merge(own).values()] for own in results.values()]
    return bool(states) and all(PROVEN in own and UNPROVEN not in own for own in states)


def format_report(results: dict[str, list[PassResult]]) -> Iterator[str]:
    """Yield the counts and failures of each pass, and then everything that the audit did not cover."""
    gaps: dict[str, list[str]] = defaultdict(list)
    for name, own in results.items():
        findings = merge(own)
        states = [finding.state for finding in findings.values()]
        yield f"{name}: {states.count(PROVEN)} tests proven, {states.count(UNPROVEN)} not proven"
        for nodeid, finding in findings.items():
            if finding.state == UNPROVEN:
                yield f"  {' '.join(finding.ids)} {nodeid}: {finding.detail}"
            elif finding.state == NOT_APPLICABLE:
                gaps[f"{name}: {finding.detail}"] += finding.ids
        for nodeid, (ids, reason) in {k: v for one in reversed(own) for k, v in one.deselected.items()}.items():
            if nodeid not in findings:
                gaps[f"not run: {reason}"] += ids
    skipped = {title for finding in merge(results.get(SKIP, [])).values() for title in finding.faults}
    for finding in merge(results.get(DROP, [])).values() if SKIP in results else ():
        for title in finding.faults[1:]:
            if title not in skipped:
                gaps[f"skip: stopped before the later fault “{title}”"] += finding.ids
    yield "Not covered:" if gaps else "Every promise was covered."
    yield from (f"  {' '.join(dict.fromkeys(ids))}: {reason}" for reason, ids in sorted(gaps.items()))
