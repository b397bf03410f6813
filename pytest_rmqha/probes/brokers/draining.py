"""Observes how the balancers *drain* an isolated broker: they mark it DOWN, so that it gets no new clients."""

from __future__ import annotations

from collections.abc import Callable

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import await_match, matches_in_time, poll_until, seconds
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.probes.balancers.reaction import await_reaction
from pytest_rmqha.probes.balancers.slow_timers import await_late_detection
from pytest_rmqha.probes.events import list_down_events
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.workload.workload import Counters

DRAINED_WITHIN = seconds(25)
HOLD_WITHOUT_HAPROXY = seconds(8)
"""About as long as HAProxy needs to drain the broker, so that a publisher on it attempts as many messages."""


def await_drained(stage: Stage, victim: Node, cut_at: float) -> float | None:
    """Wait for the balancers' reaction. Return the seconds until the victim was drained, or None if it was not."""
    if not stage.balancers:
        until = cut_at + HOLD_WITHOUT_HAPROXY.seconds
        await_match(clock.now, lambda at: at >= until, what="the end of the partition", within=DRAINED_WITHIN)
        return None

    drained_after = _time_marking_down(stage, victim, cut_at)
    if drained_after is not None:
        await_reaction(stage, cut_at)
    return drained_after


def _time_marking_down(stage: Stage, victim: Node, cut_at: float) -> float | None:
    """Return the seconds from the cut until every balancer has the victim DOWN, or None on a timeout."""
    servers = {balancer: balancer.servers_of(victim, victim.services.amqp.port) for balancer in stage.balancers}

    def is_drained() -> bool:
        return all(_is_down(balancer, names) for balancer, names in servers.items())

    what = f"{victim} to be marked DOWN on every balancer"
    is_in_time = matches_in_time(is_drained, bool, what=what, within=DRAINED_WITHIN, ignore=(HarnessError,))
    if is_in_time or await_late_detection(stage, servers, is_drained):
        return clock.now() - cut_at
    return None


def _is_down(balancer: Balancer, servers: frozenset[str]) -> bool:
    states = balancer.backends()
    return bool(servers) and all(states.get(server, "").startswith("DOWN") for server in servers)


def find_unconfirmed(streams: list[str], progress: Callable[[], Counters]) -> tuple[str, ...]:
    """Wait for a confirm on each stream, and return those that get none in time."""

    def ask() -> tuple[str, ...]:
        served = {name for name, (confirmed, _) in progress().items() if confirmed}
        return tuple(name for name in streams if name not in served)

    return poll_until(ask, lambda left: not left, what="a confirm for every new client", within=seconds(5))


def find_others_down(stage: Stage, victim: Node, cut_at: float) -> tuple[str, ...]:
    """Return the servers of other brokers that were marked DOWN after the cut."""
    victim_servers: set[str] = set()
    for balancer in stage.balancers:
        victim_servers.update(f"{balancer}/{server}" for server in balancer.servers_of(victim))
    marked_down = {event.subject for event in list_down_events(stage.events) if event.at > cut_at}
    return tuple(sorted(marked_down - victim_servers))
