"""Observations of the entry point that hold with and without a VIP."""

from __future__ import annotations

from pytest_rmqha import clock
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.checkers.vip import interruptions, stretches
from pytest_rmqha.lease import Stage


def find_serving_balancers(stage: Stage) -> tuple[Balancer, ...]:
    """Return the HAProxy balancers that clients reach: the VIP's holders, or all of them if there is no VIP."""
    return stage.stack.vip.holders() if stage.stack.vip else stage.balancers


def find_holder(stage: Stage) -> str:
    """Return the name of the VIP's holder, or "" if there is no VIP."""
    return str(stage.stack.vip.holder()) if stage.stack.vip else ""


def count_vip_moves(stage: Stage) -> int:
    """Return how often the VIP was interrupted during the scenario, or 0 if there is no VIP."""
    if stage.stack.vip is None:
        return 0
    return interruptions(stretches(stage.timeline.events, stage.stack.vip.address, (stage.started, clock.now())))
