"""Runs ``rmqha`` on a suite of one scenario, which needs no engine."""

import os
from functools import partial

import pytest

from tests.plugin.bad_input import machine
from tests.plugin.conftest import HEAD, REQUIRE_NO_PROMISES
from tests.support.upgrades import write_cluster

SUITE = f"""{HEAD}
import os, pathlib, shutil, signal
{REQUIRE_NO_PROMISES}
from pytest_rmqha.features import FEATURES
if "upgrade" in FEATURES:  # lets the test serve as the rehearsal, on a stack that is not upgraded
    from pytest_rmqha.upgrade import plugin as upgrade
    upgrade.deselect = lambda item, reason: None

@pytest.mark.rmq_scenario("R9")
def test_one(request):
    pathlib.Path("called").touch()
    exec(os.environ.get("PLANTED", ""))
    holds()
"""


@pytest.fixture
def rmqha(tmp_path):
    """Return a function that runs the command in a folder with the deployment ``shop``."""
    (tmp_path / "suites").mkdir()
    (tmp_path / "suites/test_one.py").write_text(SUITE)
    (tmp_path / "arguments").write_text("--collect-only\n")
    write_cluster(tmp_path / "shop")

    def run(words, **variables):
        change = partial(machine.use_suite_without_engine, tmp_path / "suites")
        return machine.run("rmqha", words, tmp_path, {**os.environ, **variables}, change)

    return run
