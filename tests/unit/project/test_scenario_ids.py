"""The framework asks for the traits of a scenario, and never for its id. Sentences and predictions may name one."""

import ast
import re
from pathlib import Path

import pytest_rmqha
from pytest_rmqha.scenarios.catalogue import CATALOGUE, Trait, find_ids
from tests.support.features import needs_feature

PACKAGE = Path(pytest_rmqha.__file__).parent
MAY_NAME_IDS = {
    "plan/selection/affected.py",  # only what it lists may be left out, so a new scenario is safe without an entry
    "report/locales/texts_zh.py",  # the translated titles
    "results/migrations/missing_fields.py",  # facts about earlier versions, which today's tests must not change
}


def names_an_id(file: Path) -> bool:
    source = file.read_text(encoding="utf-8")
    if not any(word in CATALOGUE for word in set(re.findall(r"\w+", source))):  # parsing every file takes seconds
        return False
    nodes = list(ast.walk(ast.parse(source)))
    calls = [node for node in nodes if isinstance(node, ast.Call) and isinstance(node.func, ast.Name)]
    predicted = [
        call.args[0] for call in calls if call.func.id in ("Prediction", "Race")
    ]  # test_predictions.py checks these
    predicted += [node.value for node in nodes if isinstance(node, ast.keyword) and node.arg == "tested_by"]
    ids = [node for node in nodes if isinstance(node, ast.Constant) and node.value in CATALOGUE]
    return any(node not in predicted for node in ids)


def test_the_framework_names_no_scenario_id() -> None:
    assert {file.relative_to(PACKAGE).as_posix() for file in PACKAGE.rglob("*.py") if names_an_id(file)} == MAY_NAME_IDS


@needs_feature("upgrade")
def test_every_trait_has_its_scenarios() -> None:
    assert [trait for trait in Trait if not find_ids(trait)] == []
    assert len(find_ids(Trait.REHEARSAL)) == len(find_ids(Trait.REDUNDANCY)) == 1
