"""Measures how long the balancers take to mark a killed or frozen broker DOWN.

A *server* is a broker's entry in an HAProxy backend. A time of infinity means never.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import matches_in_time, seconds, with_grace
from pytest_rmqha.errors import ToolFailed, UnsupportedSetting
from pytest_rmqha.probes.balancers.detection import (
    find_slowest_detections,
    list_messaging_servers,
    list_non_amqp_servers,
)
from pytest_rmqha.probes.balancers.slow_timers import await_late_detection
from pytest_rmqha.probes.events import find_injection_time, list_down_events
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Node

DOWN_WITHIN = seconds(15)


@dataclass(frozen=True, kw_only=True)
class VictimServers:
    """The victim's servers on each balancer."""

    all: Mapping[str, frozenset[str]]
    amqp: Mapping[str, frozenset[str]]
    plugins: Mapping[str, frozenset[str]]  # for MQTT, STOMP and streams
    others: Mapping[str, frozenset[str]]  # those that carry no messages


@dataclass(frozen=True, kw_only=True)
class Detection:
    """The seconds that each balancer needs to mark the victim's servers DOWN, for a kill just after a health check."""

    amqp: dict[str, float]
    plugins: dict[str, float]
    others: dict[str, float]
    measured_amqp: dict[str, float]  # in the kill that was made


def find_servers(stage: Stage, victim: Node) -> VictimServers:
    """Return the victim's servers on each balancer. Raise NoVerdict if a balancer has none."""
    by_balancer = {str(balancer): balancer.servers_of(victim) for balancer in stage.balancers}
    lacking = [balancer for balancer, servers in by_balancer.items() if not servers]
    if lacking:
        raise UnsupportedSetting(f"no server at {victim.address} is configured on {' and '.join(lacking)}")

    non_amqp = {str(balancer): list_non_amqp_servers(stage, balancer, victim) for balancer in stage.balancers}
    plugins = {str(balancer): list_messaging_servers(stage, balancer, victim) for balancer in stage.balancers}
    return VictimServers(
        all=by_balancer,
        amqp={balancer: names - non_amqp[balancer] for balancer, names in by_balancer.items()},
        plugins=plugins,
        others={balancer: names - plugins[balancer] for balancer, names in non_amqp.items()},
    )


def await_marked_down(stage: Stage, servers: Mapping[str, frozenset[str]]) -> dict[str, float]:
    """Return the seconds from the kill until each balancer had all its ``servers`` DOWN, or infinity on a timeout."""

    def is_down() -> bool:
        return math.inf not in _measure_delays(stage, servers).values()

    what = "the killed broker to be marked DOWN on every balancer"
    if not matches_in_time(is_down, bool, what=what, within=with_grace(DOWN_WITHIN)):
        by_balancer = {balancer: servers.get(str(balancer), frozenset()) for balancer in stage.balancers}
        await_late_detection(stage, by_balancer, is_down)
    return _measure_delays(stage, servers)


def await_victim_marked_down(stage: Stage, victim: Node) -> None:
    """Wait until no balancer sends AMQP clients to the killed broker. A timeout is no error, because V11 judges it."""
    await_marked_down(stage, find_servers(stage, victim).amqp)


def measure_detection(stage: Stage, servers: VictimServers, measured_amqp: dict[str, float]) -> Detection:
    """Return the detection times of the kill. ``measured_amqp`` is what ``await_marked_down`` has returned."""
    plugin_delays = _measure_delays(stage, servers.plugins)
    other_delays = _measure_delays(stage, servers.others)
    return Detection(
        amqp=find_slowest_detections(stage, servers.amqp, measured_amqp),
        plugins=find_slowest_detections(stage, servers.plugins, plugin_delays),
        others=find_slowest_detections(stage, servers.others, other_delays),
        measured_amqp=measured_amqp,
    )


def _measure_delays(stage: Stage, servers: Mapping[str, frozenset[str]]) -> dict[str, float]:
    injected_at = find_injection_time(stage.events)
    by_server: dict[str, float] = {}
    for event in list_down_events(stage.events):
        if event.at > injected_at:
            by_server.setdefault(event.subject, event.at - injected_at)

    by_balancer = {}
    for balancer, names in servers.items():
        by_balancer[balancer] = max((by_server.get(f"{balancer}/{name}", math.inf) for name in names), default=0.0)
    return by_balancer


def only_victim_was_down(stage: Stage, servers: Mapping[str, frozenset[str]]) -> bool:
    """Return whether only the victim's servers were marked DOWN, apart from those that the run ignores."""
    excused: set[str] = set()
    for balancer_name, names in servers.items():
        excused.update(f"{balancer_name}/{name}" for name in names)
    for balancer in stage.balancers:
        excused.update(f"{balancer}/{name}" for name in balancer.elsewhere)
    return all(event.subject in excused for event in list_down_events(stage.events))


def list_amqp_servers(balancer: Balancer, broker: Node) -> frozenset[str]:
    """Return "backend/server" for each server on the broker's AMQP port, or on any port if there is none."""
    servers = balancer.servers_of(broker, broker.services.amqp.port) or balancer.servers_of(broker)
    if not servers:
        raise UnsupportedSetting(
            f"{balancer} has no server at {broker.address}, so its health check cannot be observed"
        )
    return servers


def list_other_servers(stage: Stage, victim: Node) -> set[str]:
    """Return the other brokers' AMQP servers. One that a balancer does not list cannot be marked DOWN there."""
    servers = set()
    for balancer in stage.balancers:
        for node in stage.cluster.others(victim):
            for server in balancer.servers_of(node) - list_non_amqp_servers(stage, balancer, node):
                servers.add(f"{balancer}/{server}")
    return servers


def await_frozen_marked_down(servers: Mapping[Balancer, frozenset[str]], since: float) -> dict[str, float]:
    """Return the seconds until each balancer had marked all these servers DOWN, or infinity."""
    down: dict[str, float] = {}

    def record_times() -> dict[str, float]:
        for balancer, own_servers in servers.items():
            if _read_states(balancer, own_servers) == {"DOWN"}:
                down.setdefault(str(balancer), clock.now() - since)
        return down

    matches_in_time(
        record_times,
        lambda times: len(times) == len(servers),
        what="the frozen broker to be marked DOWN on every balancer",
        within=with_grace(DOWN_WITHIN),
        every=0.1,
        ignore=(ToolFailed,),
    )
    return {str(balancer): down.get(str(balancer), math.inf) for balancer in servers}


def read_states_of_other_ports(broker: Node, amqp: Mapping[Balancer, frozenset[str]]) -> dict[str, frozenset[str]]:
    """Return for each balancer the states of the broker's servers, except for its ``amqp`` servers."""
    states = {}
    for balancer, servers in amqp.items():
        other_servers = balancer.servers_of(broker) - servers
        states[str(balancer)] = _read_states(balancer, other_servers)
    return states


def _read_states(balancer: Balancer, servers: frozenset[str]) -> frozenset[str]:
    states = balancer.backends()
    return frozenset(states.get(server, "gone") for server in servers)
