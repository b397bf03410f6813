"""The README shows a recipe of the guide. It also has the benchmark's figures."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

from tests.mutation import ordinary
from tests.support.doc_blocks import list_python_blocks

ROOT = Path(__file__).resolve().parents[4]
README = " ".join((ROOT / "README.md").read_text(encoding="utf-8").split())
METHOD, BENCHMARK = (ROOT / "tests" / "mutation" / "README.md").read_text(encoding="utf-8").split("\n## Results\n")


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


def list_rows(heading: str) -> list[str]:
    """Return the rows of the table in the benchmark's method whose heading begins with this text."""
    table = METHOD[METHOD.index(heading) :].partition("\n\n")[0]
    return table.splitlines()[2:]


def test_gates_that_got_the_same_result() -> None:
    sound = list_rows("| RabbitMQ | seed |")
    safe = [row for row in sound if row.endswith("| SAFE |")]
    agreeing = ordinary.load_results()
    differing = list_rows("| differing gate |")

    for stack in ordinary.STACKS:
        assert not ordinary.list_shortfalls([result for result in agreeing if result.stack == stack])
    assert f"was SAFE in {len(safe)} of {len(sound)} gates" in README
    assert f"failed the same promises in {len(agreeing)} of {len(agreeing) + len(differing)}" in README


def test_mistakes_that_are_detected() -> None:
    outcomes = count_column("outcome", "Mutants")
    detected = outcomes["caught"] + outcomes["rejected"]

    assert f"A run detects {detected} of {outcomes.total()} configuration mistakes." in README


def test_the_code_is_a_recipe_of_the_guide() -> None:
    [shown] = list_python_blocks(ROOT / "README.md")

    assert shown in list_python_blocks(ROOT / "docs" / "own-client.md")
