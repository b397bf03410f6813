"""A user can copy the folder of the shipped scenarios under another name, and run it."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from pytest_rmqha.deployment.shipped import suites_folder

# The name of the shipped package is taken, so any import of it fails.
WITHOUT_SHIPPED = "import sys; sys.modules['suites'] = None"


@pytest.mark.slow
def test_copy_needs_nothing_beside_it_and_keeps_the_order_of_subjects(pytester: pytest.Pytester) -> None:
    shutil.copytree(suites_folder(), pytester.path / "my_scenarios")
    pytester.makeconftest(WITHOUT_SHIPPED)

    result = pytester.runpytest_subprocess("--collect-only", "-q", "--rmq-scenario=G5,G7,G23,V1,N2")

    assert result.ret == pytest.ExitCode.OK
    files = [Path(line.partition("::")[0]) for line in result.outlines if line.startswith("my_scenarios/")]
    folders = [file.parent.name for file in files]
    assert folders == ["general", "node_failure", "general", "general", "balancers"]
