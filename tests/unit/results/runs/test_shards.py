"""Parsing the shard option, assigning experiments by cost, and detecting shards that do not fit together."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.results import model
from pytest_rmqha.results.runs.shards import (
    assign_shards,
    describe_missing,
    digest,
    find_shards_for_check,
    why_elsewhere,
)
from pytest_rmqha.settings.parsers import BadValue, ShardSelection, read_shard

DURATIONS = {f"experiment_{number}": 1.0 + number * 17 % 73 for number in range(50)}


def test_a_shard_is_read_and_printed() -> None:
    assert read_shard("", Path()) is None
    assert read_shard("2/4", Path()) == ShardSelection(2, 4)
    assert str(ShardSelection(2, 4)) == "2/4"


@pytest.mark.parametrize("text", ["0/3", "4/3", "1", "1/0", "a/b", "1/100", "-1/3", "1/3 "])
def test_invalid_shard_is_refused(text: str) -> None:
    with pytest.raises(BadValue, match="I/N with I from 1 to N"):
        read_shard(text, Path())


@pytest.mark.parametrize("count", [1, 2, 3, 4, 7])
def test_each_experiment_is_in_one_shard_and_shards_are_balanced(count: int) -> None:
    parts = assign_shards(DURATIONS, count)
    loads = [sum(DURATIONS[name] for name, part in parts.items() if part == n) for n in range(1, count + 1)]

    assert parts.keys() == DURATIONS.keys()
    assert max(loads) - min(loads) <= max(DURATIONS.values())
    assert max(loads) <= 4 / 3 * max(sum(DURATIONS.values()) / count, *DURATIONS.values())


def test_shards_do_not_depend_on_the_order_of_experiments() -> None:
    reversed_durations = dict(reversed(list(DURATIONS.items())))
    assert assign_shards(reversed_durations, 3) == assign_shards(DURATIONS, 3)


def test_experiments_of_equal_cost_are_assigned_by_name() -> None:
    assert assign_shards({"c": 1, "a": 1, "b": 1, "d": 1}, 2) == {"a": 1, "b": 2, "c": 1, "d": 2}


def test_shard_deselection_reason_is_recognised() -> None:
    assert (why_elsewhere(2, 4).code, why_elsewhere(2, 4).shard) == ("shard", "2/4")


def part(index: int, count: int = 3, of: str = "x") -> model.Shard:
    return model.Shard(index, count, of)


def test_missing_shards_are_reported() -> None:
    assert describe_missing([]) == []
    assert describe_missing([part(1), part(2), part(3), part(2)]) == []
    assert describe_missing([part(1), part(3)]) == ["shard 2/3 is not among the runs"]
    for other in (part(2, of="y"), part(2, count=4)):
        assert "do not belong together" in describe_missing([part(1), other])[0]


def test_digest_ignores_the_order_of_tests() -> None:
    assert digest(["a", "b"]) == digest(["b", "a"]) != digest(["a"])


def test_per_stack_checks_run_on_the_shards_that_can_decide_them() -> None:
    assert find_shards_for_check(3, [2, 2], after_faults=False) == {1, 2, 3}
    assert find_shards_for_check(3, [2, 2], after_faults=True) == {2}
    assert find_shards_for_check(3, [], after_faults=True) == {1, 2, 3}
