"""The VIP's holder loses its way to the brokers, while HAProxy and keepalived stay healthy."""

import pytest

from pytest_rmqha.probes.balancers.reaction import SERVED_WITHIN, await_reaction
from pytest_rmqha.probes.vip.takeover import await_vip_to_settle
from pytest_rmqha.probes.vip.vip_load import build_vip_workload
from pytest_rmqha.probes.waits import note_cut_short
from pytest_rmqha.testing import (
    Stage,
    Symptom,
    Workload,
    brokers_unreachable,
    clock,
    makes_progress,
    scenario,
    seconds,
)

pytestmark = pytest.mark.rmq_requires("quorum")


@scenario(
    "V28",
    title="clients are served when the VIP's holder can reach no broker",
    situation="VIP holder cut off from the brokers",
    requires=["vip_amqp", "two_balancers", "separate_balancers"],
    seconds=36,
    faults=[brokers_unreachable],
    under_load=True,
)
def test_clients_are_served_when_the_holder_reaches_no_broker(rmq_stage):
    """All packets between the VIP's holder and the brokers are dropped. Clients must be served again meanwhile.
    If another balancer keeps the VIP afterwards, it is cut off too, because each has its own check."""
    workload = build_vip_workload(rmq_stage)
    tried = []
    is_served = True

    with workload.running():
        while is_served and (holder := rmq_stage.vip.holder()) not in tried:
            tried.append(holder)
            with rmq_stage.chaos.inject(brokers_unreachable(holder, rmq_stage.vip, rmq_stage.cluster)):
                is_served = await_service(rmq_stage, workload)
            await_vip_to_settle(rmq_stage)
            workload.await_progress(within=seconds(30))

    symptoms = [Symptom.DEAD_BROKER if is_served else Symptom.CUT_OFF_PROXY, Symptom.DEAD_PROXY]
    rmq_stage.verify_service(workload.history, symptoms=symptoms)


def await_service(stage: Stage, workload: Workload) -> bool:
    """Return whether clients are served once the checks have reacted. Otherwise the wait outlasts their limits."""
    began = clock.now()
    if not await_reaction(stage, began):
        note_cut_short(stage)
    limit = max(stage.limit(metric) for metric in ("publishing", "delivery"))
    return makes_progress(workload, max(limit.minus(clock.now() - began), SERVED_WITHIN))
