"""What the run of a user's own files says about a failure of the patched ones."""

from pathlib import Path

import pytest

from pytest_rmqha.commands.fix.runs import read_trial
from pytest_rmqha.procedures.fix.trials import PatchEffect, compare
from pytest_rmqha.results.model import Check, Manifest, ScenarioRecord

PUBLISHING = "publishing_stalls_for_at_most(25 s)"
DELIVERY = "delivery_stalls_for_at_most(30 s)"
LOSS = "nothing_confirmed_is_lost"


def run_isolation(*failed, needed_repair):
    checks = [
        Check(name, "failed", "", needed_repair=needed_repair and name != LOSS)
        if name in failed
        else Check(name, "passed", "")
        for name in (PUBLISHING, DELIVERY, LOSS)
    ]
    record = ScenarioRecord(("P16",), "test_isolation", "promise", "failed", 1.0, checks=tuple(checks))
    manifest = Manifest(run="run", exit_status=1, settings={}, promises=["P16"], scenarios=[record], left_out=[])
    return read_trial(manifest, Path("run"))


@pytest.mark.parametrize(
    ("further_failure", "needed_repair", "worse"),
    [
        pytest.param(DELIVERY, True, (), id="the consumer is caught in the same outage"),
        pytest.param(DELIVERY, False, ("P16",), id="the original had recovered by itself"),
        pytest.param(LOSS, True, ("P16",), id="a message is lost"),
    ],
)
def test_patch_is_blamed_for_a_further_failure_unless_chance_explains_it(further_failure, needed_repair, worse):
    original = run_isolation(PUBLISHING, needed_repair=needed_repair)
    patched = run_isolation(PUBLISHING, further_failure, needed_repair=True)

    assert compare(patched.failures, patched, [original]) == PatchEffect(worse=worse)
