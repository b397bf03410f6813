"""Strikes the VIP's holder at the moment in keepalived's periods after which the failover takes longest.

A failed HAProxy stays unnoticed for longest just after a check script has run, and a dead host just after it has sent
an advertisement. The files only say whether the period is long enough to matter. The moment itself is observed, by
commands that change nothing.

If the moment cannot be observed, as in an image without socat, the fault is injected anyway, with a note on the
timeline.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import matches_in_time, seconds
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.formats.keepalived.election import read_advertisement_interval
from pytest_rmqha.formats.keepalived.rise_time import read_longest_interval
from pytest_rmqha.probes.vip.vip_members import find_instances
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.advertisements import AH_PROTOCOL, VRRP_PROTOCOL
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.script_runs import count_page_faults_of_scripts
from pytest_rmqha.stack.vip import Vip

NEGLIGIBLE_PERIOD = 2.0  # seconds; a fault does not wait for a period of at most this length
SLACK = 2.0  # seconds by which the awaited moment may be late
LONGEST_WAIT = 60.0  # seconds
COMMAND_START = 10.0  # seconds that a busy machine may need to start a command


@contextmanager
def inject_after_sign_of_life(stage: Stage, fault: Fault, holder: Balancer, vip: Vip) -> Iterator[Fault]:
    """Inject a fault of the holder like ``stage.chaos.inject``, but just after its next check or advertisement."""

    def aim(_: Fault) -> None:
        if FaultKind.HAPROXY in fault.kinds:
            _aim_at_check(stage, holder, vip)
        elif FaultKind.HOST in fault.kinds:
            _aim_at_advertisement(stage, holder, vip)

    with ExitStack() as injection:
        stage.chaos.on_strike.append(aim)  # the last listener, so that the fault follows at once
        try:
            injection.enter_context(stage.chaos.inject(fault))
        finally:
            stage.chaos.on_strike.remove(aim)
        yield fault


def _aim_at_check(stage: Stage, holder: Balancer, vip: Vip) -> None:
    instance = find_instances(stage, vip).get(holder)
    if instance is None:
        return
    interval = read_longest_interval(stage.stack.config_files[holder.service], instance.tracked.names)
    _aim(stage, f"a check of keepalived on {holder} to end", interval, partial(_await_end_of_script, holder))


def _aim_at_advertisement(stage: Stage, holder: Balancer, vip: Vip) -> None:
    standbys = find_instances(stage, vip)
    instance = standbys.pop(holder, None)
    if instance is None or not standbys:
        return
    standby = next(iter(standbys))
    protocol = AH_PROTOCOL if instance.get_value("auth_type") == "AH" else VRRP_PROTOCOL
    interval = read_advertisement_interval(instance)
    _aim(stage, f"an advertisement of {holder}", interval, partial(_await_packet, standby, protocol))


def _aim(stage: Stage, what: str, period: float, await_moment: Callable[[float], bool]) -> None:
    """Wait for a moment that recurs with this period. If it cannot be observed, the fault is injected anyway."""
    if period <= NEGLIGIBLE_PERIOD:
        return
    with stage.timeline.waiting(what):
        try:
            is_observed = await_moment(min(period + SLACK, LONGEST_WAIT))
        except HarnessError:
            is_observed = False
    if not is_observed:
        stage.timeline.add(EventKind.NOTE, what, "not observed, so the fault may miss its worst moment")


def _await_end_of_script(balancer: Balancer, within: float) -> bool:
    """Wait until a script of keepalived ends. Most are too short to be seen in a list of processes."""
    before = count_page_faults_of_scripts(balancer)
    return matches_in_time(
        partial(count_page_faults_of_scripts, balancer),
        lambda count: count > before,
        what=f"a script of keepalived on {balancer} to end",
        within=seconds(within),
        every=0.1,
    )


def _await_packet(receiver: Balancer, protocol: int, within: float) -> bool:
    """Wait until a packet of this IP protocol arrives. A raw socket gets a copy, so keepalived still receives it."""
    receive_one = ("socat", "-u", f"IP4-RECVFROM:{protocol}", "/dev/null")
    result = receiver.try_run("timeout", str(math.ceil(within)), *receive_one, within=within + COMMAND_START)
    return result.code == 0
