"""A publisher that keeps its window of unconfirmed messages full, so that a fault finds publishes in flight."""

from __future__ import annotations

import contextlib

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model.backlog import BURST
from pytest_rmqha.probes.waits import await_counter
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.workload.workload import Workload

BURST_STREAM = "burst"


def start_burst_before_next_fault(stage: Stage, workload: Workload, queue: str, node: Node) -> None:
    """Have the burst begin on this node just before the next fault, because it lasts only for a few seconds."""

    def start(_fault: Fault) -> None:
        stage.chaos.on_strike.remove(start)
        with contextlib.suppress(HarnessError):  # K1 then lacks its evidence, but a shared kill must go on
            workload.publish(
                queue,
                stream=BURST_STREAM,
                host=node.address,
                window=500,
                rate=0,
                limit=BURST,
                reconnect=False,
                timed=False,
            )
            what = "the first confirm of the burst"
            await_counter(workload, BURST_STREAM, "confirmed", what=what, within=seconds(10), every=0.02)

    stage.chaos.on_strike.append(start)  # the last listener, so that the fault follows at once


def republish_burst(workload: Workload) -> int:
    """Publish the burst's unanswered messages again through the entry point, and return their number."""
    counters = workload.status()["streams"][BURST_STREAM]
    answered = int(counters["confirmed"]) + int(counters["nacked"]) + int(counters["returned"])
    unanswered = int(counters["attempted"]) - answered
    workload.republish(BURST_STREAM, host=workload.access.host)
    return unanswered
