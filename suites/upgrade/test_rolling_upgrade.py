"""Planned maintenance: the rehearsal of an upgrade (``rmqha upgrade``, ``--rmq-upgrade-to``).

One experiment takes all steps. One test reports each step, and another the upgrade as a whole.
See https://www.rabbitmq.com/docs/rolling-upgrade and docs/upgrading.md.

Every run collects this module, so a function imports the feature only when it runs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from pytest_rmqha.testing import HarnessError, Stage, changed_for_good, experiment, scenario
from pytest_rmqha.testing.run import Run

if TYPE_CHECKING:
    from pytest_rmqha.upgrade.rehearsal.record import Rehearsal

pytestmark = [
    pytest.mark.rmq_requires("upgrade", "majority", "quorum", "all_disc"),
    pytest.mark.rmq_fresh_cluster,
]

FIRST_STEP = "prepare"


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Make a test of each step. Without any, the first step stands in, so that its test is listed as deselected."""
    if "step_index" not in metafunc.fixturenames:
        return
    names = [FIRST_STEP]
    if Run(metafunc.config).settings.upgrade_to is not None:
        from pytest_rmqha.upgrade.session import list_step_names

        names = list_step_names(metafunc.config) or names
    metafunc.parametrize("step_index", range(len(names)), ids=names)


@experiment(seconds=180, faults=[changed_for_good])
def rehearse_upgrade(stage: Stage) -> Rehearsal:
    """Upgrade the stack step by step, and ask each version what the applications will ask."""
    from pytest_rmqha.upgrade.rehearsal.engine import rehearse

    return rehearse(stage)


@scenario(
    "R9",
    title="a rolling upgrade under load upgrades every broker without message loss",
    situation="brokers upgraded one by one",
    traits=["rehearsal"],
    observes=[rehearse_upgrade],
)
def test_upgrade_step_breaks_nothing(step_index, rmq_observe, rmq_note, request):
    """One step is taken under load: the preparation, a rolling upgrade with a killed leader, or the move to Khepri.
    Clients must be served in time, and the brokers must accept the user's files, declarations and application."""
    from pytest_rmqha.upgrade.rehearsal.checks import check_step, judge_unless_aborted
    from pytest_rmqha.upgrade.session import observe_rehearsal, record_upgrade_step

    rehearsal = observe_rehearsal(request.node, rmq_observe, rehearse_upgrade)
    record = rehearsal.records[step_index]

    record_upgrade_step(request.node, rehearsal, step_index)
    rmq_note(*rehearsal.notes)

    # A failure after the last step belongs to the upgrade as a whole.
    harness_error = rehearsal.error if isinstance(rehearsal.error, HarnessError) else None
    judge_unless_aborted(check_step(rehearsal, record, rmq_observe.budget), harness_error)


@scenario("R9", observes=[rehearse_upgrade])
def test_rolling_upgrade_reaches_the_new_version_without_loss(rmq_observe, rmq_note, request):
    """Every step of the upgrade must pass. One queue of each kind keeps a backlog from the first to the last."""
    from pytest_rmqha.upgrade.rehearsal.checks import check_messages, check_step, judge_unless_aborted, keep_worst
    from pytest_rmqha.upgrade.session import observe_rehearsal

    rehearsal = observe_rehearsal(request.node, rmq_observe, rehearse_upgrade)
    rmq_note(*rehearsal.notes)

    verdicts = []
    for record in rehearsal.records:
        verdicts += check_step(rehearsal, record, rmq_observe.budget)
    judge_unless_aborted([*keep_worst(verdicts), *check_messages(rehearsal)], rehearsal.error)
