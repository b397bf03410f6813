"""A rule and a check state their own severity, so the code that ranks and explains failures names neither."""

import ast
from collections.abc import Collection
from pathlib import Path

import pytest_rmqha
from pytest_rmqha.checkers.audit.logs import KNOWN_BUGS
from pytest_rmqha.results.migrations import missing_fields
from pytest_rmqha.results.model import SAFETY_CHECKS
from pytest_rmqha.rules.catalogue import ALL_RULES

PACKAGE = Path(pytest_rmqha.__file__).parent
RULE_IDS = {rule.id for rule in ALL_RULES}


def find_files_naming(names: Collection[str], *folders: str) -> set[str]:
    """Return the files in these folders of the package that have one of the names as a string literal."""
    files = set()
    for folder in folders:
        for file in (PACKAGE / folder).rglob("*.py"):
            nodes = ast.walk(ast.parse(file.read_text(encoding="utf-8")))
            if any(isinstance(node, ast.Constant) and node.value in names for node in nodes):
                files.add(file.relative_to(PACKAGE).as_posix())
    return files


def test_results_and_execution_name_no_rule() -> None:
    assert find_files_naming(RULE_IDS, "results", "execution") == set()


def test_only_the_reader_of_older_runs_rates_checks_by_name() -> None:
    # The safety checks are the framework's own, and run after every scenario.
    checks_of_scenarios = missing_fields._SEVERITIES.keys() - SAFETY_CHECKS

    files = find_files_naming(checks_of_scenarios, "results")

    assert files == {"results/migrations/legacy.py", "results/migrations/missing_fields.py"}


def test_known_bugs_name_only_rules_that_exist() -> None:
    named = {rule_id for bug in KNOWN_BUGS for rule_id in bug.unrelated_rules}

    assert named
    assert named - RULE_IDS == set()
