"""An inherited result counts in a merge only with its source run, and gaps survive further merges."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.manifests import NOT_CHOSEN, left_out, manifest, merge, scenario

FAILED = "FAILED already in A: a verdict is never retried"
PASSED = "passed already in A"


def shard(run: str, index: int, *scenarios: dict[str, Any], **fields: Any) -> dict[str, Any]:
    return manifest(run, *scenarios, shard={"index": index, "count": 2, "of": "x"}, **fields)


def whole(scenario_outcome: str, ids: tuple[str, ...] = ("G11",)) -> dict[str, Any]:
    """Merge two shards that ran the same test. The second has the given outcome."""
    return merge(
        [shard("s1", 1, scenario("end", ids=ids)), shard("s2", 2, scenario("end", scenario_outcome, ids=ids))], "M"
    )


@pytest.mark.parametrize("order", [1, -1])
def test_failure_inherited_from_a_run_outside_the_merge_is_kept(order: int) -> None:
    failing = manifest("B", scenario("b"), left_out=[left_out("a", FAILED)], exit_status=1)
    merged = merge([failing, manifest("C", scenario("a"))][::order], "x")
    assert merged["exit_status"] == 1
    assert merged["lacking"] == [f"a: {FAILED}, which is not among the runs"]
    assert [(test["nodeid"], test["reason"]) for test in merged["left_out"]] == [("a", FAILED)]


def test_inherited_failure_absent_from_its_source_run_is_missing() -> None:
    failing = manifest("B", scenario("b"), left_out=[left_out("a", FAILED)], exit_status=1)
    assert merge([manifest("A", scenario("a")), failing], "x")["lacking"] == [f"a: {FAILED}, and no run has it"]


@pytest.mark.parametrize("message", [FAILED, PASSED])
def test_another_shard_does_not_confirm_an_inherited_result(message: str) -> None:
    other = shard("one", 1, scenario("end"), scenario("a"))
    resumed = shard("two", 2, scenario("b"), left_out=[left_out("end", message)], exit_status=int(message == FAILED))
    merged = merge([other, resumed], "x")
    assert (merged["exit_status"], merged["lacking"]) == (1, [f"end: {message}, which is not among the runs"])


def test_inherited_pass_is_confirmed_by_its_run_or_the_same_stack() -> None:
    resumed = shard("two", 2, scenario("b"), left_out=[left_out("end", PASSED)])
    for other_run in (shard("A", 2, scenario("end")), shard("again", 2, scenario("end"))):
        merged = merge([shard("one", 1, scenario("end")), other_run, resumed], "x")
        assert (merged["exit_status"], merged["lacking"], merged["left_out"]) == (0, [], [])


def test_run_in_a_nested_merge_counts_as_included() -> None:
    inner = merge([merge([manifest("A", scenario("a"))], "inner"), manifest("other", scenario("c"))], "outer")
    resumed = manifest("B", scenario("b"), left_out=[left_out("a", PASSED), left_out("c", "passed already in inner")])
    assert merge([inner, resumed], "x")["exit_status"] == 0
    assert inner["merged"] == ["inner", "other"]


def test_missing_verdict_stays_missing_until_its_run_is_merged() -> None:
    failing = manifest("B", scenario("b"), left_out=[left_out("a", FAILED)], exit_status=1)
    inner = merge([failing, manifest("C", scenario("a"))], "inner")
    later = manifest("D", scenario("a"), scenario("d"))
    assert merge([inner, later], "x")["lacking"] == [f"a: {FAILED}, which is not among the runs"]
    merged = merge([inner, manifest("A", scenario("a", "failed"))], "x")
    assert (merged["lacking"], [record["outcome"] for record in merged["scenarios"]]) == ([], ["passed", "failed"])


LACKING = {
    "a-shard": ([shard("one", 1, scenario("u", "undecided"))], "shard 2/2 is not among the runs"),
    "an-odd-end": ([manifest("one", scenario("u", "undecided"), exit_status=3)], "one ended with exit status 3"),
    "a-promise": (
        [manifest("one", scenario("u", "undecided"), left_out=[left_out("a", PASSED)])],
        f"a: {PASSED}, which is not among the runs",
    ),
}


@pytest.mark.parametrize(("runs", "message"), LACKING.values(), ids=LACKING)
def test_gaps_of_a_merge_are_carried_into_the_next(runs: list[dict[str, Any]], message: str) -> None:
    """An undecided record explains its exit status, and a later run passes that record."""
    inner = merge(runs, "inner")
    assert message in inner["lacking"]
    merged = merge([inner, manifest("later", scenario("u"), scenario("a"))], "outer")
    assert (merged["exit_status"], merged["lacking"]) == (1, [message])


def test_later_run_closes_a_gap() -> None:
    inner = merge([manifest("one", scenario("a"), not_reached=["b", "c"], exit_status=2)], "inner")
    merged = merge([inner, manifest("two", scenario("b"))], "outer")
    assert (merged["lacking"], merged["not_reached"]) == (["no run reached c"], ["c"])
    assert merge([merged, manifest("three", scenario("c"))], "x")["exit_status"] == 0


def test_test_that_a_shard_missed_is_missing_in_a_nested_merge() -> None:
    stopped = shard("s2", 2, scenario("b", "undecided"), not_reached=["end"], exit_status=2)
    inner = merge([shard("s1", 1, scenario("end")), stopped], "inner")
    assert inner["lacking"] == ["no run of shard 2/2 reached end"]
    assert merge([inner, manifest("two", scenario("b"), scenario("end"))], "x")["lacking"] == inner["lacking"]
    resumed = shard("again", 2, scenario("b"), scenario("end"))
    assert "no run of shard 2/2 reached end" not in merge([inner, resumed], "x")["lacking"]


@pytest.mark.parametrize("ids", [("G10",), ("G10", "G11")])
def test_failed_check_of_one_shard_survives_further_merges(ids: tuple[str, ...]) -> None:
    later = manifest("later", scenario("end", ids=ids))
    assert merge([whole("undecided", ids), later], "x")["exit_status"] == 1
    assert merge([whole("passed", ids), later], "x")["exit_status"] == 0


def test_later_run_may_decide_what_merged_shards_left_undecided() -> None:
    assert merge([whole("undecided", ("N1",)), manifest("later", scenario("end"))], "x")["exit_status"] == 0


def test_deselected_test_is_missing_in_a_nested_merge_too() -> None:
    first = manifest("one", scenario("u", "undecided"), left_out=[left_out("c", NOT_CHOSEN)])
    inner = merge([first, manifest("two", scenario("b"))], "inner")
    message = [f"c: {NOT_CHOSEN}, and no run has it"]
    assert (inner["lacking"], merge([inner], "x")["lacking"]) == (message, message)
    assert merge([inner, manifest("three", scenario("u"), scenario("c"))], "x")["exit_status"] == 0
    profile = manifest("three", scenario("u"), left_out=[left_out("c", "profile gate has it not, nightly has")])
    assert merge([inner, profile], "x")["lacking"] == []
