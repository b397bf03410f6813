"""Which shipped scenarios are planned for two, four and five brokers."""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest
import yaml

from tests.plugin.bad_input import machine

ROOT = Path(__file__).parents[3]
EXAMPLE = ROOT / "examples" / "five-brokers"
PLANNED_PROMISE = re.compile(r"^ +\d+ ((?:[A-Z]\d+ )+) *scenario;", re.MULTILINE)
WITH_A_MAJORITY = {"P7", "B1", "B3", "B7", "C9", "C14"}


def plan(compose: Path, *options: str) -> tuple[set[str], str]:
    """Return the ids of the planned scenarios, and the output."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("RMQ_", "PYTEST_"))}
    arguments = ["suites/", "-p", "no:cacheprovider", f"--rmq-topology={compose}", "--rmq-plan", "-v", *options]
    result = machine.run("session", arguments, ROOT, environment)
    assert result.code == 0, result.text
    return {name for names in PLANNED_PROMISE.findall(result.out) for name in names.split()}, result.out


@pytest.mark.slow
@pytest.mark.parametrize(("line", "extra_ids"), [("3.10", {"S10", "P2", "P3"}), ("4.3", {"P3", "P16"})])
def test_five_brokers_run_the_same_promises_as_three(line: str, extra_ids: set[str]) -> None:
    runs, output = plan(EXAMPLE / "compose.yaml", f"--rmq-config={EXAMPLE / 'config'}", f"--rmq-version={line}")

    assert runs >= WITH_A_MAJORITY | extra_ids
    assert "requires exactly 3" not in output


@pytest.mark.slow
@pytest.mark.parametrize("brokers", [2, 4])
def test_majority_scenarios_run_on_four_brokers_but_not_on_two(tmp_path: Path, brokers: int) -> None:
    compose = yaml.safe_load((EXAMPLE / "compose.yaml").read_text(encoding="utf-8"))
    for number in range(brokers + 1, 6):
        del compose["services"][f"mq{number}"]
    (tmp_path / "some.yaml").write_text(yaml.safe_dump(compose), encoding="utf-8")

    runs, output = plan(tmp_path / "some.yaml", "--rmq-profile=nightly")

    scenario_ids = WITH_A_MAJORITY | {"S10", "P2", "P3"}
    assert runs & scenario_ids == (scenario_ids if brokers == 4 else set())
    assert runs >= {"V1", "V2", "V4", "V6"}, "no broker dies there"
    assert ("so that a majority remains when one fails (some has 2)" in output) == (brokers == 2)
    assert (
        f"requires exactly 3 brokers, each with its own role and a replica of every queue (some has {brokers})"
        in output
    )
