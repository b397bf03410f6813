"""Checks that the draft of known failures from any run of an ordinary stack passes the stack's other runs.

``python -m tests.mutation.ordinary_drafts DIR`` reads the evidence folder of ``tests.mutation.ordinary``. It needs no
engine, and applies the present rules to the files that each run has kept.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.report.known_draft import draft_run
from pytest_rmqha.report.known_failures import describe_item
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.results.exit_code import SAFE, get_exit_code
from pytest_rmqha.results.known.comparison import compare_run
from pytest_rmqha.results.known.entries import FAILING, Standing
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.runs.manifest import parse_manifest
from tests.mutation import judging
from tests.mutation.ordinary import STACKS
from tests.support.known_failures import append_draft, read_baseline

MOST_ENTRIES = 12
UNEXPECTED = (*FAILING, Standing.UNDECIDED, Standing.REPAIRED, Standing.REMOVED)


def load_runs(evidence: Path, stack: str) -> dict[str, Manifest]:
    """Return the finished runs of a stack, by the name of their folder."""
    runs = {}
    for folder in sorted(evidence.glob(f"{stack}-*")):
        stored = judging.load_manifest(folder / "reports")
        if stored and not stored.get("unfinished"):
            runs[folder.name] = parse_manifest(stored).model_copy(update={"baseline": read_baseline(folder / stack)})
    return runs


def list_shortfalls(draft: str, runs: Mapping[str, Manifest]) -> Iterator[str]:
    """Yield why a draft misses the target on these runs of unchanged files."""
    with tempfile.TemporaryDirectory() as scratch:
        terms = append_draft(Path(scratch) / "agreement.yaml", draft)
    if count_entries(draft) > MOST_ENTRIES:
        yield f"it has more than {MOST_ENTRIES} entries"
    for name, run in runs.items():
        baseline = replace(run.baseline, entries=terms.known_failures, made_for=terms.made_for)
        adopted = run.model_copy(update={"baseline": baseline})
        if (code := get_exit_code(adopted)) != SAFE:
            yield f"{name} exits with {code}"
        for item in compare_run(adopted):
            if item.standing in UNEXPECTED:
                yield f"{name}, {item.standing}: {describe_item(ENGLISH, item)}"


def count_entries(draft: str) -> int:
    return sum(line.startswith("  - ") for line in draft.splitlines())


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("evidence", type=Path, help="the folder with the runs")
    evidence = parser.parse_args().evidence.resolve()

    exit_code = 0
    for stack in STACKS:
        runs = load_runs(evidence, stack)
        if len(runs) < 2:
            sys.stdout.write(f"{stack}: fewer than two runs have finished\n")
            exit_code = 1
        for name, run in runs.items():
            draft = draft_run(run)
            shortfalls = list(list_shortfalls(draft, runs))
            result = "\n  ".join(shortfalls) or f"passes {', '.join(runs)}"
            sys.stdout.write(f"the draft of {name}, with {count_entries(draft)} entries:\n  {result}\n")
            if shortfalls:
                exit_code = 1
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
