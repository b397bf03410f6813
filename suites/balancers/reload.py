"""Reloads HAProxy under load, as every change of its configuration does.

A reload starts a new worker for new connections. The old worker keeps the established sessions until they end, or until
a *hard stop*: ``hard-stop-after`` ends them that long after the reload.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

import pytest

from pytest_rmqha.probes.vip.vip_members import list_untried_standbys
from pytest_rmqha.testing import (
    KNOWN_RISK,
    NOT_TESTED,
    PROBER,
    Balancer,
    Connect,
    Fault,
    HarnessError,
    History,
    Location,
    Note,
    NoVerdict,
    Stage,
    Symptom,
    clock,
    experiment,
    haproxy_reloaded,
    require,
    seconds,
    together,
    watch_for,
)
from pytest_rmqha.testing.files import find_haproxy_config, get_word, parse_duration, read_sections
from pytest_rmqha.testing.run import deselect
from pytest_rmqha.testing.stack import list_haproxy_workers

WATCH = 5.0  # seconds for keepalived's check to fail twice
LATEST_AWAITED_HARD_STOP = 15.0  # seconds; a later one is brought forward
WATCH_AFTER_HARD_STOP = 2.0  # seconds for the clients to notice it

NO_MASTER = "requires HAProxy in master-worker mode (-W)"
UNEXPLAINED_CUT = "a reload of HAProxy cuts established sessions, so their clients must reconnect"


@dataclass(frozen=True)
class Sessions:
    """The clients that were connected at a reload, and those of them that had to connect again."""

    established: frozenset[str]
    ended: frozenset[str]


@dataclass(frozen=True, kw_only=True)
class Reload:
    """Observations of a reload."""

    history: History
    watched: float  # seconds
    sessions: Sessions
    holders: tuple[str, str]  # of the VIP, before and after
    vip_moves: int
    cutting_lines: tuple[Location, ...]  # the settings that end sessions on purpose
    untried: tuple[Note, ...] = ()

    def list_risks(self) -> list[Note]:
        """Return a known risk for each line that cuts the sessions, or one for a cut that no line explains."""
        risks = [Note(KNOWN_RISK, line.why, (f"{line.text} ({line.position})",)) for line in self.cutting_lines]
        if self.sessions.ended and not risks:
            risks.append(Note(KNOWN_RISK, UNEXPLAINED_CUT))
        return risks


def _make_reload(balancer: Balancer, hard_stop: float | None) -> Fault:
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


@experiment(seconds=8, faults=[together, _make_reload, haproxy_reloaded], symptoms=[Symptom.RELOAD], under_load=True)
def reload_haproxy(stage: Stage) -> Reload | None:
    """Reload HAProxy on each balancer that serves clients. Return None if one of them has no master process."""
    balancers = stage.find_serving_balancers()
    require(balancers, "no balancer holds the VIP")
    if not all(list_haproxy_workers(balancer) for balancer in balancers):
        return None

    holder = stage.find_vip_holder()
    hard_stops = {balancer: read_hard_stop(stage, balancer) for balancer in balancers}
    watched = choose_watch([delay for delay in hard_stops.values() if delay is not None])
    workload = stage.workload(stage.quorum("quorum.load"))

    with workload.running():
        reload = together(*(_make_reload(balancer, hard_stop) for balancer, hard_stop in hard_stops.items()))
        reloaded_at = clock.now()
        with stage.chaos.inject(reload), stage.timeline.waiting("the effects of the reload"):
            watch_for(watched, "the effects of the reload")
            if not reload.in_effect():  # from 3.1 on, a worker is forked before it reads the configuration
                raise NoVerdict("the new HAProxy worker has exited, so the reload failed; see the balancer's log")
            workload.await_progress(within=seconds(30))
            watched_until = clock.now()

    return Reload(
        history=workload.history,
        watched=watched,
        sessions=follow_sessions(workload.history.connects, reloaded_at, watched_until),
        holders=(holder, stage.find_vip_holder()),
        vip_moves=stage.count_vip_moves(),
        cutting_lines=tuple(stage.stack.suspects([Symptom.RELOAD])),
        untried=tuple(list_untried_standbys(stage, "a reload of HAProxy")),
    )


def require_reload(item: pytest.Item, reload: Reload | None) -> Reload:
    """Return the observations. If HAProxy could not reload, list that as not tested, and deselect the test."""
    if reload is None:
        deselect(item, NO_MASTER, [Note(NOT_TESTED, f"a reload, which {NO_MASTER}")])
    return reload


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
