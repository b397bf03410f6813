"""The plan advises ``-n`` only if the engine has room for it and the run would accept it."""

from __future__ import annotations

import pytest

from tests.plugin.conftest import Session

SCENARIOS = """
import time
from pytest_rmqha.backends.containers import backend
from pytest_rmqha.backends.protocol import MachineSize
from pytest_rmqha.scenarios.experiment import experiment

backend.measure_machine = lambda: {engine}

@pytest.mark.rmq_scenario("N1")
@experiment(seconds=240)
def test_long(): holds()

@pytest.mark.rmq_scenario("N2")
@experiment(seconds=120)
def test_short(): holds()

@pytest.mark.rmq_scenario("G4")
@experiment(seconds=60)
def test_shortest(): holds()
"""
LARGE = "MachineSize(16, 32 * 2**30, 'another')"


def test_plan_advises_the_fewest_workers_that_save_the_time(session: Session) -> None:
    result = session(SCENARIOS.format(engine=LARGE), "--rmq-plan")
    result.stdout.fnmatch_lines(["this engine has room for -n 2: about * min, which saves 3.0 min"])


def test_advice_counts_ordinary_tests_for_the_first_worker(session: Session) -> None:
    ordinary_test = "@experiment(seconds=600)\ndef test_orders(rmq_stage): pass"
    result = session(SCENARIOS.format(engine=LARGE) + ordinary_test, "--rmq-plan")
    result.stdout.fnmatch_lines(["this engine has room for -n 2: about 14.? min, which saves 3.0 min"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("engine", "options"),
    [
        ("time.sleep(600)", []),
        ("MachineSize(2, 32 * 2**30, 'another')", ["--rmq-version=4.3"]),
        ("MachineSize(16, 3 * 2**30, 'another')", []),
        (LARGE, ["--rmq-keep=always"]),
    ],
)
def test_plan_gives_no_advice(session: Session, engine: str, options: list[str]) -> None:
    result = session(SCENARIOS.format(engine=engine), "--rmq-plan", *options)
    assert result.ret == pytest.ExitCode.OK
    result.stdout.fnmatch_lines(["estimated total *"])
    result.stdout.no_fnmatch_line("*room for -n*")
