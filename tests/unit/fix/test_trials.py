"""What the run of a user's own files says about a failure of the patched ones."""

from pathlib import Path

import pytest

from pytest_rmqha.fix.command.runs import read_trial
from pytest_rmqha.fix.trials import PatchEffect, compare
from pytest_rmqha.results.model import Check, Error, Manifest, ScenarioRecord

PUBLISHING = "publishing_stalls_for_at_most(25 s)"
DELIVERY = "delivery_stalls_for_at_most(30 s)"
LOSS = "nothing_confirmed_is_lost"


def run_isolation(*, until_repair=(), failed=()):
    checks = [
        Check(name, "failed", "", needed_repair=name in until_repair)
        if name in (*until_repair, *failed)
        else Check(name, "passed", "")
        for name in (PUBLISHING, DELIVERY, LOSS)
    ]
    record = ScenarioRecord(("P16",), "test_isolation", "promise", "failed", 1.0, checks=tuple(checks))
    manifest = Manifest(run="run", exit_status=1, settings={}, promises=["P16"], scenarios=[record], left_out=[])
    return read_trial(manifest, Path("run"))


def test_patch_is_not_blamed_for_a_further_client_in_the_same_outage():
    original = run_isolation(until_repair=[PUBLISHING])
    patched = run_isolation(until_repair=[PUBLISHING, DELIVERY])

    assert compare(patched.failures, patched, [original]) == PatchEffect()


@pytest.mark.parametrize(
    ("original", "patched"),
    [
        pytest.param({"failed": [PUBLISHING]}, {"until_repair": [PUBLISHING, DELIVERY]}, id="no longer recovers"),
        pytest.param({"until_repair": [PUBLISHING]}, {"until_repair": [DELIVERY]}, id="another outage"),
        pytest.param(
            {"until_repair": [PUBLISHING]}, {"until_repair": [PUBLISHING], "failed": [DELIVERY]}, id="slow delivery"
        ),
        pytest.param({"until_repair": [PUBLISHING]}, {"until_repair": [PUBLISHING], "failed": [LOSS]}, id="loss"),
    ],
)
def test_patch_is_blamed_for_a_further_failure_that_chance_does_not_explain(original, patched):
    before = run_isolation(**original)
    after = run_isolation(**patched)

    assert compare(after.failures, after, [before]) == PatchEffect(worse=("P16",))


def test_run_that_ends_with_a_failed_start_is_finished():
    error = Error(type="StackNotUp", message="no disk", stack_not_up=True)
    record = ScenarioRecord(("N1",), "test_1", "promise", "failed", 1.0, exception=error)
    manifest = Manifest(
        run="run",
        exit_status=1,
        settings={},
        promises=["N1", "N2"],
        scenarios=[record],
        left_out=[],
        not_reached=["test_2"],
    )

    assert read_trial(manifest, Path("run")).is_finished
