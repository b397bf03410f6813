"""The headline figures of the README are those of the mutation benchmark's table."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parents[4]
README = " ".join((ROOT / "README.md").read_text(encoding="utf-8").split())
BENCHMARK = (ROOT / "tests" / "mutation" / "README.md").read_text(encoding="utf-8").partition("\n## Results\n")[2]

PREDICTED = re.compile(r"the promise that fails for (\d+) of the mutants")
"""Matches ``the promise that fails for 31 of the mutants``."""
EXPIRED = re.compile(r"Expired results \(†\): (\d+) of (\d+)")
"""Matches ``Expired results (†): 82 of 106``."""


def count_column(column: str, *groups: str) -> Counter[str]:
    """Count the values in one column of the table, for the cases of these groups."""
    cases, _, _shapes = BENCHMARK.partition("\n| shape |")
    lines = [line for line in cases.splitlines() if line.startswith("| ")]
    heading, *rows = [[cell.strip(" *†") for cell in re.split(r"(?<!\\)\|", line)[1:-1]] for line in lines]
    counts: Counter[str] = Counter()
    group = ""
    for row in rows:
        if not any(row[1:]):
            group = row[0]
        elif group in groups:
            counts[row[heading.index(column)]] += 1
    return counts


def test_mistakes_that_are_detected_and_predicted() -> None:
    outcomes = count_column("outcome", "Mutants")
    detected = outcomes["caught"] + outcomes["rejected"]
    [predicted] = PREDICTED.findall(BENCHMARK)

    assert f"Of [{outcomes.total()} configuration mistakes]" in README
    assert f"a run detects {detected}, and the plan alone predicts {predicted}." in README


def test_mistakes_that_are_corrected() -> None:
    fixes = count_column("fix", "Mutants")
    corrected = fixes["passes"] + fixes["restores the reference"]

    assert f"corrects {corrected}, and drafts a correction of {fixes['passes after a decision']} more" in README


def test_sound_configurations_that_pass() -> None:
    outcomes = count_column("outcome", "Harmless changes", "Sound public stacks")

    assert list(outcomes) == ["passed"]
    assert f"All {outcomes.total()} sound configurations pass." in README


def test_the_readme_says_so_if_most_results_have_expired() -> None:
    counts = EXPIRED.search(BENCHMARK)
    most_have_expired = counts is not None and 2 * int(counts[1]) > int(counts[2])

    assert ("The results were measured before the latest change" in README) == most_have_expired
