"""Each fault, measured at the affected peer before, during and after it, on the real stack (``make live``).

The measurement is never the fault's own ``in_effect``: it asks the victim over the network, as its clients do.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults import cluster as whole
from pytest_rmqha.faults import network, node, vip
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node

AMQP_HEADER = b"AMQP\x00\x00\x09\x01"


def speaks_amqp(address: str, timeout: float = 2.0) -> bool:
    """Return whether the listener answers the AMQP protocol header."""
    try:
        with socket.create_connection((address, 5672), timeout=timeout) as wire:
            wire.settimeout(timeout)
            wire.sendall(AMQP_HEADER)
            return wire.recv(1) == b"\x01"
    except OSError:
        return False


def measure_round_trip(stage: Stage, a: Node, b: Node) -> float:
    """Return the seconds that epmd takes to answer over the link from a to b, or infinity."""
    link = next(candidate for candidate in stage.links.all if (candidate.source, candidate.target) == (a, b))
    start = time.monotonic()
    return time.monotonic() - start if network.epmd_answers(link, timeout=3) else float("inf")


def page_answers(stage: Stage, number: int) -> bool:
    try:
        return bool(stage.balancers[number].backends())
    except HarnessError:
        return False


@dataclass(frozen=True)
class Case:
    """A fault and its measurement. ``measure`` is true while the victim is healthy."""

    fault: Callable[[Stage], Fault]
    measure: Callable[[Stage], bool]


def amqp_of(number: int) -> Callable[[Stage], bool]:
    return lambda stage: speaks_amqp(stage.cluster.nodes[number].address)


def link_of(a: int, b: int, at_most: float = 0.1) -> Callable[[Stage], bool]:
    return lambda stage: measure_round_trip(stage, stage.cluster.nodes[a], stage.cluster.nodes[b]) < at_most


def other(stage: Stage) -> Any:
    return stage.vip.other(stage.vip.holder())


CASES = {
    "killed": Case(lambda stage: node.killed(stage.cluster, stage.cluster.nodes[2]), amqp_of(2)),
    "stopped": Case(lambda stage: node.stopped(stage.cluster, stage.cluster.nodes[2]), amqp_of(2)),
    "app_stopped": Case(lambda stage: node.app_stopped(stage.cluster, stage.cluster.nodes[2]), amqp_of(2)),
    "frozen": Case(lambda stage: node.frozen(stage.cluster, stage.cluster.nodes[2]), amqp_of(2)),
    "restarted": Case(lambda stage: node.restarted(stage.cluster, stage.cluster.nodes[2]), amqp_of(2)),
    "isolated cleanly": Case(
        lambda stage: network.isolated(stage.cluster, stage.links, stage.cluster.nodes[2]), link_of(0, 2)
    ),
    "isolated silently": Case(
        lambda stage: network.isolated(stage.cluster, stage.links, stage.cluster.nodes[2], silently=True), link_of(2, 1)
    ),
    "pair cut": Case(
        lambda stage: network.pair_cut(stage.cluster, stage.links, stage.cluster.nodes[0], stage.cluster.nodes[1]),
        link_of(0, 1),
    ),
    "one way": Case(
        lambda stage: network.one_way_cut(stage.cluster, stage.links, stage.cluster.nodes[0], stage.cluster.nodes[1]),
        link_of(0, 1),
    ),
    "latency": Case(
        lambda stage: network.slowed(
            stage.cluster, stage.links.between(stage.cluster.nodes[0], stage.cluster.nodes[1]), milliseconds=200
        ),
        link_of(0, 1),
    ),
    "rate": Case(
        lambda stage: network.narrowed(
            stage.cluster, stage.links.between(stage.cluster.nodes[0], stage.cluster.nodes[1]), kilobytes_per_second=1
        ),
        link_of(0, 1, at_most=0.02),
    ),
    "unplugged": Case(
        lambda stage: network.unplugged(
            other(stage).service, other(stage).filter, gone=lambda: page_answers(stage, 0) and page_answers(stage, 1)
        ),
        lambda stage: page_answers(stage, 0) and page_answers(stage, 1),
    ),
    "balancer killed": Case(
        lambda stage: vip.host_killed(stage.balancers[0], stage.vip), lambda stage: page_answers(stage, 0)
    ),
    "haproxy killed": Case(
        lambda stage: vip.haproxy_killed(stage.balancers[1], stage.vip), lambda stage: page_answers(stage, 1)
    ),
    "haproxy frozen": Case(
        lambda stage: vip.haproxy_frozen(stage.balancers[0], stage.vip), lambda stage: page_answers(stage, 0)
    ),
    "whole cluster stopped": Case(
        lambda stage: whole.stopped_whole(stage.cluster, stop=stage.cluster.nodes, start=stage.cluster.nodes[::-1]),
        lambda stage: any(speaks_amqp(broker.address) for broker in stage.cluster.nodes),
    ),
    "everything killed": Case(
        lambda stage: whole.killed_whole(stage.cluster),
        lambda stage: any(speaks_amqp(broker.address) for broker in stage.cluster.nodes),
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_fault_affects_the_peer_until_it_is_healed(rmq_stage: Stage, name: str) -> None:
    case = CASES[name]
    assert case.measure(rmq_stage), "the victim was not well before the fault"

    with rmq_stage.chaos.inject(case.fault(rmq_stage)):
        during = case.measure(rmq_stage)

    await_match(lambda: case.measure(rmq_stage), bool, what="the victim well again", within=seconds(15))
    assert not during, "the affected peer felt nothing"


def test_dropped_vrrp_gives_two_vip_holders_until_it_is_healed(rmq_stage: Stage) -> None:
    assert len(rmq_stage.vip.holders()) == 1

    with rmq_stage.chaos.inject(vip.vrrp_dropped(rmq_stage.vip.holder(), rmq_stage.vip)):
        rmq_stage.vip.await_holders(2, within=seconds(10))

    rmq_stage.vip.await_holders(1, within=seconds(10))


def test_stopped_keepalived_releases_the_vip_and_can_hold_it_once_healed(rmq_stage: Stage) -> None:
    first = rmq_stage.vip.holder()
    second = rmq_stage.vip.other(first)

    for victim, successor in ((first, second), (second, first)):
        with rmq_stage.chaos.inject(vip.keepalived_stopped(victim, rmq_stage.vip)):
            rmq_stage.vip.await_holder(successor, within=seconds(10))


def test_a_killed_keepalived_leaves_two_holders_until_it_is_healed(rmq_stage: Stage) -> None:
    assert len(rmq_stage.vip.holders()) == 1

    with rmq_stage.chaos.inject(vip.keepalived_killed(rmq_stage.vip.holder(), rmq_stage.vip)):
        rmq_stage.vip.await_holders(2, within=seconds(10))

    rmq_stage.vip.await_holders(1, within=seconds(10))


CLEAN_CUTS: dict[str, Callable[[Stage], Fault]] = {
    "isolated": lambda stage: network.isolated(stage.cluster, stage.links, stage.cluster.nodes[2]),
    "pair cut": lambda stage: network.pair_cut(
        stage.cluster, stage.links, stage.cluster.nodes[0], stage.cluster.nodes[1]
    ),
}


@pytest.mark.parametrize("name", CLEAN_CUTS)
def test_all_ends_of_a_clean_cut_notice_it_at_the_same_time(rmq_stage: Stage, name: str) -> None:
    fault = CLEAN_CUTS[name](rmq_stage)
    pairs = {"isolated": {(0, 2), (2, 0), (1, 2), (2, 1)}, "pair cut": {(0, 1), (1, 0)}}[name]
    nodes = rmq_stage.cluster.nodes
    ends = {f"{nodes[a].service}/{nodes[b].name}" for a, b in pairs}

    with rmq_stage.chaos.inject(fault):
        time.sleep(2)
    started_at = next(event.at for event in rmq_stage.events if event.kind == "fault.injected")

    rmq_stage.stack.note_changes(started_at, rmq_stage.cluster.vhost)
    noticed: dict[str, float] = {}
    for event in rmq_stage.events:
        if event.kind == "peer" and event.data["state"] == "down" and event.at >= started_at and event.subject in ends:
            noticed.setdefault(event.subject, event.at - started_at)
    assert noticed.keys() == ends
    assert max(noticed.values()) - min(noticed.values()) < 0.3, noticed
