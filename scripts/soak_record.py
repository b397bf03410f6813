"""The record of one soak run, stored as a line of reports/soak.jsonl, and the summary of several."""

from __future__ import annotations

import json
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.report.locales.translator import LANGUAGES
from pytest_rmqha.results.experiments import list_ids
from pytest_rmqha.results.migrations.chain import parse_manifest
from pytest_rmqha.results.model import SUCCESSFUL, worst
from pytest_rmqha.results.verdict.assessment import RunVerdict, assess

ENGLISH = LANGUAGES["en"]
LONGEST_ERROR = 300
PASSING_VERDICTS = (RunVerdict.SAFE, RunVerdict.CONDITIONS)


@dataclass(frozen=True)
class SoakRun:
    """One run. ``outcomes`` and ``errors`` map scenario ids to the worst outcome and the first line of the error.

    A run that was ``cut_short`` by the time limit or an interrupt has neither passed nor failed. Any other has passed
    only if its ``verdict`` is SAFE, because pytest also exits with 0 after a part of the profile. A run without a
    manifest has no verdict.
    """

    number: int
    began: str
    commit: str
    dirty: bool
    seed: int
    profile: str
    exit_status: int
    seconds: float
    folder: str
    cut_short: bool = False
    outcomes: Mapping[str, str] = field(default_factory=dict)
    errors: Mapping[str, str] = field(default_factory=dict)
    error: str = ""
    verdict: RunVerdict | None = None

    @property
    def has_failed(self) -> bool:
        has_passed = self.exit_status == 0 and self.verdict in PASSING_VERDICTS
        return not has_passed and not self.cut_short

    @property
    def unsuccessful_ids(self) -> list[str]:
        return [scenario_id for scenario_id, outcome in self.outcomes.items() if outcome not in SUCCESSFUL]

    def describe(self) -> str:
        if self.cut_short:
            outcome = "cut short"
        elif self.has_failed:
            outcome = "failed"
        else:
            outcome = "passed"

        summary = f"run {self.number} {outcome} after {self.seconds:.0f} s, seed {self.seed}"
        if self.unsuccessful_ids:
            return f"{summary}: {' '.join(self.unsuccessful_ids)}"
        if self.has_failed:
            return f"{summary}: {self.error}"
        return summary


def read_outcomes(manifest: Mapping[str, Any]) -> tuple[dict[str, str], dict[str, str]]:
    """Return the outcome and the first line of the error of each scenario id in a manifest."""
    tests = parse_manifest(manifest).scenarios
    outcomes = {}
    errors = {}
    for scenario_id in list_ids(tests):
        records = [test for test in tests if scenario_id in test.ids]
        outcomes[scenario_id] = worst(record.outcome for record in records)
        messages = [record.error for record in records if record.error]
        if messages:
            errors[scenario_id] = messages[0][:LONGEST_ERROR]
    return outcomes, errors


def read_verdict(manifest: Mapping[str, Any]) -> RunVerdict:
    return assess(parse_manifest(manifest)).verdict


def describe_verdict(verdict: RunVerdict | None) -> str:
    """Return why a run has not passed, although pytest has exited with 0."""
    if verdict is None:
        return "no manifest was written"
    return f"the verdict is {ENGLISH(f'verdict_{verdict}')}"


def find_last_error(output: str) -> str:
    """Return the last error line of pytest's output, or else its last line."""
    lines = [line.strip() for line in output.splitlines() if line.strip()]
    errors = [line for line in lines if line.startswith(("E ", "ERROR", "INTERNALERROR>"))]
    if not lines:
        return "no output"
    last_line = errors[-1] if errors else lines[-1]
    return last_line[:LONGEST_ERROR]


def next_number(folder: Path) -> int:
    """Return one more than the highest numbered folder, so that no earlier run is overwritten."""
    numbers = [int(path.name) for path in folder.glob("*") if path.name.isdigit()]
    return max(numbers, default=0) + 1


def append(file: Path, run: SoakRun) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("a", encoding="utf-8") as lines:
        lines.write(json.dumps(asdict(run), ensure_ascii=False) + "\n")


def summarise(runs: Sequence[SoakRun]) -> list[str]:
    """Return the totals and, for each scenario that did not always pass, the affected runs and its first error."""
    finished = [run for run in runs if not run.cut_short]
    failed = [run for run in finished if run.has_failed]
    totals = f"soak: {format_count(len(runs), 'run')}, {len(finished) - len(failed)} passed, {len(failed)} failed"
    if len(finished) < len(runs):
        totals += f", {len(runs) - len(finished)} cut short"
    lines = [totals]

    if finished:
        durations = [run.seconds for run in finished]
        median = statistics.median(durations)
        lines.append(f"soak: median {median:.0f} s per run ({min(durations):.0f} to {max(durations):.0f} s)")

    revisions = dict.fromkeys(_format_revision(run) for run in runs)
    if len(revisions) > 1:
        lines.append(f"soak: the runs used different revisions: {', '.join(revisions)}")

    lines += _format_scenario_failures(finished)
    for run in failed:
        if not run.unsuccessful_ids:
            error = run.error or "no error message"
            lines.append(f"run {run.number} failed outside the scenarios: exit status {run.exit_status}, {error}")
    return lines


def _format_revision(run: SoakRun) -> str:
    return f"{run.commit} with uncommitted changes" if run.dirty else run.commit


def _format_scenario_failures(runs: Sequence[SoakRun]) -> list[str]:
    """Return two lines for each scenario that did not always pass, the most frequent first."""
    failures: dict[str, list[SoakRun]] = {}
    for run in runs:
        for scenario_id in run.unsuccessful_ids:
            failures.setdefault(scenario_id, []).append(run)

    lines = []
    for scenario_id, failed_runs in sorted(failures.items(), key=lambda entry: len(entry[1]), reverse=True):
        outcomes = ", ".join(dict.fromkeys(run.outcomes[scenario_id] for run in failed_runs))
        attempts = [run for run in runs if scenario_id in run.outcomes]
        numbers = " ".join(str(run.number) for run in failed_runs)
        lines.append(f"{scenario_id:<4} {outcomes} in {len(failed_runs)} of {len(attempts)} (runs {numbers})")

        errors = [run.errors[scenario_id] for run in failed_runs if scenario_id in run.errors]
        first_error = errors[0] if errors else "no error message"
        lines.append(f"       {first_error}")
    return lines
