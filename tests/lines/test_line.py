"""On every release series, a cluster forms, serves through the VIP and survives the loss of a quorum leader.

``make lines`` runs this once for each series. It is not part of ``make test-all``.
"""

from __future__ import annotations

from typing import Any

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.availability.availability import publishing_stalls_for_at_most
from pytest_rmqha.checkers.messages.delivery import (
    nothing_comes_from_nowhere,
    nothing_confirmed_is_lost,
    redeliveries_are_flagged,
)
from pytest_rmqha.checkers.verdict import verify
from pytest_rmqha.faults.node import killed
from pytest_rmqha.scenarios.stage import Stage


@pytest.mark.rmq_scenario("N1")
@pytest.mark.rmq_requires("quorum", "vip", "three_nodes")
def test_cluster_forms_serves_through_the_vip_and_survives_a_leader_kill(
    rmq_stage: Stage, record_property: Any
) -> None:
    queue = rmq_stage.quorum("quorum.load")
    leader = rmq_stage.cluster.leader_of(queue)
    workload = rmq_stage.workload(queue)

    with workload.running(), rmq_stage.chaos.inject(killed(rmq_stage.cluster, leader)):
        elected = rmq_stage.cluster.await_leader(queue, other_than=leader, within=seconds(15))
        workload.await_progress(within=seconds(15))

    record_property("rmq.elected", str(elected))
    verify(
        workload.history,
        nothing_confirmed_is_lost,
        nothing_comes_from_nowhere,
        redeliveries_are_flagged,
        publishing_stalls_for_at_most(seconds(15)),
    )
