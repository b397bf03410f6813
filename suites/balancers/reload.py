"""Reloads HAProxy under load, as every change of its configuration does."""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from pytest_rmqha.probes.balancers.reloads import (
    Sessions,
    can_reload,
    choose_watch,
    find_cutting_lines,
    follow_sessions,
    make_reload,
    read_hard_stop,
)
from pytest_rmqha.probes.vip.vip_members import list_untried_standbys
from pytest_rmqha.testing import (
    KNOWN_RISK,
    NOT_TESTED,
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
from pytest_rmqha.testing.run import deselect

NO_MASTER = "requires HAProxy in master-worker mode (-W)"
UNEXPLAINED_CUT = "a reload of HAProxy cuts established sessions, so their clients must reconnect"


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


@experiment(seconds=8, faults=[together, make_reload, haproxy_reloaded], symptoms=[Symptom.RELOAD], under_load=True)
def reload_haproxy(stage: Stage) -> Reload | None:
    """Reload HAProxy on each balancer that serves clients. Return None if one of them has no master process."""
    balancers = stage.find_serving_balancers()
    require(balancers, "no balancer holds the VIP")
    if not can_reload(balancers):
        return None

    holder = stage.find_vip_holder()
    hard_stops = {balancer: read_hard_stop(stage, balancer) for balancer in balancers}
    watched = choose_watch([delay for delay in hard_stops.values() if delay is not None])
    workload = stage.workload(stage.quorum("quorum.load"))

    with workload.running():
        reload = together(*(make_reload(balancer, hard_stop) for balancer, hard_stop in hard_stops.items()))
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
        cutting_lines=find_cutting_lines(stage),
        untried=tuple(list_untried_standbys(stage, "a reload of HAProxy")),
    )


def require_reload(item: pytest.Item, reload: Reload | None) -> Reload:
    """Return the observations. If HAProxy could not reload, list that as not tested, and deselect the test."""
    if reload is None:
        deselect(item, NO_MASTER, [Note(NOT_TESTED, f"a reload, which {NO_MASTER}")])
    return reload
