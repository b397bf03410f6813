"""Leases the session's cluster to one scenario: steady state, a vhost of its own, then healing and steady state again.

Releasing the stack is part of the test's call phase, so a stack that does not recover fails that scenario.

A stack with ``needs_rebuild`` set is rebuilt before the next scenario. The flag is set before healing begins, and
cleared once the stack is back in steady state.
"""

from __future__ import annotations

import contextlib
import re
import traceback
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial

from pytest_rmqha.backends.clients.debug_log import warn_on_error
from pytest_rmqha.backends.common.accounts import ADMIN
from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.timeline import STEADY_STATE, EventKind
from pytest_rmqha.base.waiting import Budget, seconds
from pytest_rmqha.checkers.audit.logs import ENDED, name_crashes
from pytest_rmqha.errors import (
    FaultWithheld,
    HarnessError,
    InvariantNotUpheld,
    NoVerdict,
    StackNotUp,
    add_further_error,
    keep_unexplained_error,
)
from pytest_rmqha.execution.experiments.abnormal_state import find_single_copies
from pytest_rmqha.execution.experiments.failure_causes import explain_by_known_bugs, explain_unsteady_state
from pytest_rmqha.execution.overload import raise_if_out_of_memory
from pytest_rmqha.execution.safety import check_safety
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.verdict import LOGS, RECOVERS, Outcome
from pytest_rmqha.scenarios.diagnosis import add_diagnosis
from pytest_rmqha.scenarios.lease_state import LeaseState
from pytest_rmqha.scenarios.ordinary_clients import OrdinaryClients
from pytest_rmqha.scenarios.stage import LOAD_USER, Stage
from pytest_rmqha.stack.steady import ORDINARY_SUFFIX, VHOST_PREFIX
from pytest_rmqha.workload.session_wire import SessionWire

__all__ = ["ENDS_THE_SESSION", "LOGS", "Withdrawn", "explain_by_known_bugs", "lease"]

STEADY_BEFORE = seconds(60)
STEADY_AFTER = seconds(60)
STATISTICS_WITHIN = seconds(15)
"""The least time for steady state after a guard's repairs, which count against ``STEADY_AFTER``."""
SINGLE_POLL = seconds(0)
DELETE_ATTEMPTS = 3
MAX_NAME_IN_VHOST = 60
PUNCTUATION = re.compile(r"[^A-Za-z0-9]+")  # "_", "[" and "]" in "test_kill[rmq1]"
ENDS_THE_SESSION = (KeyboardInterrupt, SystemExit)


class Withdrawn(NoVerdict):
    """Ends a companion's lease without an audit. The lease of its lead is still open, and answers for the stack."""


@contextlib.contextmanager
def lease(
    stack: ManagedStack, name: str, chaos: Callable[[], Chaos], allowed_logs: Sequence[AllowedLog] = ()
) -> Iterator[Stage]:
    """Lease the stack to one scenario. Raise InvariantNotUpheld if it is not healthy within 60 s afterwards.

    However the scenario ends, the result of the safety checks is left in ``stage.lease.safety``.

    On an interrupt, evidence is saved, faults are healed and the vhost is deleted, as the stack may be kept. Recovery
    is not awaited, so the stack is marked for a rebuild. A second interrupt aborts this clean-up.
    """
    stack.leases += 1
    vhost = VHOST_PREFIX + PUNCTUATION.sub("-", name)[:MAX_NAME_IN_VHOST]
    _prepare(stack, name, vhost)
    started = stack.timeline.add(
        EventKind.SCENARIO_BEGIN,
        name,
        single_copies=find_single_copies(stack),
        vip=stack.topology.vip or "",
        brokers={broker.service: broker.address for broker in stack.topology.brokers},
    ).at
    stage = Stage(
        name=name,
        stack=stack,
        cluster=replace(stack.cluster, vhost=vhost),
        chaos=chaos(),
        started=started,
        lease=LeaseState(allowed_logs=tuple(allowed_logs)),
        ordinary_clients=_create_ordinary_clients(stack, vhost),
    )
    try:
        yield stage
    except Withdrawn:
        _withdraw(stack, stage, vhost)
        raise
    except BaseException as error:
        _end_aborted(stack, stage, vhost, error)
        raise
    else:
        _end_completed(stack, stage, vhost)
    finally:
        if stage.ordinary_clients:
            stage.ordinary_clients.stop()


def _create_ordinary_clients(stack: ManagedStack, vhost: str) -> OrdinaryClients | None:
    if stack.wire is None:
        return None
    cluster = replace(stack.cluster, vhost=vhost + ORDINARY_SUFFIX)
    # A companion's lease is open beside that of its lead, so each needs a session of its own.
    wire = SessionWire(stack.wire, cluster.vhost)
    return OrdinaryClients(stack, cluster, wire, create_vhost=partial(_make_vhost, stack))


def _prepare(stack: ManagedStack, name: str, vhost: str) -> None:
    """Wait for steady state, and create the scenario's vhost."""
    try:
        with stack.timeline.waiting(f"{STEADY_STATE} before"):
            stack.steady.wait(
                within=STEADY_BEFORE, error=StackNotUp, what=f"steady state before {name}", when="before the test"
            )
        _make_vhost(stack, vhost)
    except BaseException as error:
        stack.needs_rebuild = True
        if isinstance(error, StackNotUp):
            add_diagnosis(stack, error)
        raise


def _end_aborted(stack: ManagedStack, stage: Stage, vhost: str, error: BaseException) -> None:
    """End the lease of a scenario that raised ``error``. Raise only a failure that outweighs it."""
    stage.lease.is_broken_off = True
    stage.lease.aborted_by = error
    if isinstance(error, InvariantNotUpheld):
        add_diagnosis(stack, error, stage)
    _save_evidence(stack, stage.name, error if _is_failure(error) else None)

    try:
        if isinstance(error, ENDS_THE_SESSION):
            _abandon(stack, stage, vhost)
        else:
            _release(stack, stage, vhost)
    except Exception as failure:
        is_stack_failure = isinstance(failure, InvariantNotUpheld)
        if is_stack_failure and isinstance(error, Exception) and not isinstance(error, AssertionError):
            keep_unexplained_error(failure, error)
            raise failure from error  # a failure of the stack outweighs an error of the harness
        _share_diagnosis(error, failure)
        add_further_error(error, "The stack was also unhealthy afterwards", failure)


def _share_diagnosis(error: BaseException, audit_failure: Exception) -> None:
    """Give the lines of a failed recovery to the audit that found it again, so that reports show a single cause."""
    if not isinstance(error, InvariantNotUpheld) or not isinstance(audit_failure, InvariantNotUpheld):
        return
    if error.is_failed_recovery and audit_failure.check == RECOVERS and not audit_failure.locations:
        audit_failure.locations = error.locations


def _is_failure(error: BaseException) -> bool:
    """Withholding a fault is no failure, and neither is a skip. This layer cannot import pytest's class for that."""
    return not isinstance(error, FaultWithheld) and type(error).__name__ != "Skipped"


def _end_completed(stack: ManagedStack, stage: Stage, vhost: str) -> None:
    _save_evidence(stack, stage.name, error=None)
    try:
        _release(stack, stage, vhost)
        if failure := stage.chaos.background_failure:
            raise failure
        if missed := stage.chaos.missed:
            raise NoVerdict(f"the checks prove nothing, because a fault never took effect: {'; '.join(missed)}")
    except (InvariantNotUpheld, HarnessError) as error:
        _save_evidence(stack, stage.name, error)
        raise


def _save_evidence(stack: ManagedStack, name: str, error: BaseException | None) -> None:
    with warn_on_error("save the evidence"):
        text = "" if error is None else "".join(traceback.format_exception(error))
        stack.dump(name, text)


def _make_vhost(stack: ManagedStack, vhost: str) -> None:
    api = stack.cluster.any_answering().api
    try:
        api.put_vhost(vhost)
        for user in (ADMIN, LOAD_USER):
            api.put_permissions(vhost, user)
    except BaseException:
        with warn_on_error("delete the scenario's vhost"):
            api.delete_vhost(vhost)
        raise


def _release(stack: ManagedStack, stage: Stage, vhost: str) -> None:
    """Heal and audit the stack, and always delete the vhost, so that one failed scenario does not fail the next."""
    stack.needs_rebuild = True
    try:
        with _checking_safety(stage):
            with stage.clean_up:
                stage.chaos.heal_all()
            _audit(stack, stage)
    except BaseException:
        _try_to_delete_vhost(stack, vhost)
        raise
    try:
        _delete_vhost(stack, vhost)
    except BaseException:
        stack.needs_rebuild = True  # the next scenario would inherit its queues and policies
        raise
    stack.timeline.add(EventKind.SCENARIO_END, stage.name)


@contextlib.contextmanager
def _checking_safety(stage: Stage) -> Iterator[None]:
    """Run the safety checks after the block, however it ends, and store their result in ``stage.lease.safety``."""
    try:
        yield
    finally:
        stage.lease.safety = check_safety(stage)
        if not stage.is_disposable and any(verdict.outcome is Outcome.BROKEN for verdict in stage.lease.safety):
            stage.stack.needs_rebuild = True  # servers cannot be rebuilt, so they get no further fault


def _audit(stack: ManagedStack, stage: Stage) -> None:
    """Run every audit, even after one has failed, and decide whether the stack needs a rebuild."""
    failures = _collect_failures(lambda: _reset_load_client(stage))
    limit = STEADY_AFTER
    if guard := stack.guard:
        began = now()
        failures += _collect_failures(guard.after_heal)
        limit = max(STEADY_AFTER.minus(round(now() - began)), STATISTICS_WITHIN)
    if not stage.lease.is_discarded:
        failures += _collect_failures(lambda: _await_steady(stack, stage, limit))
    has_recovered = not (failures or stage.lease.is_discarded or stage.lease.is_broken_off or stage.chaos.stayed_down)
    failures += _collect_failures(lambda: stage.collect_ordinary_clients(has_recovered=has_recovered))
    stack.needs_rebuild = bool(failures) or stage.lease.is_rebuild_requested
    if guard:
        failures += _collect_failures(guard.after_scenario)
        if failures or stage.chaos.stayed_down:
            stack.needs_rebuild = True

    # These can fail the scenario, but leave the stack fit for the next one.
    failures += _collect_failures(
        lambda: _require_own_recovery(stack, stage),
        lambda: _check_watchers(stack, stage),
        lambda: _audit_logs(stack, stage),
    )
    if failures:
        raise _merge_failures(failures)


def _merge_failures(failures: Sequence[Exception]) -> Exception:
    """Return the first failure of the stack, or else the first error, with the others added as notes."""
    stack_failures = [error for error in failures if isinstance(error, InvariantNotUpheld)]
    worst = stack_failures[0] if stack_failures else failures[0]
    for error in failures:
        if error is not worst:
            add_further_error(worst, "Also", error)
    return worst


def _collect_failures(*audits: Callable[[], object]) -> list[Exception]:
    failures = []
    for audit in audits:
        try:
            audit()
        except Exception as error:
            failures.append(error)
    return failures


def _reset_load_client(stage: Stage) -> None:
    if stage.wire is not None:
        stage.wire.ask("reset", within=30)


def _require_own_recovery(stack: ManagedStack, stage: Stage) -> None:
    if stack.upkeep is None:
        return
    try:
        stack.upkeep.require_own_recovery(stage.started)
    except InvariantNotUpheld as error:
        error.check = RECOVERS
        error.subject = "only keepalived"
        error.locations = tuple(stack.suspects(error.symptoms))
        raise


def _check_watchers(stack: ManagedStack, stage: Stage) -> None:
    if stalled := stack.replace_stalled_watchers():
        stage.lease.is_timeline_incomplete = True
        raise HarnessError(f"the watcher of {', '.join(stalled)} stopped, so the timeline is incomplete")
    if stage.lease.is_timeline_incomplete:
        raise HarnessError("a watcher stopped during a shared fault, so the timeline is incomplete")


def _audit_logs(stack: ManagedStack, stage: Stage) -> None:
    allowed = (*stage.lease.allowed_logs, *stage.chaos.allowed_logs)  # a companion has the injector of its lead
    messages = stack.unexpected_logs(stage.started, allowed)
    if not messages:
        return
    error = InvariantNotUpheld(f"unexpected log messages: {'; '.join(messages)}")
    error.check = LOGS
    error.kinds = name_crashes(messages)
    if any(ENDED.search(message) for message in messages):
        try:
            raise_if_out_of_memory(stack.cluster.nodes, error)
        except NoVerdict:
            stack.needs_rebuild = True  # the engine remembers the kill, which must not excuse a later crash
            raise
        error.locations = tuple(stack.suspects([Symptom.CLUSTER_FORMATION]))
    raise error


def _try_to_delete_vhost(stack: ManagedStack, vhost: str) -> None:
    """Delete the vhost, or else ask for a rebuild."""
    try:
        _delete_vhost(stack, vhost)
    except Exception:  # no error here may hide the scenario's failure, and the rebuild removes the vhost too
        stack.needs_rebuild = True


def _delete_vhost(stack: ManagedStack, vhost: str) -> None:
    """Delete the vhost, in up to three attempts: a broker that has just restarted may be slow to answer."""
    for attempt in range(1, DELETE_ATTEMPTS + 1):
        try:
            with stack.timeline.waiting("the scenario's queues deleted"):
                _delete_vhost_once(stack, vhost)
        except HarnessError:
            if attempt == DELETE_ATTEMPTS:
                raise
        else:
            return


def _delete_vhost_once(stack: ManagedStack, vhost: str) -> None:
    """Delete the vhost, and any further vhosts of the scenario, which are named ``VHOST.something``."""
    stack.cluster.delete_vhosts(f"{vhost}.")
    stack.cluster.any_answering().api.delete_vhost(vhost)


def _await_steady(stack: ManagedStack, stage: Stage, limit: Budget) -> None:
    """Wait for steady state. A known RabbitMQ bug in a log is named in the failure, but does not excuse it."""
    steady = replace(stack.steady, aborted_vhost=stage.cluster.vhost) if stage.lease.is_broken_off else stack.steady
    if not stage.lease.judges_classic_queues:
        steady = replace(steady, with_classic_queues=False)
    if stage.is_companion:
        steady = replace(steady, covers_vhost=lambda vhost: vhost == stage.cluster.vhost)
    has_already_waited_in_vain = stage.lease.is_broken_off and stage.chaos.stayed_down
    within = SINGLE_POLL if has_already_waited_in_vain else limit

    try:
        with stack.timeline.waiting(f"{STEADY_STATE} afterwards"):
            steady.wait(
                within=within,
                error=InvariantNotUpheld,
                what=f"steady state after {stage.name}",
                when="after the test",
                may_end_early=_is_left_alone(stage),
            )
    except InvariantNotUpheld as error:
        explained = explain_unsteady_state(stack, stage, error)
        explained.check = RECOVERS
        if explained is error:
            raise
        raise explained from error

    if not stage.lease.judges_classic_queues:
        _await_classic_queues(stack, stage, within)


def _is_left_alone(stage: Stage) -> bool:
    """Return whether no application can drain a queue, and no watchdog of a server can restart a broker."""
    return stage.is_disposable and not stage.applications


def _await_classic_queues(stack: ManagedStack, stage: Stage, within: Budget) -> None:
    """Ask for a rebuild unless classic queues recover. They cannot fail this scenario, but the next one needs them."""
    try:
        what = "classic queues to recover"
        stack.steady.wait(within=within, error=StackNotUp, what=what, may_end_early=_is_left_alone(stage))
    except StackNotUp as error:
        note = f"classic queues are not judged here; the stack is rebuilt: {error}"
        stack.timeline.add(EventKind.NOTE, stage.name, note)
        stage.request_rebuild()


def _withdraw(stack: ManagedStack, stage: Stage, vhost: str) -> None:
    """Make the safety checks, and remove the scenario's clients and queues."""
    try:
        with _checking_safety(stage), stage.clean_up:
            _reset_load_client(stage)
    finally:
        _try_to_delete_vhost(stack, vhost)
    stack.timeline.add(EventKind.SCENARIO_END, stage.name)


def _abandon(stack: ManagedStack, stage: Stage, vhost: str) -> None:
    """Heal and delete the vhost without waiting for steady state, as no scenario follows."""
    stack.needs_rebuild = True
    try:
        with _checking_safety(stage), stage.clean_up:
            stage.chaos.heal_all()
    finally:
        with warn_on_error("delete the scenario's vhost"):
            _delete_vhost_once(stack, vhost)
