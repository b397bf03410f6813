"""Which of the shipped scenarios run on how many brokers: the plan of the example with five, and of two and four of these."""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest
import yaml

from tests.plugin.bad_input import machine

ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples" / "five-brokers"
PLAYED = re.compile(r"^ +\d+ ((?:[A-Z]\d+ )+) *promise;", re.MULTILINE)
WITH_A_MAJORITY = {"P7", "B1", "B3", "B7", "C9", "C14"}


def planned(compose: Path, *options: str) -> tuple[set[str], str]:
    """The ids that run, and all that is said."""
    nobodys = {name: value for name, value in os.environ.items() if not name.startswith(("RMQ_", "PYTEST_"))}
    arguments = ["suites/", "-p", "no:cacheprovider", f"--rmq-topology={compose}", "--rmq-plan", "-v", *options]
    done = machine.run("session", arguments, ROOT, nobodys)
    assert done.code == 0, done.text
    return {name for names in PLAYED.findall(done.out) for name in names.split()}, done.out


@pytest.mark.parametrize(("line", "more"), [("3.10", {"S2", "S10", "P2", "P3"}), ("4.3", {"P3", "P16"})])
def test_five_brokers_are_asked_what_three_are_asked(line: str, more: set[str]) -> None:
    runs, said = planned(EXAMPLE / "compose.yaml", f"--rmq-config={EXAMPLE / 'config'}", f"--rmq-version={line}")

    assert runs >= WITH_A_MAJORITY | more
    assert "requires exactly 3" not in said


@pytest.mark.parametrize("brokers", [2, 4])
def test_two_brokers_have_no_majority_to_ask_for_and_four_have(tmp_path: Path, brokers: int) -> None:
    compose = yaml.safe_load((EXAMPLE / "compose.yaml").read_text(encoding="utf-8"))
    for number in range(brokers + 1, 6):
        del compose["services"][f"mq{number}"]
    (tmp_path / "some.yaml").write_text(yaml.safe_dump(compose), encoding="utf-8")

    runs, said = planned(tmp_path / "some.yaml", "--rmq-profile=nightly")

    asked = WITH_A_MAJORITY | {"S2", "S10", "P2", "P3"}
    assert runs & asked == (asked if brokers == 4 else set())
    assert runs >= {"V1", "V2", "V4", "V6"}, "no broker dies there"
    assert ("so that a majority remains when one fails (some has 2)" in said) == (brokers == 2)
    assert (
        f"requires exactly 3 brokers, each with its own role and a replica of every queue (some has {brokers})" in said
    )
