"""The README shows a recipe of the guide. It also has the benchmark's figures."""

from __future__ import annotations

from pathlib import Path

from tests.mutation import judging, ordinary
from tests.mutation.mutants import MUTANTS
from tests.mutation.provenance import is_measured
from tests.mutation.run_mutants import read_results
from tests.support.doc_blocks import list_python_blocks

ROOT = Path(__file__).resolve().parents[4]
README = " ".join((ROOT / "README.md").read_text(encoding="utf-8").split())
METHOD = (ROOT / "tests" / "mutation" / "README.md").read_text(encoding="utf-8")


def list_rows(heading: str) -> list[str]:
    """Return the rows of the table in the benchmark's method whose heading begins with this text."""
    table = METHOD[METHOD.index(heading) :].partition("\n\n")[0]
    return table.splitlines()[2:]


def test_sound_gates_that_were_safe() -> None:
    sound = list_rows("| RabbitMQ | seed |")
    safe = [row for row in sound if row.endswith("| SAFE |")]

    assert f"was SAFE in {len(safe)} of {len(sound)} gates" in README


def test_stacks_with_defects_that_got_the_same_result() -> None:
    gates = ordinary.load_results()
    not_safe = [gate for gate in gates if gate.failed]
    stacks = {gate.stack for gate in gates}

    agreeing = []
    for stack in stacks:
        its_gates = [gate for gate in gates if gate.stack == stack]
        assert len({gate.seed for gate in its_gates}) == len(its_gates) > 1
        if not ordinary.list_disagreements(its_gates):
            agreeing.append(stack)

    assert f"{len(stacks)} stacks with defects were NOT SAFE in {len(not_safe)} of {len(gates)}." in README
    assert f"Of those {len(stacks)} stacks, {len(agreeing)} failed the same promises in each gate" in README


def test_mistakes_that_are_detected() -> None:
    results = read_results()
    detected = [mutant for mutant in MUTANTS if results[mutant.id].outcome in (judging.CAUGHT, judging.REFUSED)]

    assert all(is_measured(mutant, results[mutant.id]) for mutant in MUTANTS)
    assert f"A run detects {len(detected)} of {len(MUTANTS)} configuration mistakes." in README


def test_the_code_is_a_recipe_of_the_guide() -> None:
    [shown] = list_python_blocks(ROOT / "README.md")

    assert shown in list_python_blocks(ROOT / "docs" / "own-client.md")
