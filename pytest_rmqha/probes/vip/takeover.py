"""Waits for a peer to take the VIP over, and for a balancer that returns to take it back."""

from __future__ import annotations

import re
from collections.abc import Iterable

from pytest_rmqha.base.waiting import matches_in_time, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.formats.keepalived.parser import read
from pytest_rmqha.model.findings.problems import Symptom, blaming
from pytest_rmqha.probes.balancers.slow_timers import await_successor
from pytest_rmqha.probes.vip.vip_members import is_preempted
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.vip import Vip
from pytest_rmqha.workload.workload import Workload

TAKEN_WITHIN = seconds(15)

SHORTEST_WATCH = 12.0  # seconds for three 2 s advertisements, the skew time and a script's first results
LONGEST_WATCH = 90.0
# Seconds added to the time that keepalived's timers need for an election.
SLACK = 5.0
# Matches "advert_int 0.5" and "interval 2", but not "garp_interval 2".
TIMER = re.compile(
    r"(?<![\w-])(?:vrrp_)?(startup_delay|preempt_delay|down_timer_adverts|advert_int|interval|rise)"
    r"\s+(\d+(?:\.\d+)?)(?![\w.])"
)
TIMER_DEFAULTS = {"down_timer_adverts": 3.0, "advert_int": 1.0, "interval": 1.0, "rise": 1.0}
# Matches both of keepalived's forms: "# text" and "! text".
COMMENT = re.compile(r"(?:^|\s)[#!].*")


def await_fail_back(stage: Stage, vip: Vip) -> bool:
    """Let a healthy peer take the VIP from its holder, if their priorities say so. Return whether they do.

    A copy skips the ``preempt_delay``, which only the watch after the first kill has to observe.
    """

    def is_due() -> bool:
        return any(is_preempted(stage, vip, holder) for holder in vip.holders())

    if not is_due():
        return False
    what = "the preferred balancer to take the VIP back"
    within = seconds(min(read_preemption_window(stage), LONGEST_WATCH))
    with stage.timeline.waiting(what):
        vip.skip_preemption_delay()
        matches_in_time(is_due, lambda due: not due, what=what, within=within, ignore=(ToolFailed,))
    return True


def read_preemption_window(stage: Stage) -> float:
    """Return the preemption window over all balancers' configurations, with includes and ``@host`` lines."""
    lines = []
    for balancer in stage.balancers:
        configuration = read(stage.stack.config_files[balancer.service])
        lines += [line.text for line in configuration.lines]
    return preemption_window(lines)


def preemption_window(lines: Iterable[str]) -> float:
    """Return the seconds after a restart within which preemption begins, using the longest value of each timer."""
    timers = dict(TIMER_DEFAULTS)
    for line in lines:
        for key, value in TIMER.findall(COMMENT.sub("", line)):
            timers[key] = max(float(value), timers.get(key, 0.0))
    delays = timers.get("startup_delay", 0.0) + timers.get("preempt_delay", 0.0)
    advertisements = timers["down_timer_adverts"] + 1  # the skew time is less than one more
    election = advertisements * timers["advert_int"] + timers["interval"] * timers["rise"] + SLACK
    return delays + max(election, SHORTEST_WATCH)


def await_takeover(stage: Stage, workload: Workload, former: Balancer) -> None:
    """Wait until a peer holds the VIP and serves the workload. If none takes the VIP, the checks report that."""
    if successor := find_successor(stage, former):
        with blaming([Symptom.CONNECTIONS_SERVED], [successor.service]):
            workload.await_progress(within=seconds(15))


def await_vip_to_settle(stage: Stage) -> None:
    """Keep the load running until keepalived leaves the VIP in place, so that every run sees the same moves."""
    await_fail_back(stage, stage.vip)
    if max(stage.vip.election_times.values(), default=0.0) <= LONGEST_WATCH:  # otherwise the lease waits for it
        stage.vip.await_election()


def find_successor(stage: Stage, former: Balancer) -> Balancer | None:
    """Wait until another balancer alone holds the VIP, and return it. Return None on a timeout."""
    with stage.timeline.waiting("the VIP to be taken over"):
        return await_successor(stage, stage.vip, former, TAKEN_WITHIN)
