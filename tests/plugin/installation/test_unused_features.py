"""A gate that uses no feature collects the scenarios of all of them, and imports none."""

from __future__ import annotations

import pytest

from pytest_rmqha.deployment.shipped import suites_folder
from pytest_rmqha.features import FEATURES

RECORD_MODULES = """
import sys
from pathlib import Path


def pytest_unconfigure():
    Path("modules").write_text(" ".join(sys.modules))
"""


@pytest.mark.slow
def test_collection_of_the_gate_imports_no_feature(pytester: pytest.Pytester) -> None:
    pytester.makeconftest(RECORD_MODULES)

    result = pytester.runpytest_subprocess("--collect-only", "-q", "-p", "conftest", suites_folder())

    assert result.ret == pytest.ExitCode.OK
    modules = set((pytester.path / "modules").read_text().split())
    assert "suites.upgrade.test_rolling_upgrade" in modules
    assert modules & {f"pytest_rmqha.{feature}" for feature in FEATURES} == set()
