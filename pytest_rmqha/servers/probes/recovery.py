"""Checks that real servers serve again after a fault without any help, and protects them if they do not."""

from __future__ import annotations

import math
from dataclasses import dataclass, replace

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import Budget, poll_until, seconds
from pytest_rmqha.checkers.verdict import is_accepted, judge
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.protocols import RECONNECT_PAUSE
from pytest_rmqha.scenarios.checks import check, check_time
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.workload.workload import Workload

GIVEN_UP = ("dead", "failed")  # the states in which systemd will not start a unit by itself
PROBLEMS_SHOWN = 3


def allow_for_reconnection(boot_limit: Budget) -> Budget:
    """Add the run's own pause between two attempts to connect, which must not count against the host."""
    return replace(boot_limit, stated=boot_limit.stated + RECONNECT_PAUSE)


def judge_recovery(stage: Stage, verdicts: list[Verdict]) -> None:
    """Judge the verdicts. A failure prevents further faults and starts the units, so that the servers serve again."""
    if any(verdict.outcome is Outcome.BROKEN and not is_accepted(verdict) for verdict in verdicts):
        stage.report_no_recovery()
        stage.clean_up.callback(stage.manager.start_stopped_units)
    judge(*verdicts)


@dataclass(frozen=True)
class HostRecovery:
    """What still keeps a host from serving."""

    stopped_units: list[str]  # a description of each unit that systemd has given up on
    problems: list[str]  # why the stack is unhealthy; read only if no unit is stopped

    def is_decided(self) -> bool:
        """Return whether there is nothing to wait for: a unit will never start, or the stack is healthy."""
        return bool(self.stopped_units) or not self.problems


def read_recovery(stage: Stage, units: list[tuple[str, str]]) -> HostRecovery:
    """Read the state of the units, each given as its service and program, and then that of the stack."""
    stopped_units = describe_stopped_units(stage, units)
    if stopped_units:
        return HostRecovery(stopped_units, problems=[])

    # A check of the whole stack sends dozens of commands and requests, which would slow the boot that is being timed.
    problems = describe_silent_brokers(stage, {service for service, _program in units})
    if not problems:
        problems = [problem.text for problem in stage.stack.steady.problems()]
    return HostRecovery(stopped_units=[], problems=problems)


def describe_silent_brokers(stage: Stage, services: set[str]) -> list[str]:
    descriptions = []
    for node in stage.cluster.nodes:
        if node.service in services:
            try:
                node.view()
            except (HarnessError, KeyError) as error:
                descriptions.append(f"{node} does not answer: {error}")
    return descriptions


def check_serves_again(stage: Stage, services: tuple[str, ...], limit: Budget, event: str, remedy: str) -> Verdict:
    """Wait until the stack is healthy without any help, or until systemd has given up on one of the host's units."""
    began = clock.now()
    manager = stage.manager
    host = services[0]
    units = []
    for service in services:
        units += [(service, program) for program in manager.list_programs(service)]

    what = f"{host} to serve again by itself"
    with stage.timeline.waiting(what):
        recovery = poll_until(
            lambda: read_recovery(stage, units),
            HostRecovery.is_decided,
            what=what,
            within=limit,
            every=0.5,
            ignore=(HarnessError,),
        )
    if recovery.stopped_units:
        stopped_units = " and ".join(recovery.stopped_units)
        verdict = check("units_start_by_themselves", False, f"on {host}, {stopped_units} after {event}")
        return add_fix(verdict, f"Correct the unit on {host}: {remedy}.")

    took = math.inf if recovery.problems else clock.now() - began
    detail = "; ".join(recovery.problems[:PROBLEMS_SHOWN])
    return check_time("serves_again", took, limit, host, f"serve again after {event}", detail=detail)


def describe_stopped_units(stage: Stage, units: list[tuple[str, str]]) -> list[str]:
    descriptions = []
    for service, program in units:
        name, state, _ = stage.manager.describe_unit(service, program)
        if state in GIVEN_UP:
            condition = "not started" if state == "dead" else state
            descriptions.append(f"{name} is {condition}")
    return descriptions


def add_fix(verdict: Verdict, fix: str) -> Verdict:
    return replace(verdict, fix=fix) if verdict.outcome is Outcome.BROKEN else verdict


def await_successor(stage: Stage, balancer: Balancer, limit: Budget) -> tuple[Balancer | None, float]:
    """Return the only holder of the VIP once that is another balancer, and the seconds until then."""
    began = clock.now()
    try:
        successor = stage.vip.await_successor(balancer, within=limit)
    except InvariantNotUpheld:
        return None, math.inf
    return successor, clock.now() - began


def check_clients_are_served(workload: Workload, holder: str) -> Verdict:
    try:
        workload.await_progress(within=seconds(15), deliveries=False)
    except InvariantNotUpheld as error:
        return check(
            "its_clients_are_served",
            False,
            f"{holder} holds the VIP, but {error.args[0]}",
            timed=True,
            severity=Severity.OUTAGE,
        )
    return check("its_clients_are_served", True, f"clients were served through {holder}")
