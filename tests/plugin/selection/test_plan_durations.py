"""The plan's estimate of the shipped experiments follows the stack's timers and its expected failures."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from pytest_rmqha.plan import durations
from tests.mutation.edits import Replaced
from tests.mutation.mutant import write_reference
from tests.mutation.scenarios import SUITES

SCENARIOS = "V1,V6,V12,G8,G16,N2,P3,P7,B7"


def plan(folder: Path, *options: str) -> str:
    command = [sys.executable, "-m", "pytest_rmqha.cli", "verify", "--plan", *options]
    environment = os.environ | {"PYTHONPATH": str(SUITES.parent)}
    return subprocess.run(command, cwd=folder, env=environment, check=False, capture_output=True, text=True).stdout


def estimate(folder: Path, *edits: Replaced, scenarios: str = SCENARIOS) -> dict[str, float]:
    """Return the seconds of each experiment on an edited reference, by the id of its first scenario."""
    files = write_reference("3.10", folder / "theirs")
    for edit in edits:
        edit.apply(files)
    document = json.loads(plan(folder, "--config=theirs", "--version=3.10", f"--scenario={scenarios}", "--json"))
    return {experiment["scenarios"][0]["id"]: experiment["seconds"] for experiment in document["experiments"]}


@pytest.fixture(scope="module")
def unedited(tmp_path_factory):
    return estimate(tmp_path_factory.mktemp("unedited"))


@pytest.fixture
def added_by(unedited, tmp_path):
    """Provide a function that returns the experiments which an edit lengthens, each with the further seconds."""

    def compare(edit: Replaced) -> dict[str, float]:
        edited = estimate(tmp_path, edit)
        assert list(edited) == list(unedited), "the order has changed"
        return {name: round(seconds - unedited[name]) for name, seconds in edited.items() if seconds != unedited[name]}

    return compare


@pytest.mark.slow
def test_preempt_delay_counts_once_and_each_fail_back_a_little(added_by):
    added = added_by(Replaced("lb1/keepalived.conf", "    nopreempt\n", "    preempt_delay 60\n"))

    assert added.pop("G8") == 60 + 2 * durations.FAIL_BACK + durations.FAILURE
    assert added == {"V1": durations.FAIL_BACK, "V6": durations.FAIL_BACK}


@pytest.mark.slow
def test_tick_time_lengthens_only_the_silent_cut(added_by):
    assert added_by(Replaced("advanced.config", "{net_ticktime, 8}", "{net_ticktime, 48}")) == {"P3": 50}


@pytest.mark.slow
def test_slow_health_checks_lengthen_each_loss_of_a_broker(added_by):
    added = added_by(Replaced("haproxy.cfg", "inter 1s fall 2", "inter 5s fall 2", times=2))

    reaction = durations.HEALTH_CHECK_SHARE * (15 - durations.REFERENCE_TIMERS.health_check)
    assert added["N2"] == round(reaction)
    assert added["G16"] == round(4 * reaction)
    assert added["V1"] == round(reaction)
    assert "B1" not in added


@pytest.mark.slow
def test_long_garp_refresh_lengthens_the_split_brain(added_by):
    added = added_by(Replaced("lb2/keepalived.conf", "garp_master_refresh 5", "garp_master_refresh 30"))

    assert list(added) == ["V6"]
    assert added["V6"] >= 30


@pytest.mark.slow
def test_expected_failure_lengthens_its_experiment(added_by):
    added = added_by(Replaced("haproxy.cfg", " on-marked-down shutdown-sessions", "", times=2))

    assert added == {"V12": durations.FAILURE}


@pytest.mark.slow
def test_experiment_is_shorter_if_it_may_share_a_fault(unedited, tmp_path):
    shared = estimate(tmp_path, scenarios="G20,B7")

    assert shared["B7"] == pytest.approx(durations.COMPANION_SHARE * unedited["B7"], abs=1)


@pytest.mark.slow
@pytest.mark.parametrize("series", ["3.10", "4.3"])
def test_reference_keeps_its_declared_durations(tmp_path, series):
    assert "durations: 5 declared\n" in plan(tmp_path, f"--version={series}", "--scenario=G7,G16,V6,P3,N2", "-v")


@pytest.mark.slow
def test_number_of_scenarios_is_an_upper_bound(tmp_path):
    assert "At most 2 tests, about" in plan(tmp_path, "--scenario=G18,G24")
