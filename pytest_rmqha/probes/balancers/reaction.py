"""Keeps a broker's fault in effect until the balancers have finished reacting to it.

Clients may be served a second after a kill, and lose the service again when a health check takes the surviving brokers
out too. So they are also judged after that.

The checks of another balancer than HAProxy are not awaited.
"""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import matches_in_time, seconds, with_grace
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.formats.haproxy.checks.timers import CheckTimers, read_check_timers
from pytest_rmqha.formats.haproxy.parser import read_balancer_sections
from pytest_rmqha.formats.keepalived.rise_time import read_fall_time
from pytest_rmqha.probes.events import find_last_injection, list_down_events
from pytest_rmqha.scenarios.checks import makes_progress
from pytest_rmqha.scenarios.lookups import list_events
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.workload.workload import Workload

REACTED_WITHIN = seconds(180)
LONGEST_FAULT_ON_SERVERS = seconds(100)
"""This leaves the time to watch the clients before the server's timer undoes the fault, after 180 s."""
SERVED_WITHIN = seconds(15)
SURVIVORS_CHECKED_WITHIN = seconds(15)
LATECOMER = "latecomer"  # the client that connects after the reaction


def await_reaction(stage: Stage, since: float) -> bool:
    """Wait until the health checks have reacted to the state that the brokers reached at ``since``.

    Every server must have been checked, none may be on its way up or down, and keepalived's checks must have had the
    time to notice the last change. Return False if that takes too long.
    """
    if not stage.balancers:
        return True
    checked_at = since + max(_find_longest_cycle(stage, balancer) for balancer in stage.balancers)
    fall_time = max(read_fall_time(stage.stack.config_files[balancer.service]) for balancer in stage.balancers)
    changed_at = since

    def has_finished() -> bool:
        nonlocal changed_at
        asked_at = clock.now()
        if any(balancer.list_changing() for balancer in stage.balancers):
            changed_at = clock.now()
            return False
        for change in list_events(stage.events, EventKind.BACKEND):
            changed_at = max(changed_at, change.at)
        return asked_at >= checked_at and asked_at >= changed_at + fall_time

    what = "the health checks to finish reacting"
    within = REACTED_WITHIN
    if not stage.is_disposable:
        within = LONGEST_FAULT_ON_SERVERS.minus(clock.now() - find_last_injection(stage.events).at)
    with stage.timeline.waiting(what):
        return matches_in_time(has_finished, bool, what=what, within=within, ignore=(HarnessError,))


@dataclass(frozen=True)
class Survivors:
    """What the health checks made of the brokers that a fault has spared."""

    down: set[str]  # as "balancer/backend/server"
    has_settled: bool


def watch_survivors(stage: Stage, servers: set[str], since: float) -> Survivors:
    """Wait until each of these "balancer/backend/server" has been checked, and none is on its way down.

    This is for a fault that must stay short. On a sound stack, that has happened by the time the victim is DOWN.
    An agent check is not awaited, because its interval can be much longer.
    """
    checked_at = since
    for balancer in stage.balancers:
        for server, timers in read_timers(stage, balancer).items():
            if f"{balancer}/{server}" in servers:
                checked_at = max(checked_at, since + timers.check_cycle)
    down: set[str] = set()

    def has_finished() -> bool:
        asked_at = clock.now()
        changing: set[str] = set()
        for balancer in stage.balancers:
            changing.update(f"{balancer}/{server}" for server in balancer.list_changing())
            # The timeline may not have the latest change yet.
            down.update(f"{balancer}/{server}" for server, state in balancer.backends().items() if state == "DOWN")
        return asked_at >= checked_at and servers.isdisjoint(changing - down)

    what = "the health checks of the other brokers"
    within = SURVIVORS_CHECKED_WITHIN
    has_settled = matches_in_time(has_finished, bool, what=what, within=within, ignore=(HarnessError,))
    down.update(event.subject for event in list_down_events(stage.events))
    return Survivors(down & servers, has_settled)


def await_lasting_service(stage: Stage, workload: Workload, since: float) -> None:
    """Wait for the reaction, and then until the running clients and a new one are served, or the time is up.

    A timeout is no error: the history then has an outage that is longer than this wait, for the checks to judge.
    """
    await_reaction(stage, since)
    if makes_progress(workload, SERVED_WITHIN):
        await_new_client(workload)


def await_new_client(workload: Workload) -> None:
    """Wait until a new client is served, or the time is up. The workload's prober records such an outage."""
    workload.idle(LATECOMER)
    matches_in_time(
        lambda: workload.status()["roles"][LATECOMER]["connected"],
        bool,
        what="a new client to be served",
        within=with_grace(SERVED_WITHIN),
        every=0.05,
    )


def read_timers(stage: Stage, balancer: Balancer) -> dict[str, CheckTimers]:
    """Return the timers of each "backend/server", except for the servers of other services."""
    environment = dict(stage.stack.topology.member(balancer.service).environment)
    sections = read_balancer_sections(stage.stack.config_files[balancer.service], environment)
    by_server = read_check_timers(sections)
    return {server: timers for server, timers in by_server.items() if server not in balancer.elsewhere}


def _find_longest_cycle(stage: Stage, balancer: Balancer) -> float:
    return max((timers.cycle for timers in read_timers(stage, balancer).values()), default=0.0)
