"""Judges and describes the steps of a rollout or an upgrade."""

from collections.abc import Sequence
from dataclasses import replace

from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.checkers.availability.availability import gaps_under_load
from pytest_rmqha.checkers.availability.vip import TRANSITION, Window, one_holder_outside_transitions
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.findings.notes import format_count, format_list
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.objectives import BALANCER_FAILOVER, BROKER_KILL
from pytest_rmqha.results.runbook import RunbookStep
from pytest_rmqha.rollout.steps import PROXIES, RolloutStep
from pytest_rmqha.rollout.traffic import Backlog
from pytest_rmqha.scenarios.checks import check
from pytest_rmqha.scenarios.oracle import build_availability_checkers
from pytest_rmqha.workload.history import PROBER, History

PROBLEMS_SHOWN = 5


def leave_undecided(name: str, reason: str) -> Verdict:
    """Return the verdict of a check that has no evidence. Unlike ``require``, it lets the other checks be judged."""
    return Verdict(Outcome.UNDECIDED, name, f"not measured: {reason}")


def check_backlogs(backlogs: Sequence[Backlog]) -> Verdict:
    """Check that each filled queue took its backlog: a message that was never confirmed cannot be found lost."""
    name = "each_queue_held_a_backlog"
    shortfalls = [
        f"{backlog.queue} confirmed {backlog.confirmed}, expected at least {backlog.required}"
        for backlog in backlogs
        if not backlog.is_evidence
    ]
    if shortfalls:
        return leave_undecided(name, describe_missing_backlog(format_list(shortfalls, PROBLEMS_SHOWN, "; ")))
    if not backlogs:
        cause = "the limits of every filled queue allowed it to drop messages"
        return leave_undecided(name, describe_missing_backlog(cause))

    messages = format_count(sum(backlog.confirmed for backlog in backlogs), "confirmed message")
    return check(name, True, f"{format_count(len(backlogs), 'queue')} held a backlog of {messages}")


def describe_missing_backlog(cause: str) -> str:
    return f"too few messages were waiting: {cause}. Check the queue's limits and bindings in the deployed files"


def find_worst(verdicts: Sequence[Verdict]) -> Verdict:
    """Return the verdict with the worst outcome and, among those, the longest time."""
    return max(verdicts, key=lambda verdict: (verdict.outcome, verdict.measured or 0))


def choose_situation(step: RolloutStep) -> str:
    """Return the situation whose time limits apply to the step."""
    return BALANCER_FAILOVER if step.phase == PROXIES else BROKER_KILL


def check_service(
    history: History, events: Sequence[Event], window: Window, budget: Budgets, situation: str
) -> list[Verdict]:
    """Check the outages and, if there is a VIP, its holders during one step."""
    of_step = _select_step(history, window)
    verdicts = [checker(of_step) for checker in build_availability_checkers(budget, situation)]
    has_vip = any(event.kind == EventKind.VIP for event in events)
    if has_vip:
        unheld = budget.of(BALANCER_FAILOVER, "failover")
        verdicts.append(one_holder_outside_transitions(events, TRANSITION, window=window, unheld=unheld))
    return verdicts


def _select_step(history: History, window: Window) -> History:
    """Return the history of a step. If it has refused every probe, the last one before it shows that there is a way."""
    of_step = history.during(*window)
    began, _ = window
    served = [connect for connect in history.connects if connect.role == PROBER and connect.ok]
    earlier = [connect for connect in served if connect.at < began]
    if not earlier or not set(served).isdisjoint(of_step.connects):
        return of_step
    return replace(of_step, connects=(max(earlier, key=lambda connect: connect.at), *of_step.connects))


def to_runbook(step: RolloutStep) -> RunbookStep:
    """Return what an operator has to do for this step."""
    written_files = [file.target or file.name for file in step.files]
    deleted_files = [f"{path} (delete)" for path in step.removed]
    return RunbookStep(action=str(step), files=(*written_files, *deleted_files), commands=step.commands)


def add_client_costs(entry: RunbookStep, history: History, window: Window) -> RunbookStep:
    """Add the longest outage and the number of reconnected clients to an entry of the runbook."""
    reconnected_clients = {connect.role for connect in history.during(*window).connects} - {PROBER}
    return replace(entry, outage=measure_outage(history, window), dropped=len(reconnected_clients))


def measure_outage(history: History, window: Window) -> float:
    """Return the seconds of the longest stall of a publisher or a consumer that began in the window."""
    history = history.during(*window)
    gaps = (*gaps_under_load(history, "publish"), *gaps_under_load(history, "deliver"))
    _, ended_at = history.window
    return max((min(gap.end, ended_at) - gap.start for gap in gaps), default=0.0)
