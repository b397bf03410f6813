"""Checks of the whole stack run in every shard, and checks for the effects of faults in each shard with a fault."""

from __future__ import annotations

import pytest

from tests.plugin.conftest import Session

KILL = """
from pytest_rmqha.faults.fault import Fault

def killed(node) -> Fault: ...

def the_node_is_killed(stage): killed
def another_is_killed(stage): killed
"""
STACK_CHECKS = """
@pytest.mark.rmq_scenario("G10")
def test_start(): holds()

@pytest.mark.rmq_scenario("G11")
def test_end(): holds()
"""
FIRST = """
@pytest.mark.rmq_scenario("N1")
def test_first(): the_node_is_killed; holds()
"""
SECOND = """
@pytest.mark.rmq_scenario("N2")
def test_second(): another_is_killed; holds()
"""
WITHOUT_FAULT = """
@pytest.mark.rmq_scenario("G3")
def test_peace(): holds()
"""
FRESH = """
@pytest.mark.rmq_fresh_cluster
@pytest.mark.rmq_scenario("N2")
def test_fresh(): another_is_killed; holds()
"""


def run_shard(session: Session, body: str, shard: str) -> list[str]:
    result = session(KILL + STACK_CHECKS + body, "-v", f"--rmq-shard={shard}", "--rmq-seed=1")
    result.assert_outcomes(passed=len([line for line in result.outlines if " PASSED" in line]))
    return [line.split("::test_")[1].split()[0] for line in result.outlines if "::test_" in line and " PASSED" in line]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("body", "parts"),
    [
        (FIRST + SECOND, [["start", "first", "end"], ["start", "second", "end"]]),
        (FIRST + WITHOUT_FAULT, [["start", "first", "end"], ["start", "peace"]]),
        (WITHOUT_FAULT + FIRST + FRESH, [["start", "first", "end"], ["start", "fresh"], ["start", "peace"]]),
    ],
    ids=["each-strikes", "one-strikes", "a-fresh-cluster-is-struck-after-it"],
)
def test_each_shard_runs_the_stack_checks_that_apply_to_it(session: Session, body: str, parts: list[list[str]]) -> None:
    tests_by_shard = [run_shard(session, body, f"{n}/{len(parts)}") for n in range(1, len(parts) + 1)]

    assert sorted(tests_by_shard) == sorted(parts)


def test_every_shard_runs_the_final_check_if_none_has_a_fault(session: Session) -> None:
    """If every shard deselected it, a merged run would pass without it."""
    assert run_shard(session, WITHOUT_FAULT, "1/1") == ["start", "peace", "end"]


@pytest.mark.slow
def test_stack_checks_alone_are_distributed_like_other_tests(session: Session) -> None:
    assert sorted(run_shard(session, "", f"{n}/2") for n in (1, 2)) == [["end"], ["start"]]


def test_stack_checks_do_not_fill_an_empty_shard(session: Session) -> None:
    result = session(KILL + STACK_CHECKS + FIRST, "--rmq-shard=1/2")

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["ERROR: --rmq-shard: got 1/2; expected at most 1 shard,*use fewer shards*"])


def test_check_that_runs_in_another_shard_is_listed_as_deselected(session: Session) -> None:
    results = [
        session(KILL + STACK_CHECKS + FIRST + WITHOUT_FAULT, "--rmq-plan", "-v", f"--rmq-shard={n}/2") for n in (1, 2)
    ]
    deselections = [
        line for result in results for line in result.outlines if line.startswith("deselected ") and "G11" in line
    ]

    assert len(deselections) == 1
    assert "belongs to shard" in deselections[0]
