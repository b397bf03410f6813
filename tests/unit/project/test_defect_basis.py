"""Every rule that can say "defect" rests on a recorded run, or on the program's documentation or source."""

import json
from pathlib import Path

import pytest
import yaml

from pytest_rmqha.rules.catalogue import ALL_RULES
from pytest_rmqha.rules.definitions.import_problems import ImportDefect
from pytest_rmqha.rules.engine.rule import Certainty

MUTATION = Path(__file__).parents[2] / "mutation"
BASES = yaml.safe_load((MUTATION / "defect_basis.yaml").read_bytes())
MUTANT_RESULTS = json.loads((MUTATION / "results.json").read_bytes())
STACK_RUNS = json.loads((MUTATION / "gate_results.json").read_bytes())


def test_table_lists_exactly_the_rules_that_can_state_a_defect():
    defect_rules = {rule.id for rule in ALL_RULES if rule.can_claim(Certainty.DEFECT)}
    fatal_rules = {rule.id for rule in ALL_RULES if rule.can_claim(Certainty.FATAL)}
    fatal_rules.remove(ImportDefect.LENIENT_JSON)  # its finder holds every place at a warning

    assert set(BASES) == defect_rules | fatal_rules


@pytest.mark.parametrize("rule_id", BASES)
def test_basis_is_a_failed_run_or_an_explained_source(rule_id):
    basis = BASES[rule_id]

    assert basis.keys() <= {"mutants", "stacks", "source", "note"}
    assert basis.get("mutants") or basis.get("stacks") or (basis["source"] and basis["note"])
    for mutant in basis.get("mutants", []):
        assert MUTANT_RESULTS[mutant]["outcome"] in ("caught", "refused by the preflight")
    for stack, promise in basis.get("stacks", {}).items():
        assert any(run["stack"] == stack and promise in run["failed"] for run in STACK_RUNS)
