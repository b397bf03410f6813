"""The public names of a scenario's result, as the hook ``pytest_rmqha_scenario_ended`` receives it."""

from pytest_rmqha.results.model import ACCEPTED, FAILED, HARNESS, PASSED, SKIPPED, UNDECIDED, Measured, ScenarioRecord

__all__ = ["ACCEPTED", "FAILED", "HARNESS", "PASSED", "SKIPPED", "UNDECIDED", "Measured", "ScenarioRecord"]
