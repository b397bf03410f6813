"""Checks the measured waits of the ordinary clients against the bounds that the gate reports for them."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.checkers.availability.ordinary_record import OrdinaryRecord
from pytest_rmqha.client.amqp.stall import PUBLISHER
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.waits import Precision, WaitLength
from pytest_rmqha.results.metrics.ordinary import measure_delay, measure_outage
from pytest_rmqha.scenarios.checks import check_time
from pytest_rmqha.workload.history import History

RECONNECT = 3.0
"""Seconds for a client to connect again and receive a message. The gate's bound includes them as it measured them."""


@dataclass(frozen=True)
class HeartbeatWaits:
    history: History  # of the tuned clients
    record: OrdinaryRecord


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
