"""The README shows a recipe of the guide. It also has the benchmark's figures."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.mutation import judging
from tests.mutation.counted_gates import Kind, bound_failure_rate, load_gates
from tests.mutation.mutants import MUTANTS
from tests.mutation.provenance import is_measured
from tests.mutation.run_mutants import read_results
from tests.support.doc_blocks import list_python_blocks

ROOT = Path(__file__).resolve().parents[4]
README = " ".join((ROOT / "README.md").read_text(encoding="utf-8").split())


@pytest.mark.parametrize(
    ("kind", "wording"),
    [(Kind.SOUND, "Sound stacks were SAFE in"), (Kind.PULL_REQUEST, "Unchanged pull requests passed in")],
)
def test_false_alarms_and_their_bound(kind: Kind, wording: str) -> None:
    gates = load_gates(kind)
    passed = sum(gate.has_passed for gate in gates)
    [figure] = [item for item in README.split(" - **") if item.startswith(wording)]

    assert f"{wording} {passed} of {len(gates)} gates" in figure
    assert f" {bound_failure_rate(len(gates) - passed, len(gates))} %" in figure
    assert not any(gate.commit_note for gate in gates)


def test_detected_mistakes_are_counted_only_once_each_is_measured() -> None:
    results = read_results()
    if not all(is_measured(mutant, results.get(mutant.id)) for mutant in MUTANTS):
        assert "configuration mistakes" not in README
        return
    detected = [mutant for mutant in MUTANTS if results[mutant.id].outcome in (judging.CAUGHT, judging.REFUSED)]

    assert f"A run detects {len(detected)} of {len(MUTANTS)} configuration mistakes." in README


def test_the_code_is_a_recipe_of_the_guide() -> None:
    [shown] = list_python_blocks(ROOT / "README.md")

    assert shown in list_python_blocks(ROOT / "docs" / "own-client.md")
