"""The promises to the clients of the deployed files. They try on the broker what the plan has worked out."""

from __future__ import annotations

import pytest

from pytest_rmqha.probes.deployed.keys import publish_deployed_keys
from pytest_rmqha.probes.deployed.rights import try_deployed_rights
from pytest_rmqha.testing import judge, scenario
from pytest_rmqha.testing.run import Run, add_losses, deselect

pytestmark = pytest.mark.rmq_requires("deployed")


@scenario(
    "G27",
    title="the broker keeps each route of the deployed files, or its loss is reported",
    situation="deployed keys published",
    traits=["no_fault"],
    seconds=1,
    faults=[],
)
def test_deployed_keys_reach_their_queues_or_are_reported(request, rmq_stage, rmq_note):
    """Each key that reached a queue which still exists is published. A loss fails only ``--fail-on-new``."""
    tally = publish_deployed_keys(rmq_stage, *Run(request.config).revisions)

    if not tally.tried and not tally.missing_evidence:
        deselect(request.node, "requires a deployed route that can be tried, to a queue that remains", tally.notes)
    rmq_note(*tally.notes)
    add_losses(request.node, tally.losses)
    judge(tally.summarise("deployed_routes_are_tried", "route"))


@scenario(
    "G28",
    title="the broker keeps each right of the deployed users, or its loss is reported",
    situation="deployed rights tried",
    traits=["no_fault"],
    seconds=1,
    faults=[],
)
def test_deployed_users_keep_their_rights_or_are_reported(request, rmq_stage, rmq_note):
    """A stand-in logs in, configures, writes and reads as each user could. A loss fails only ``--fail-on-new``."""
    tally = try_deployed_rights(rmq_stage, *Run(request.config).revisions)

    if not tally.tried:
        deselect(request.node, "requires a deployed user that can be tried, in a vhost that remains", tally.notes)
    rmq_note(*tally.notes)
    add_losses(request.node, tally.losses)
    judge(tally.summarise("deployed_rights_are_tried", "right"))
