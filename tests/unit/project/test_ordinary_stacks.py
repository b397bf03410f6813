"""The benchmark of ordinary stacks notices each way in which their runs can differ or lack evidence."""

import pytest

from tests.mutation.ordinary import list_shortfalls, summarise


def make_test(promise, outcome, *, check="passed", unverified=0):
    return {"ids": [promise], "outcome": outcome, "checks": [{"outcome": check}], "measured": {"undecided": unverified}}


def make_run(seed, *tests, not_reached=(), **fields):
    manifest = {"scenarios": [make_test("G3", "failed"), *tests], "not_reached": not_reached, **fields}
    return summarise(manifest, stack="legacy-pair", seed=seed, commit="", seconds=0)


@pytest.mark.parametrize(
    ("last_run", "expected"),
    [
        (make_run(3, make_test("V6", "failed")), []),
        (make_run(2, make_test("V6", "failed")), ["seed 3 has not run"]),
        (make_run(3, make_test("V6", "passed")), ["seed 3 did not fail V6"]),
        (make_run(3, make_test("V6", "failed"), make_test("B1", "harness")), ["seed 3 left B1 undecided"]),
        (make_run(3, make_test("V6", "failed", check="undecided")), ["seed 3 left V6 undecided"]),
        (make_run(3, make_test("V6", "failed", unverified=5)), ["seed 3 has unverified messages in V6"]),
        (make_run(3, make_test("V6", "failed"), not_reached=["G11"]), ["seed 3 did not reach every test"]),
        (make_run(3, make_test("V6", "failed"), unfinished=True), ["seed 3 did not reach every test"]),
    ],
)
def test_runs_are_compared(last_run, expected):
    earlier_runs = [make_run(seed, make_test("V6", "failed")) for seed in (1, 2)]

    assert list_shortfalls([*earlier_runs, last_run]) == expected
