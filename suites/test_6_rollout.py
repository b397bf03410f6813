"""Chapter 6, planned maintenance: the rollout of a change to the running stack (``--rmq-rollout``)."""

from collections.abc import Sequence
from dataclasses import replace

import pytest
from experiments.maintenance.rollout import MAX_HOLD, Backlog, Pass, RolloutAndRollback, StepResult, roll_out_and_back

from pytest_rmqha.checkers.availability import gaps_under_load
from pytest_rmqha.checkers.vip import TRANSITION
from pytest_rmqha.results.model import RunbookStep
from pytest_rmqha.rollout.state import StateComparison
from pytest_rmqha.rollout.steps import BROKERS, PROXIES
from pytest_rmqha.session.notes import add_runbook
from pytest_rmqha.testing import (
    BALANCER_FAILOVER,
    BROKER_KILL,
    KNOWN_RISK,
    NOT_TESTED,
    TESTED,
    Budgets,
    Diagnosis,
    Note,
    Outcome,
    Verdict,
    blame,
    build_checkers,
    check,
    format_count,
    format_list,
    judge,
    nothing_confirmed_is_lost,
    one_holder_outside_transitions,
    require,
)
from pytest_rmqha.testing.oracle import UNIVERSAL
from pytest_rmqha.workload.history import PROBER

pytestmark = [pytest.mark.rmq_requires("rollout", "majority", "all_disc"), pytest.mark.rmq_fresh_cluster]

BY_HAND = "An import neither deletes anything nor alters an existing queue or exchange, so this needs a step by hand"


@pytest.mark.rmq_scenario("R7")
def test_every_step_of_the_rollout_keeps_the_service(rmq_observe, rmq_budget, rmq_note, request):
    """New files are applied under load: the definitions, then each changed proxy (standby first), then each broker.
    Each step must end healthy, within the outage limits and with one VIP holder; no confirmed message may be lost."""
    seen = rmq_observe(roll_out_and_back)

    add_runbook(request.node, *(describe_step(seen, one) for one in seen.forward.outcomes))
    rmq_note(*seen.notes, *list_short_holds(seen.forward))
    standard = seen.history.only(lambda name: name in seen.standard_streams)
    safety = nothing_confirmed_is_lost(seen.history), *(checker(standard) for checker in UNIVERSAL[1:])
    judge(*check_steps(seen, seen.forward, rmq_budget, "rollout"), *safety, check_backlogs(seen.backlogs))


@pytest.mark.rmq_scenario("R10")
def test_the_rollout_ends_like_a_fresh_boot(rmq_observe, rmq_note):
    """After new files are applied host by host, the running settings and definitions must match a fresh boot of them."""
    seen = rmq_observe(roll_out_and_back)

    require(seen.applied is not None, "the rollout stopped before its end (R7)")
    rmq_note(*list_compared(seen.forward, seen.applied))
    judge(check_applied(seen.applied))


@pytest.mark.rmq_scenario("R11")
def test_every_step_of_the_rollback_keeps_the_service(rmq_observe, rmq_budget, rmq_note, request):
    """After a rollout, the old files are restored under load: each changed broker, each proxy, then the definitions.
    Each step must end healthy and, if the rollout was complete, stay within the outage limits with one VIP holder."""
    seen = rmq_observe(roll_out_and_back)

    add_runbook(request.node, *(describe_step(seen, one) for one in seen.back.outcomes))
    if left := seen.restored and seen.restored.differences:
        rmq_note(Note(KNOWN_RISK, f"the rollback does not restore this. {BY_HAND}", tuple(map(str, left))))
    if seen.forward.state is None:  # the outage of the failed step lasts into its rollback
        rmq_note(Note(NOT_TESTED, "the outages of the rollback, which undid only the steps up to the failed one"))
        judge(check_healthy(seen.back, "rollback"))
    else:
        judge(*check_steps(seen, seen.back, rmq_budget, "rollback"))


def check_backlogs(backlogs: Sequence[Backlog]) -> Verdict:
    """Check that each filled queue took its backlog: a message that was never confirmed cannot be found lost."""
    name = "each_queue_held_a_backlog"
    short = [
        f"{b.queue} confirmed {b.confirmed}, expected at least {b.required}" for b in backlogs if not b.is_evidence
    ]
    if short or not backlogs:
        found = format_list(short, 5, "; ") or "the limits of every filled queue allowed it to drop messages"
        advice = "Check the queue's limits and bindings in the deployed files"
        return Verdict(Outcome.UNDECIDED, name, f"not measured: too few messages were waiting: {found}. {advice}")
    messages = format_count(sum(one.confirmed for one in backlogs), "confirmed message")
    return check(name, True, f"{format_count(len(backlogs), 'queue')} held a backlog of {messages}")


def check_applied(found: StateComparison) -> Verdict:
    name = "the_change_is_applied"
    compared = (
        f"compared: {format_count(len(found.changed), 'change')}, "
        f"{format_count(len(found.same_settings), 'unchanged setting')} and "
        f"the existence of {format_count(len(found.same_objects), 'unchanged object')}"
    )
    if found.differences:
        listed = format_list(found.differences, 5, "; ")
        advice = f". {BY_HAND}" if any("section" in (one.found or ()) for one in found.differences) else ""
        return check(
            name, False, f"a fresh boot of the new files differs from the end state: {listed} ({compared}){advice}"
        )
    if found.unread:
        reason = f"the running settings of {format_list(found.unread)} could not be read; check that rabbitmqctl eval works there"
        return Verdict(Outcome.UNDECIDED, name, f"not measured: {reason} ({compared})")
    if not (found.changed or found.same_settings or found.same_objects):
        return Verdict(Outcome.UNDECIDED, name, "not measured: the stack reported nothing that could be compared")
    return check(name, True, f"the stack has the state that a fresh boot of the new files gives it ({compared})")


def list_compared(run: Pass, found: StateComparison) -> list[Note]:
    proxies = tuple(one.step.member for one in run.outcomes if one.step.phase == PROXIES)
    brokers = tuple(one.step.member for one in run.outcomes if one.step.phase == BROKERS and not found.changed)
    notes = (
        Note(TESTED, "changes with the new files, and was compared with a fresh boot", found.changed),
        Note(NOT_TESTED, "differs on every boot, so it was not compared", found.varying),
        Note(NOT_TESTED, "the running settings of a proxy, other than the servers of HAProxy", proxies),
        Note(NOT_TESTED, "the effect of the change, which alters none of the settings that were compared", brokers),
    )
    return [note for note in notes if note.names]


def check_healthy(run: Pass, name: str) -> Verdict:
    stop, steps = run.describe_stop(name), format_count(len(run.outcomes), "step")
    reason = stop or f"the stack was healthy after each step of the {name} ({steps})"
    return check(
        "every_step_leaves_the_stack_healthy", not stop, reason, Diagnosis(run.outcomes[-1].step.locations), timed=True
    )


def check_steps(seen: RolloutAndRollback, run: Pass, budget: Budgets, name: str) -> tuple[Verdict, ...]:
    """Judge each step under the limits of its kind, and return the worst verdict of each check."""
    by_check = zip(*(check_step(seen, outcome, budget) for outcome in run.outcomes), strict=True)
    return check_healthy(run, name), *(max(same, key=lambda v: (v.outcome, v.measured or 0)) for same in by_check)


def check_step(seen: RolloutAndRollback, outcome: StepResult, budget: Budgets) -> list[Verdict]:
    situation = BALANCER_FAILOVER if outcome.step.phase == PROXIES else BROKER_KILL
    history = seen.history.during(*outcome.window)
    verdicts = [checker(history) for checker in build_checkers(budget, situation)[len(UNIVERSAL) :]]
    if any(event.kind == "vip" for event in seen.events):
        unheld = budget.of(BALANCER_FAILOVER, "failover")
        verdicts.append(one_holder_outside_transitions(seen.events, TRANSITION, window=outcome.window, unheld=unheld))
    diagnosis = Diagnosis(outcome.step.locations)
    return [blame(replace(one, reason=f"at “{outcome.step}”, {one.reason}"), diagnosis) for one in verdicts]


def describe_step(seen: RolloutAndRollback, outcome: StepResult) -> RunbookStep:
    step, history = outcome.step, seen.history.during(*outcome.window)
    gaps = (*gaps_under_load(history, "publish"), *gaps_under_load(history, "deliver"))
    return RunbookStep(
        action=str(step),
        files=(*(file.target or file.name for file in step.files), *(f"{path} (delete)" for path in step.removed)),
        commands=step.commands,
        held=outcome.held,
        outage=max((min(gap.end, history.window[1]) - gap.start for gap in gaps), default=0.0),
        dropped=len({connect.role for connect in history.connects} - {PROBER}),
        problem=outcome.problem,
    )


def list_short_holds(run: Pass) -> list[Note]:
    return [
        Note(NOT_TESTED, f"a timer of {one.timers:g} s; no step is held for more than {MAX_HOLD:g} s", (str(one.step),))
        for one in run.outcomes
        if one.held < one.timers
    ]
