"""Measures the waits of ordinary clients after a move of the VIP, for which the gate gives only bounds."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.probes.vip.takeover import await_takeover, await_vip_to_settle
from pytest_rmqha.testing import (
    History,
    NoVerdict,
    Stage,
    Verdict,
    check_time,
    experiment,
    keepalived_stopped,
    require_testable,
)
from pytest_rmqha.testing.checks import OrdinaryRecord, Precision, WaitLength, measure_delay, measure_outage
from pytest_rmqha.testing.stack import PUBLISHER

RECONNECT = 3.0
"""Seconds for a client to connect again and receive a message. The gate's bound includes them as it measured them."""


@dataclass(frozen=True)
class HeartbeatWaits:
    history: History  # of the tuned clients
    record: OrdinaryRecord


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


def check_bounds(record: OrdinaryRecord) -> tuple[Verdict, Verdict]:
    """Check the measured waits against the bounds that follow from the heartbeat."""
    # The gate's bound begins when the publisher is served again, because the consumer has nothing to receive before.
    takeover = measure_outage(record, PUBLISHER).seconds
    outage_bound = round(takeover + record.heartbeat_interval + RECONNECT, 1)
    outage = _read_seconds(measure_outage(record))
    delay = _read_seconds(measure_delay(record))
    return (
        check_time("ordinary_outage_is_bounded", outage, outage_bound, "an ordinary client", "be served again"),
        check_time("message_delay_is_bounded", delay, record.longest_hold, "the oldest message", "arrive"),
    )


def _read_seconds(wait: WaitLength) -> float:
    """Return the seconds of a wait, or infinity if it was not seen to end."""
    return wait.seconds if wait.precision == Precision.MEASURED else float("inf")
