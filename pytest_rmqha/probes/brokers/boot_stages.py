"""Waits for a broker to reach a stage of its boot, so that a fault can strike it there."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.probes.brokers.start_alone import client_ports, listening_ports
from pytest_rmqha.stack.cluster import Node

Ports = frozenset[int]
BootStage = Callable[[Node, float], bool]
"""Returns whether a broker that was started at the given time has reached a stage of its boot."""


class BootProgress(NamedTuple):
    """How far a broker's boot has come, relative to the awaited stage."""

    is_at_stage: bool
    open_client_ports: Ports

    def is_at_or_past_stage(self) -> bool:
        return self.is_at_stage or bool(self.open_client_ports)  # client ports open last


def await_boot_stage(node: Node, since: float, has_reached: BootStage) -> Ports:
    """Wait for a boot stage. Return the open client ports, which are empty unless the stage was missed."""

    def read_progress() -> BootProgress:
        ports = listening_ports(node)
        is_at_stage = node.distribution_port in ports and has_reached(node, since)
        return BootProgress(is_at_stage, client_ports(ports, node))

    progress = await_match(
        read_progress,
        BootProgress.is_at_or_past_stage,
        what=f"{node} to reach the middle of its boot",
        within=seconds(30),
        every=0.05,
        ignore=(ToolFailed,),
    )
    return progress.open_client_ports


def is_reachable(_node: Node, _since: float) -> bool:
    """Stand for the earliest boot stage. It needs only an open distribution port, which ``await_boot_stage`` checks."""
    return True
