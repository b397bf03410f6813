"""Checks a failover of the VIP, and the service of its clients. No check blames a line that the fault rules out."""

from __future__ import annotations

from pytest_rmqha.base.text.location import Diagnosis
from pytest_rmqha.base.waiting import with_grace
from pytest_rmqha.checkers.availability.vip import TRANSITION, one_holder_outside_transitions
from pytest_rmqha.checkers.verdict import verify
from pytest_rmqha.faults.fault import FaultKind
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.objectives import BALANCER_FAILOVER, BROKER_KILL
from pytest_rmqha.probes.vip.vip_moves import (
    VipFailover,
    omit_fail_back,
)
from pytest_rmqha.scenarios.checks import Diagnoser, blame, check, check_time, combine_diagnoses, rule_out
from pytest_rmqha.scenarios.oracle import (
    STALL_SYMPTOMS,
    build_checkers,
    build_connection_checker,
)
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.workload.history import History


def check_vip_moved_once(stage: Stage, failover: VipFailover) -> Verdict:
    """Check the number of moves. Who made a further one decides what is suspect; none points to the takeover."""
    reason = f"the VIP had {format_count(failover.moves, 'interruption')}; expected exactly 1 failover"
    diagnosis = None
    if failover.moves < 1:
        diagnosis = _diagnose_takeover(stage, failover)
    elif failover.moves > 1:
        diagnose = build_diagnoser(stage)
        if not failover.has_old_holder_returned:
            diagnose = rule_out(diagnose, Symptom.PREEMPTION)
        diagnosis = diagnose(Symptom.RETURN, host=failover.old_holder.service)
        if len(failover.successors) > 1:
            reason += f", but {' and '.join(failover.successors)} each took it"
            diagnosis = combine_diagnoses([diagnosis, diagnose(Symptom.RIVAL_STANDBYS)])
    return check("the_vip_moves_once", failover.moves == 1, reason, diagnosis, timed=True, severity=Severity.OUTAGE)


def check_vip_moved_in_time(stage: Stage, failover: VipFailover) -> Verdict:
    """Check that another balancer held the VIP within the limit for the fault."""
    limit = stage.limit("failover")
    diagnosis = _diagnose_takeover(stage, failover)
    return check_time("the_vip_is_taken_over", failover.took, limit, "the VIP", "fail over", diagnosis=diagnosis)


def check_vip_had_one_holder(stage: Stage, failover: VipFailover) -> Verdict:
    """Check that the VIP had exactly one holder, except while it moved."""
    verdict = check_holders(stage, failover)
    # A late takeover explains a time without a holder. Any other wrong number of holders points to VRRP itself.
    if _is_late(stage, failover):
        return blame(verdict, _diagnose_takeover(stage, failover))
    return blame(verdict, build_diagnoser(stage)(Symptom.ONE_HOLDER))


def check_holders(stage: Stage, failover: VipFailover) -> Verdict:
    """Make that check without a diagnosis.

    The reference configuration must move the VIP within one transition. A user's may leave it without a holder for as
    long as the failover may take.
    """
    unheld = None if stage.budget.objectives.is_reference else with_grace(stage.limit("failover"))
    return one_holder_outside_transitions(failover.events, TRANSITION, window=failover.window, unheld=unheld)


def verify_clients_recovered(stage: Stage, history: History, failover: VipFailover | None) -> None:
    """Verify that clients lost nothing, and were served again within the limits of a balancer's failover.

    ``failover`` is None if the VIP did not have to move. A late one explains the clients' wait, so what HAProxy does
    with a connection is then not suspect.
    """
    is_late = False
    if failover is not None:
        is_late = _is_late(stage, failover)
        history = omit_fail_back(stage, history, failover.old_holder)

    budget = stage.budget
    diagnose = build_diagnoser(stage)
    further = STALL_SYMPTOMS[BROKER_KILL] if has_killed_broker(stage) else ()
    stall_symptoms = [Symptom.TAKE_OVER, *further]
    symptoms = stall_symptoms if is_late else [Symptom.TAKE_OVER, Symptom.CONNECTIONS_SERVED, *further]
    served = build_connection_checker(budget, BALANCER_FAILOVER, diagnose, symptoms=symptoms)
    verify(history, *build_checkers(budget, BALANCER_FAILOVER, diagnose, symptoms=stall_symptoms), served)


def build_diagnoser(stage: Stage) -> Diagnoser:
    """Return a diagnoser that blames no line which the latest fault rules out."""
    return rule_out(stage.diagnose, *stage.chaos.confirmed[-1].rules_out)


def has_killed_broker(stage: Stage) -> bool:
    """Return whether the latest fault has struck a whole host that also runs a broker."""
    fault = stage.chaos.confirmed[-1]
    addresses = {balancer.address for balancer in stage.balancers if balancer.service in fault.targets}
    return FaultKind.HOST in fault.kinds and any(node.address in addresses for node in stage.cluster.nodes)


def _is_late(stage: Stage, failover: VipFailover) -> bool:
    return failover.took >= stage.limit("failover").seconds


def _diagnose_takeover(stage: Stage, failover: VipFailover) -> Diagnosis | None:
    diagnose = build_diagnoser(stage)
    slow_host = failover.slow_host if _is_late(stage, failover) else None
    return diagnose(Symptom.TAKE_OVER, host=slow_host)
