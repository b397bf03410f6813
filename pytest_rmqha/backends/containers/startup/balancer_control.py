"""Confirms before the first fault that keepalived's scripts work in the copy; ``balancer_gaps`` has the rules."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from pydantic import TypeAdapter

from pytest_rmqha.backends.containers.differences.balancer_gaps import find_gaps
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.members.member_files import copy_files
from pytest_rmqha.backends.containers.network.hosts import SWITCH
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.base.waiting import await_match, matches_in_time, seconds
from pytest_rmqha.errors import HarnessError, StackNotUp
from pytest_rmqha.model.findings.stored_differences import StoredAsMissingPart

GAPS_FILE = "/run/rmqha/gaps.json"
"""The switch keeps the gaps here, for a run that reuses the stack."""
_GAPS = TypeAdapter(list[StoredAsMissingPart])


def confirm_scripts(stack: Parts, check: Callable[[], None]) -> None:
    """Record the balancers' gaps, and replace each check that has one. ``check`` may raise to end the wait."""
    upkeep = stack.upkeep
    if upkeep is None or stack.vip is None:
        return
    # A check may rightly fail until the brokers are up, and HAProxy has noticed that.
    without_vip = replace(stack.steady, vip=None, other_vips=(), is_starting=True)
    without_vip.wait(
        within=seconds(60), error=StackNotUp, what="HAProxy to be healthy", check=check, may_end_early=True
    )
    upkeep.start_stopped()

    if upkeep.gap_finders and stack.configuration is stack.tested.configuration:
        matches_in_time(
            lambda: [name for finder in upkeep.gap_finders for name in finder.list_unconfirmed_checks()],
            lambda unconfirmed: not unconfirmed,
            what="keepalived's checks to pass",
            within=seconds(stack.vip.readiness.longest_recovery),
            ignore=(HarnessError,),
        )
        replaced_before = stack.replaced_checks
        upkeep.add_gaps(find_gaps(upkeep.gap_finders))
        upkeep.record_missing_programs()
        if stack.replaced_checks != replaced_before:
            _restart_with_replaced_checks(stack)

    gaps = [part for part in stack.missing_parts if not part.broker_version]
    if gaps:
        stack.engine.put(SWITCH, [FileToPut(GAPS_FILE, _GAPS.dump_json(gaps))])


def _restart_with_replaced_checks(stack: Parts) -> None:
    copy_files(stack, only=[balancer.service for balancer in stack.balancers])
    for balancer in stack.balancers:
        if balancer.runs("keepalived"):
            balancer.signal("keepalived", "TERM")
    await_match(
        lambda: [balancer for balancer in stack.balancers if balancer.runs("keepalived")],
        lambda running: not running,
        what="keepalived to stop",
        within=seconds(10),
    )
    for balancer in stack.balancers:
        balancer.boot("keepalived")


def restore_gaps(stack: Parts) -> None:
    """Take over the gaps that were found when a kept stack was started."""
    if stack.upkeep is not None and stack.engine.holds(SWITCH, GAPS_FILE):
        stack.upkeep.add_gaps(_GAPS.validate_json(stack.engine.read(SWITCH, GAPS_FILE)))
