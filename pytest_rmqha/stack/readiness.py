"""Reads from keepalived's log whether a balancer could take a VIP.

A running keepalived is not enough. After HAProxy has returned, a check with ``rise 10`` must pass ten times, and until
then the balancer stays in the FAULT state, or has a lower priority.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import matches_in_time, seconds
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.stack.balancers import Balancer

STARTED = "Starting Keepalived"
# "VRRP_Script(check_haproxy) failed (exited with status 7)"
SCRIPT_RESULT = re.compile(r"VRRP_Script\((.+?)\) (succeeded|failed|timed_out)")
# "(VI_1) Entering BACKUP STATE (init)"
INSTANCE_STATE = re.compile(r"\(([^()\s]+)\):? entering (\w+) state", re.IGNORECASE)
# "(VI_1) Changing effective priority from 150 to 90"
PRIORITY_CHANGE = re.compile(r"\(([^()\s]+)\):? Changing effective priority from (\d+) to (\d+)")
LOG_LINES = 2000
SLACK = 5.0  # seconds beyond keepalived's own timers


def read_recent_log(balancer: Balancer) -> str:
    return balancer.service_control.logs(balancer.service, LOG_LINES)


def has_changed_within(balancer: Balancer, duration: float) -> bool:
    """Return whether keepalived has started, or a check or an instance has changed its state, in the last seconds."""
    since = balancer.clock.to_utc(clock.now() - duration)
    log = balancer.service_control.logs(balancer.service, since=since)
    return STARTED in log or bool(SCRIPT_RESULT.search(log) or INSTANCE_STATE.search(log))


def find_obstacle(log: str) -> str:
    """Return the line of the log that shows keepalived not to be ready, or "" if there is none."""
    start = ""  # until an instance has entered a state
    scripts: dict[str, str] = {}
    instances: dict[str, str] = {}
    for line in log.splitlines():
        if STARTED in line:
            start = line
            scripts.clear()
            instances.clear()
        elif result := SCRIPT_RESULT.search(line):
            scripts[result[1]] = "" if result[2] == "succeeded" else line
        elif state := INSTANCE_STATE.search(line):
            instances[state[1]] = line if state[2].upper() == "FAULT" else ""
            start = ""

    obstacles = [line for line in (*scripts.values(), *instances.values(), start) if line]
    return obstacles[0] if obstacles else ""


def has_lowered_priority(log: str) -> bool:
    """Return whether the latest change to the priority of any instance has lowered it."""
    is_lowered: dict[str, bool] = {}  # by instance
    for instance, old, new in PRIORITY_CHANGE.findall(log.rpartition(STARTED)[2]):
        is_lowered[instance] = int(new) < int(old)
    return any(is_lowered.values())


def count_takeovers(log: str) -> int:
    """Return how often any one instance has become MASTER since keepalived started."""
    states = INSTANCE_STATE.findall(log.rpartition(STARTED)[2])
    takeovers = Counter(instance for instance, state in states if state.upper() == "MASTER")
    return max(takeovers.values(), default=0)


def select_lines(log: str, instance: str, checks: Collection[str]) -> str:
    """Return the part of the log that concerns one VRRP instance, which tracks these checks."""

    def is_concerned(line: str) -> bool:
        if result := SCRIPT_RESULT.search(line):
            return result[1] in checks
        if state := INSTANCE_STATE.search(line):
            return state[1] == instance
        return STARTED in line

    return "\n".join(line for line in log.splitlines() if is_concerned(line))


def parse_script_results(log: str) -> dict[str, bool]:
    """Return whether each ``vrrp_script`` passes. keepalived logs its first result, and each change."""
    since_start = log.rpartition(STARTED)[2]
    return {name: result == "succeeded" for name, result in SCRIPT_RESULT.findall(since_start)}


def _is_in_fault(log: str) -> bool:
    """Return whether a check fails, and no instance is ready. One whose first check fails logs no state at all."""
    last_states = dict(INSTANCE_STATE.findall(log.rpartition(STARTED)[2]))
    has_failing_check = not all(parse_script_results(log).values())
    return has_failing_check and all(state.upper() == "FAULT" for state in last_states.values())


def read_script_results(balancers: Sequence[Balancer]) -> dict[str, dict[str, bool]]:
    """Return the results of each balancer whose log can be read."""
    results = {}
    for balancer in balancers:
        with suppress(HarnessError):
            results[balancer.service] = parse_script_results(read_recent_log(balancer))
    return results


@dataclass
class Readiness:
    """Tells a keepalived that is still recovering from one whose check fails for good.

    Only the first is worth a wait. The second is for a promise to judge, so it must not stop the run.
    """

    rise_time: float = 0.0
    """The longest time, in seconds, that keepalived's timers need once HAProxy answers."""
    _first_seen: dict[tuple[str, str], float] = field(default_factory=dict, init=False)

    @property
    def longest_recovery(self) -> float:
        return self.rise_time + SLACK

    def is_recovering(self, balancer: Balancer) -> bool:
        """Return whether keepalived is not ready, but its timers may yet make it so. Ask only once HAProxy answers."""
        obstacle = find_obstacle(read_recent_log(balancer))
        if not obstacle:
            return False
        # The line has a time stamp, so each failure is a new key.
        first_seen = self._first_seen.setdefault((balancer.service, obstacle), clock.now())
        return clock.now() - first_seen < self.longest_recovery

    def stay_in_fault(self, balancers: Sequence[Balancer]) -> bool:
        """Return whether all instances of these balancers are in the FAULT state, and no timer can end that."""
        recovering = [balancer for balancer in balancers if self.is_recovering(balancer)]  # this starts their clocks
        return not recovering and all(_is_in_fault(read_recent_log(balancer)) for balancer in balancers)

    def wait(self, balancers: Sequence[Balancer]) -> None:
        """Wait until none of these balancers is recovering."""
        matches_in_time(
            lambda: [balancer for balancer in balancers if self.is_recovering(balancer)],
            lambda recovering: not recovering,
            what="keepalived to be ready to take the VIP",
            within=seconds(self.longest_recovery),
            ignore=(HarnessError,),
        )
