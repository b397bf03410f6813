"""The parts of a parallel run that need no session: its size, its status line, remote paths and the merge."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.plugin.output.status import WorkersStatus
from pytest_rmqha.plugin.parallel.remote import translate
from pytest_rmqha.plugin.parallel.sizing import count_stacks
from pytest_rmqha.results.model import Manifest, ScenarioRecord
from pytest_rmqha.results.runs.merge_workers import merge_workers


@pytest.mark.parametrize(
    ("series", "cores", "gibibytes", "stacks"),
    [("4.3", 2, 8, 2), ("3.10", 2, 8, 1), ("3.13", 8, 32, 4), ("4.3", 16, 5, 3), ("3.10", 1, 1, 1)],
)
def test_cores_and_memory_limit_the_stacks(series: str, cores: int, gibibytes: int, stacks: int) -> None:
    assert count_stacks(series, cores, gibibytes * 2**30) == stacks


@pytest.mark.parametrize(
    ("word", "translated"),
    [
        ("/srv/shop/.venv/data/suites", "/opt/data/suites"),
        ("--rmq-deployment=/srv/shop/config", "--rmq-deployment=/opt/ci/config"),
        ("--rmq-deployment=config", "--rmq-deployment=config"),
        ("/srv/shopshop", "/srv/shopshop"),
        ("", ""),
    ],
)
def test_paths_are_translated_for_a_remote_worker(word: str, translated: str) -> None:
    assert translate(word, {Path("/srv/shop"): "/opt/ci", Path("/srv/shop/.venv/data"): "/opt/data"}) == translated


def test_the_status_line_shows_every_worker_and_the_longest_wait() -> None:
    status = WorkersStatus(
        lambda: [("gw0", "[2/9 N1] fault in effect: rmq1 killed", 30.0), ("gw1", "[1/8 G10] bring-up", 240.0)]
    )

    assert status.line() == "gw0 [2/9 N1] fault in effect: rmq1 killed || gw1 [1/8 G10] bring-up || about 4 min left"
    assert len(status.line(70)) <= 70
    assert status.line(70).endswith("gw1 [1/8 G10] bring-up || about 4 min left")


def build_worker(run: str, outcome: str = "", **fields: Any) -> Manifest:
    records = [ScenarioRecord(("G11",), "g11", "promise", outcome, 1.0)] if outcome else []
    return Manifest(
        run=run, settings={}, scenarios=records, left_out=[], not_reached=[] if outcome else ["g11"], **fields
    )


@pytest.mark.parametrize(
    ("first", "second", "merged"),
    [
        ("passed", "", []),
        ("failed", "", ["failed"]),
        ("passed", "undecided", ["undecided"]),
        ("passed", "passed", ["passed"]),
    ],
)
def test_check_of_every_stack_must_pass_on_all_workers(first: str, second: str, merged: list[str]) -> None:
    records, _, _ = merge_workers([build_worker("w1", first), build_worker("w2", second)])

    assert [record.outcome for record in records] == merged


def test_stacks_that_differ_are_reported() -> None:
    workers = [build_worker(f"w{n}", "passed", stack={"rabbitmq": f"4.3.{n}"}) for n in (1, 2)]

    assert merge_workers(workers)[2] == ["rabbitmq is 4.3.1 in w1 and 4.3.2 in w2"]
