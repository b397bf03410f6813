"""Measures the waits of ordinary clients after a move of the VIP, for which the gate gives only bounds."""

from __future__ import annotations

from pytest_rmqha.probes.clients.ordinary_waits import HeartbeatWaits
from pytest_rmqha.probes.vip.takeover import await_takeover, await_vip_to_settle
from pytest_rmqha.testing import (
    NoVerdict,
    Stage,
    experiment,
    keepalived_stopped,
    require_testable,
)


@experiment(seconds=20, variant_seconds={"kept-sessions": 85}, faults=[keepalived_stopped])
def move_vip_and_await_heartbeats(stage: Stage) -> HeartbeatWaits:
    """Stop keepalived on the VIP's holder, until the ordinary clients are served and all their messages have come."""
    if stage.ordinary_clients:
        stage.ordinary_clients.declare()
        stage.ordinary_clients.sits_out_heartbeats = True
    workload = stage.workload(stage.quorum("quorum.load")).shorten_heartbeats()
    old_holder = stage.vip.holder()

    with workload.running():
        with stage.chaos.inject(keepalived_stopped(old_holder, stage.vip)):
            await_takeover(stage, workload, old_holder)
            record = stage.collect_ordinary_clients()
        await_vip_to_settle(stage)

    if record is None or record.obstacle:
        raise NoVerdict("no ordinary clients were served before the VIP moved")
    require_testable(record.heartbeat, "heartbeats are off, so nothing bounds the waits of ordinary clients")
    return HeartbeatWaits(workload.history, record)
