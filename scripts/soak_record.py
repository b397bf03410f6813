"""The record of one soak run, stored as a line of reports/soak.jsonl, and the summary of several."""

from __future__ import annotations

import json
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.results.experiments import list_ids
from pytest_rmqha.results.model import SUCCESSFUL, worst
from pytest_rmqha.runs import manifest as runs_manifest

LONGEST_ERROR = 300


@dataclass(frozen=True)
class SoakRun:
    """One run. ``outcomes`` and ``errors`` map scenario ids to the worst outcome and the first line of the error.

    A run that was ``cut_short`` by the time limit or an interrupt has neither passed nor failed.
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

    @property
    def has_failed(self) -> bool:
        return self.exit_status != 0 and not self.cut_short

    def describe(self) -> str:
        ended = "cut short" if self.cut_short else "failed" if self.has_failed else "passed"
        failed = [name for name, outcome in self.outcomes.items() if outcome not in SUCCESSFUL]
        shown = f": {' '.join(failed)}" if failed else f": {self.error}" if self.has_failed else ""
        return f"run {self.number} {ended} after {self.seconds:.0f} s, seed {self.seed}{shown}"


def read_outcomes(manifest: Mapping[str, Any]) -> tuple[dict[str, str], dict[str, str]]:
    """Return the outcome and the first line of the error of each scenario id in a manifest."""
    tests = runs_manifest.parse_manifest(manifest).scenarios
    answers = {name: [test for test in tests if name in test.ids] for name in list_ids(tests)}
    outcomes = {name: worst(record.outcome for record in records) for name, records in answers.items()}
    errors = {name: next((r.error for r in records if r.error), "") for name, records in answers.items()}
    return outcomes, {name: error[:LONGEST_ERROR] for name, error in errors.items() if error}


def find_last_error(output: str) -> str:
    """Return the last error line of pytest's output, or else its last line."""
    lines = [line.strip() for line in output.splitlines() if line.strip()]
    errors = [line for line in lines if line.startswith(("E ", "ERROR", "INTERNALERROR>"))]
    return (errors or lines or ["no output"])[-1][:LONGEST_ERROR]


def next_number(folder: Path) -> int:
    """Return one more than the highest numbered folder, so that no earlier run is overwritten."""
    return 1 + max((int(place.name) for place in folder.glob("*") if place.name.isdigit()), default=0)


def append(file: Path, run: SoakRun) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("a", encoding="utf-8") as lines:
        lines.write(json.dumps(asdict(run), ensure_ascii=False) + "\n")


def summarise(found: Sequence[SoakRun]) -> list[str]:
    """Return the totals and, for each scenario that did not always pass, the affected runs and its first error."""
    finished = [run for run in found if not run.cut_short]
    failed = [run for run in finished if run.has_failed]
    cut = f", {len(found) - len(finished)} cut short" if len(finished) < len(found) else ""
    lines = [
        f"soak: {format_count(len(found), 'run')}, {len(finished) - len(failed)} passed, {len(failed)} failed{cut}"
    ]
    if finished:
        took = [run.seconds for run in finished]
        lines.append(f"soak: median {statistics.median(took):.0f} s per run ({min(took):.0f} to {max(took):.0f} s)")
    commits = dict.fromkeys(f"{run.commit}{' with uncommitted changes' if run.dirty else ''}" for run in found)
    if len(commits) > 1:
        lines.append(f"soak: the runs used different revisions: {', '.join(commits)}")
    failures: dict[str, list[SoakRun]] = {}
    for run in finished:
        for name, outcome in run.outcomes.items():
            if outcome not in SUCCESSFUL:
                failures.setdefault(name, []).append(run)
    for name, where in sorted(failures.items(), key=lambda entry: -len(entry[1])):
        outcomes = ", ".join(dict.fromkeys(run.outcomes[name] for run in where))
        answered = sum(name in run.outcomes for run in finished)
        numbers = " ".join(str(run.number) for run in where)
        lines.append(f"{name:<4} {outcomes} in {len(where)} of {answered} (runs {numbers})")
        lines.append(f"       {next((run.errors[name] for run in where if name in run.errors), 'no error message')}")
    lines += [
        f"run {run.number} failed outside the scenarios: exit status {run.exit_status}, {run.error or 'no error message'}"
        for run in failed
        if all(outcome in SUCCESSFUL for outcome in run.outcomes.values())
    ]
    return lines
