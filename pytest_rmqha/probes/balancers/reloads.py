"""Prepares a reload of HAProxy, and follows the sessions that were open at it.

A reload starts a new worker for new connections. The old worker keeps the established sessions until they end, or until
a *hard stop*: ``hard-stop-after`` ends them that long after the reload.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.vip import haproxy_reloaded, list_haproxy_workers
from pytest_rmqha.formats.config_file import find_haproxy_config
from pytest_rmqha.formats.haproxy.parser import get_word, parse_duration, read_sections
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.scenarios.oracle import require
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.workload.history import PROBER, Connect

WATCH = 5.0  # seconds for keepalived's check to fail twice
LATEST_AWAITED_HARD_STOP = 15.0  # seconds; a later one is brought forward
WATCH_AFTER_HARD_STOP = 2.0  # seconds for the clients to notice it


@dataclass(frozen=True)
class Sessions:
    """The clients that were connected at a reload, and those of them that had to connect again."""

    established: frozenset[str]
    ended: frozenset[str]


def can_reload(balancers: Sequence[Balancer]) -> bool:
    """Return whether HAProxy has a master process on each of the balancers, which a reload needs."""
    return all(list_haproxy_workers(balancer) for balancer in balancers)


def find_cutting_lines(stage: Stage) -> tuple[Location, ...]:
    """Return the settings with which a reload ends sessions on purpose."""
    return tuple(stage.stack.suspects([Symptom.RELOAD]))


def make_reload(balancer: Balancer, hard_stop: float | None) -> Fault:
    """Reload HAProxy. The heal brings a pending hard stop forward, or that would strike a later scenario."""
    reload = haproxy_reloaded(balancer)
    if hard_stop is None:
        return reload
    old_workers = set(list_haproxy_workers(balancer))

    def stop_old_workers() -> None:
        workers = set(list_haproxy_workers(balancer))
        has_new_worker = bool(workers - old_workers)
        if has_new_worker and workers & old_workers:
            with suppress(HarnessError):  # a worker may have exited meanwhile
                balancer.signal_processes(workers & old_workers, "TERM")

    return replace(reload, heal=stop_old_workers)


def read_hard_stop(stage: Stage, balancer: Balancer) -> float | None:
    """Return the seconds of the balancer's ``hard-stop-after``, or None if it has none."""
    config = find_haproxy_config(stage.stack.config_files[balancer.service])
    if config is None:
        return None

    delay = None
    for section in read_sections(config, dict(stage.stack.topology.member(balancer.service).environment)):
        if setting := section.find_last("hard-stop-after"):
            stated = parse_duration(get_word(setting.words, 1))
            delay = float("inf") if stated is None else stated
    return delay


def choose_watch(hard_stops: Sequence[float]) -> float:
    """Return the seconds for which the reload is watched. They include each hard stop that comes soon enough."""
    ends = [delay + WATCH_AFTER_HARD_STOP for delay in hard_stops if delay <= LATEST_AWAITED_HARD_STOP]
    return max([WATCH, *ends])


def follow_sessions(connects: Sequence[Connect], reloaded_at: float, watched_until: float) -> Sessions:
    """Return what became of the sessions that were open at the reload. Raise NoVerdict if there were none."""
    established = {connect.role for connect in connects if connect.ok and connect.at + connect.seconds < reloaded_at}
    established.discard(PROBER)
    require(established, "no client was connected when HAProxy was reloaded")

    reconnected = {connect.role for connect in connects if reloaded_at <= connect.at <= watched_until}
    return Sessions(established=frozenset(established), ended=frozenset(established & reconnected))
