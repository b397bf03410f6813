"""``rmqha verify`` has distinct exit codes for each verdict, an interrupt, a usage error and an empty run."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import INTERRUPTED, NO_VERDICT, NOTHING_RAN, SAFE, UNSAFE, WRONG_USE
from tests.support.manifests import NOT_CHOSEN, left_out, merge, parse
from tests.support.run_folders import measured, old_manifest

FAILED_RECORD = measured(outcome="failed")


@pytest.mark.parametrize(
    ("manifest", "code"),
    [
        (old_manifest(), SAFE),
        (old_manifest("old", measured(outcome="accepted"), exit_status=0), SAFE),
        (old_manifest("old", FAILED_RECORD), UNSAFE),
        (old_manifest("old", FAILED_RECORD, measured(("N2",), outcome="harness")), UNSAFE),
        (old_manifest("old", FAILED_RECORD, not_reached=["n"], exit_status=2), UNSAFE),
        (old_manifest(not_reached=["n"], exit_status=2), INTERRUPTED),
        (old_manifest("old", measured(outcome="harness")), NO_VERDICT),
        (old_manifest("old", measured(outcome="undecided")), NO_VERDICT),
        (old_manifest(not_reached=["n"], exit_status=3), NO_VERDICT),
        (old_manifest(not_reached=["n"], exit_status=2, uncollected=["a.py"]), NO_VERDICT),
        (old_manifest(left_out=[left_out("n", NOT_CHOSEN)]), NO_VERDICT),
        (old_manifest(left_out=[left_out("n", "belongs to shard 2/3")]), SAFE),
        (old_manifest(left_out=[left_out("n", "passed already in run-1")]), SAFE),
        (
            old_manifest(left_out=[left_out("n", "belongs to shard 2/3"), left_out("m", NOT_CHOSEN, ("N3",))]),
            NO_VERDICT,
        ),
        (
            old_manifest("old", measured(outcome="undecided"), left_out=[left_out("n", "belongs to shard 2/3")]),
            NO_VERDICT,
        ),
        (old_manifest(not_reached=["n"], exit_status=4), WRONG_USE),
        ({**old_manifest(), "scenarios": [], "exit_status": 5}, NOTHING_RAN),
    ],
)
def test_exit_code_of_a_run_follows_its_verdict(manifest: dict[str, Any], code: int) -> None:
    assert assess(parse(manifest)).exit_code == code


@pytest.mark.parametrize(("outcome", "code"), [("passed", SAFE), ("failed", UNSAFE), ("harness", NO_VERDICT)])
def test_exit_code_of_a_merge_follows_the_combined_verdict(outcome: str, code: int) -> None:
    assert (
        assess(
            parse(merge([old_manifest("one"), old_manifest("two", measured(("N2",), outcome=outcome))], "whole"))
        ).exit_code
        == code
    )
