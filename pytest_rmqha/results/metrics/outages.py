"""Converts the outages of an experiment into the form that the manifest stores."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha import clock
from pytest_rmqha.results.metrics.phases import Outage
from pytest_rmqha.results.model import FaultOutage, Phase


def to_fault_outages(outages: Sequence[Outage]) -> list[FaultOutage]:
    return [
        FaultOutage(
            fault=one.fault,
            seconds=round(one.seconds, 3),
            phases=tuple(Phase(phase.label, round(phase.seconds, 3)) for phase in one.phases),
            at=clock.utc(one.struck).isoformat(timespec="milliseconds"),
            lasted=next((round(m.after, 3) for m in one.milestones if m.label == "fault healed"), None),
        )
        for one in outages
    ]
