"""Finds the outages that only the repair of a fault ended. Their length says how long the run waited, and no more.

That takes two pieces of evidence. A client was still waiting when the fault was repaired (see ``metrics.gaps``), and
the stack had used up the time of a promise by then, or had shown that waiting could not help. The first alone is also
seen on a sound stack, if a fault is repaired in the middle of a failover, or if a scenario expects no service. No
outcome or figure is changed here.

If the run repaired the fault before the stack's own timers had run out, the outage is only a lower limit.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import chain

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.results.metrics.gaps import SHORTEST_WAIT_FOR_REPAIR
from pytest_rmqha.results.metrics.milestones import outages
from pytest_rmqha.results.model import (
    CONNECTION_CHECKS,
    FAILED,
    NO_RECOVERY,
    STALL_CHECKS,
    Check,
    FaultOutage,
    Manifest,
    ScenarioRecord,
)
from pytest_rmqha.results.verdict.worst_outages import is_cluster_restart
from pytest_rmqha.scenarios.catalogue import PROMISE
from pytest_rmqha.workload.history import History

SAME_STALL = 1.0
"""Seconds by which the figures of two clients may differ for one outage."""
SAME_OUTAGE = 3.0
"""Seconds by which the waits of publishers, consumers and new clients may differ for one outage."""


def add_waits(
    faults: Sequence[FaultOutage], histories: Sequence[History], events: Sequence[Event]
) -> list[FaultOutage]:
    """Return the faults of an experiment, each with the longest waits until its repair in any of the workloads."""
    updated = [replace(fault, waited_until_repair=0.0) for fault in faults]
    for history in histories:
        is_hopeless = _is_recovery_ruled_out(history, events)
        for index, outage in enumerate(outages(history, events)[: len(faults)]):
            waited = round(outage.waited_until_repair, 3)
            if waited > _read_wait(updated[index]):
                updated[index] = replace(updated[index], waited_until_repair=waited, needed_repair=is_hopeless)
            refused = round(outage.refused_until_repair, 3)
            if refused > updated[index].refused_until_repair:
                updated[index] = replace(updated[index], refused_until_repair=refused)

    cut_short = {event.subject for event in events if event.data.get("cut_short")}
    ended_by_run = {event.subject for event in events if event.data.get("ends_outage")}  # some time after the heal
    for index, fault in enumerate(updated):
        has_waited_for_heal = bool(fault.waited_until_repair or fault.refused_until_repair)
        if fault.fault in ended_by_run or (fault.fault in cut_short and has_waited_for_heal):
            updated[index] = replace(fault, needed_repair=False, is_lower_limit=True)

    repaired_by_run = {event.subject for event in events if event.data.get("needed_repair")}
    return [replace(fault, needed_repair=True) if fault.fault in repaired_by_run else fault for fault in updated]


def _is_recovery_ruled_out(history: History, events: Sequence[Event]) -> bool:
    """Return whether a wait ended early during a fault, as for a queue whose only broker is down."""
    times = [event.at for event in events if event.data.get("rules_out_recovery")]
    return any(fault.start <= at <= fault.end for fault in history.faults for at in times)


def mark_run(manifest: Manifest) -> Manifest:
    """Return the manifest with ``needed_repair`` set on its faults, tests and checks."""
    faults_by_experiment = {}
    for experiment, faults in manifest.outages.items():
        tests = [record for record in manifest.scenarios if record.measured.experiment == experiment]
        faults_by_experiment[experiment] = mark_faults(faults, tests)
    if not any(fault.needed_repair or fault.is_lower_limit for fault in chain(*faults_by_experiment.values())):
        return manifest

    records = []
    for record in manifest.scenarios:
        records.append(mark_test(record, faults_by_experiment.get(record.measured.experiment, ())))
    return manifest.model_copy(update={"scenarios": records, "outages": faults_by_experiment})


def mark_faults(faults: Sequence[FaultOutage], tests: Sequence[ScenarioRecord]) -> list[FaultOutage]:
    """Return the faults of an experiment with ``needed_repair`` set, given the tests that have judged it."""
    # A campaign stores the faults of one episode, but the checks of all.
    promises = [test for test in tests if test.kind == PROMISE and not test.campaign]
    return [replace(fault, needed_repair=True) if _needed_repair(fault, promises) else fault for fault in faults]


def mark_test(record: ScenarioRecord, faults: Sequence[FaultOutage]) -> ScenarioRecord:
    """Return the record with ``needed_repair`` and ``is_lower_limit`` set, given its experiment's marked faults."""
    if cut_short := [fault for fault in faults if fault.is_lower_limit]:
        checks = tuple(_mark_lower_limit(check, cut_short) for check in record.checks)
        record = replace(record, checks=checks, measured=replace(record.measured, is_lower_limit=True))
    unrecovered = find_unrecovered(faults)
    if not unrecovered:
        return record
    checks = tuple(_mark_check(check, unrecovered) for check in record.checks)
    return replace(record, checks=checks, measured=replace(record.measured, needed_repair=True))


def mark_starved_checks(record: ScenarioRecord, faults: Sequence[FaultOutage]) -> ScenarioRecord:
    """Return the record with ``needed_repair`` set as if a starved machine had excused none of its checks."""
    if not any(check.blames_machine for check in record.checks):
        return record
    unexcused = replace(record, checks=tuple(map(_withdraw_excuse, record.checks)))
    marked = mark_test(unexcused, mark_faults(faults, [unexcused]))
    checks = []
    for check, marked_check in zip(record.checks, marked.checks, strict=True):
        excused = replace(check, needed_repair=marked_check.needed_repair, is_lower_limit=marked_check.is_lower_limit)
        checks.append(excused if check.blames_machine else check)
    return replace(record, checks=tuple(checks))


def _withdraw_excuse(check: Check) -> Check:
    return replace(check, outcome="failed", value=check.excused_value) if check.blames_machine else check


def find_unrecovered(faults: Sequence[FaultOutage]) -> list[FaultOutage]:
    return [fault for fault in faults if fault.needed_repair]


def _mark_check(check: Check, unrecovered: Sequence[FaultOutage]) -> Check:
    if check.needed_repair or not any(quotes_outage(check, fault) for fault in unrecovered):
        return check
    return replace(check, needed_repair=True, message=f"{NO_RECOVERY}: {check.message}")


def _mark_lower_limit(check: Check, cut_short: Sequence[FaultOutage]) -> Check:
    is_lower_limit = any(quotes_outage(check, fault) or _failed_for_outage(check, fault) for fault in cut_short)
    return replace(check, is_lower_limit=is_lower_limit)


def _failed_for_outage(check: Check, fault: FaultOutage) -> bool:
    """Return whether the check has failed for the length of an outage that began only after the fault's heal."""
    if check.outcome != FAILED or check.unit != "s" or check.value is None or _read_wait(fault):
        return False
    return abs(check.value - fault.seconds) <= SAME_OUTAGE


def quotes_outage(check: Check, fault: FaultOutage) -> bool:
    """Return whether the value of the check is a client's wait for the repair of this fault."""
    if check.value is None:
        return False
    # A wait that had not ended when the workload did has no metric.
    is_about_connecting = check.metric == "connecting" or check.name in CONNECTION_CHECKS
    is_failure_to_connect = is_about_connecting and check.outcome == FAILED
    if is_failure_to_connect and fault.refused_until_repair:
        return check.value >= fault.refused_until_repair - SAME_STALL

    waited = _read_wait(fault)
    is_wait = check.name in STALL_CHECKS or is_failure_to_connect
    return is_wait and waited > 0 and waited - SAME_STALL <= check.value <= fault.seconds + SAME_STALL


def _needed_repair(fault: FaultOutage, promises: Sequence[ScenarioRecord]) -> bool:
    waited = max(_read_wait(fault), fault.refused_until_repair)
    if waited < SHORTEST_WAIT_FOR_REPAIR or fault.is_lower_limit or is_cluster_restart(promises):
        return False

    checks: list[Check] = []
    for promise in promises:
        checks.extend(promise.checks)
    return any(_has_run_out(check, waited) for check in checks) or any(map(_has_given_up, promises))


def _read_wait(fault: FaultOutage) -> float:
    """Return the seconds for which a client had waited at the repair."""
    return fault.waited_until_repair or 0.0


def _has_run_out(check: Check, waited: float) -> bool:
    """Return whether the check failed on a time limit for service that was over after ``waited`` seconds."""
    is_time_limit = check.unit == "s" and not check.is_minimum and not check.is_about_recovery_point
    if check.outcome != FAILED or not is_time_limit or check.severity not in (None, Severity.OUTAGE):
        return False
    if check.value is None:  # the scenario gave up, which it does before the limit if waiting cannot help
        return True
    return check.limit is not None and waited >= check.limit


def _has_given_up(record: ScenarioRecord) -> bool:
    """Return whether a wait of the scenario itself ran out, as opposed to a check or an audit that failed."""
    error = record.exception
    if error is None or error.check or error.repeats_check:
        return False
    return error.type == "InvariantNotUpheld"
