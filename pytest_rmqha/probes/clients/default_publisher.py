"""Reads from the ordinary clients what the kill of their queue's leader did to a publisher with library defaults."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.checkers.availability.ordinary import may_be_known
from pytest_rmqha.client.amqp.stall import PUBLISHER
from pytest_rmqha.model.waits import Precision
from pytest_rmqha.results.metrics.ordinary import measure_outage
from pytest_rmqha.scenarios.stage import Stage


@dataclass(frozen=True)
class DefaultPublisherResult:
    """The effect of a fault on the ordinary publisher."""

    outage: float  # longest time without a confirm since the fault, in seconds
    connected_again: int  # number of reconnections
    served_at_last: bool  # whether it received a confirm after the heal
    has_known_hang: bool = False  # whether a known bug of this release may explain why it did not


def summarise(stage: Stage) -> DefaultPublisherResult | None:
    """End the ordinary clients. Return None unless they were running when a fault struck their queue's leader."""
    record = stage.collect_ordinary_clients()
    if record is None or record.obstacle or not any(strike.hits_leader for strike in record.strikes):
        return None

    outage = measure_outage(record, PUBLISHER)
    injected_at = record.strikes[0].start
    connects = [connect for connect in record.history.connects if connect.role == PUBLISHER]
    hangs = [hang for hang in record.hangs if hang.role == PUBLISHER]
    return DefaultPublisherResult(
        outage=outage.seconds,
        connected_again=len([connect for connect in connects if connect.ok and connect.at > injected_at]),
        served_at_last=outage.precision != Precision.AT_LEAST,
        has_known_hang=bool(hangs) and all(may_be_known(hang, record) for hang in hangs),
    )
