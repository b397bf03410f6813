"""Runs one schedule of faults under load: an episode of a campaign, or a replay."""

from __future__ import annotations

import contextlib
import math
import re
from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from pytest_rmqha.application.aimed_faults import finish_checks
from pytest_rmqha.application.recovery import check_recovery
from pytest_rmqha.application.starting import start_application
from pytest_rmqha.base import clock
from pytest_rmqha.base.text.location import Diagnosis
from pytest_rmqha.base.waiting import Budget, matches_in_time, seconds, watch_for
from pytest_rmqha.campaign.analysis import (
    METRICS,
    Injection,
    check_availability,
    leaves_service,
    list_periods,
)
from pytest_rmqha.campaign.episode import RAN, Episode
from pytest_rmqha.campaign.faults import StepFaults
from pytest_rmqha.campaign.schedule import DISK_FAULTS, Repertoire, Schedule
from pytest_rmqha.checkers.audit.forced_stops import list_forced_stop_notes
from pytest_rmqha.checkers.availability.vip import TRANSITION, one_holder_outside_transitions
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, NoVerdict
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import all_nodes_joined
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.verdict import RECOVERS, Outcome, Verdict
from pytest_rmqha.model.objectives import BROKER_KILL, COLD_START, REJOIN
from pytest_rmqha.model.queues.plan import Target
from pytest_rmqha.model.queues.size import extend_for_queues, slow_down_for_queues
from pytest_rmqha.probes.queues.queue_checks import QueueChecks
from pytest_rmqha.scenarios.checks import blame, check
from pytest_rmqha.scenarios.diagnosis import choose_loss_symptom
from pytest_rmqha.scenarios.oracle import INTEGRITY_CHECKERS
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import collect_affected_queues, load_access, user_queues
from pytest_rmqha.scenarios.user_queues.queue_load import QueueLoad, choose_lasting, list_coverage, to_target
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.workload.workload import NoProgress

PROBLEMS_SHOWN = 3
START_SCRIPT_SECONDS = 60
"""Further seconds for recovery if a script stops each broker to join it, and boots it again."""

# Matches the lines of a crash, such as "Crash dump is being written to: erl_crash.dump".
BROKER_CRASH = re.compile(r"the broker ended with 1 by itself|Crash dump is being written")
RAM_NODE_WAITS = AllowedLog(BROKER_CRASH, "a RAM node cannot boot without a peer; the service manager restarts it")


class OngoingStep(NamedTuple):
    """A step whose fault has been injected, and not healed yet."""

    fault: Fault
    began: float
    is_masked: bool


def run_episode(stage: Stage, episode: Episode, repertoire: Repertoire) -> None:
    """Run the episode's schedule, and add the observations to it as they are made, so that an abort keeps them."""
    budgets = Budgets(objectives=stage.objectives)
    _allow_expected_crashes(stage)
    application = start_application(stage) if stage.application_file else None

    with _run_load(stage, episode) as (load, leader):
        faults = StepFaults.resolve(stage, repertoire, leader)
        episode.roles = faults.describe_roles()
        began = clock.now()
        try:
            _inject(stage, faults, episode.schedule, episode.injections)
        except HarnessError:  # the steps before it may have lost messages
            stage.chaos.heal_all()
            _await_recovery(stage, load, _get_cold_start_limit(stage, budgets))
            episode.verdicts += _check_messages(stage, load)
            raise
        finally:
            episode.notes += list_forced_stop_notes(stage.events)

        if leaves_service(episode.schedule.steps, repertoire):
            limit = _get_rejoin_limit(stage, budgets)
        else:
            limit = _get_cold_start_limit(stage, budgets)
        recovery = _await_recovery(stage, load, limit)
        ended = clock.now()
        episode.verdicts.append(recovery)
        if recovery.outcome is not Outcome.HELD:
            stage.report_no_recovery()  # the lease need not wait for it again
        episode.verdicts += _check_messages(stage, load)

    _check_live_traffic(stage, episode, load, repertoire, budgets, ended=ended)
    if stage.stack.vip:
        episode.verdicts.append(_check_single_holder(stage, began, ended))

    if recovery.outcome is not Outcome.HELD:
        error = InvariantNotUpheld(recovery.reason)
        error.check = recovery.checker
        raise error
    if application:
        recovered = check_recovery(stage, application, BROKER_KILL, "after the stack had recovered", since=ended)
        episode.verdicts += finish_checks(stage, application, recovered)
        episode.notes += application.list_notes()


def _allow_expected_crashes(stage: Stage) -> None:
    if any(broker.node_type == "ram" for broker in stage.stack.topology.brokers):
        stage.allow_logs(RAM_NODE_WAITS)


def _check_live_traffic(
    stage: Stage, episode: Episode, load: QueueLoad, repertoire: Repertoire, budgets: Budgets, *, ended: float
) -> None:
    """Add the verdicts on the integrity and availability of the queue that was consumed throughout."""
    standard_stream = load.workload.stream_of(load.workload.queue)
    history = load.workload.history.only(lambda name: name == standard_stream)
    episode.verdicts += [checker(history) for checker in INTEGRITY_CHECKERS]

    rejoin_limit = _get_rejoin_limit(stage, budgets).seconds
    periods = list(list_periods(episode.injections, ended, repertoire, rejoin_limit))
    for metric in METRICS:
        if availability := check_availability(history, periods, budgets, metric):
            diagnosis = Diagnosis(tuple(stage.stack.suspects([Symptom.STALL])))
            episode.verdicts.append(blame(availability, diagnosis))


def _check_single_holder(stage: Stage, began: float, ended: float) -> Verdict:
    """Check that the VIP had at most one holder. With both balancers down, having none is correct."""
    whole_episode = seconds(math.ceil(ended - began))
    return one_holder_outside_transitions(
        stage.timeline.events, TRANSITION, window=(began, ended), unheld=whole_episode
    )


@contextlib.contextmanager
def _run_load(stage: Stage, episode: Episode) -> Iterator[tuple[QueueLoad, Node]]:
    """Load a test queue through the entry point, and fill the user's queues, which are read only after recovery.

    The backlog exposes replicas that do not catch up. Publishers on every broker expose a minority that still confirms
    during a partition. Yield the load, and the node that leads the test queues.
    """
    cluster = stage.cluster
    with user_queues(stage) as reported:
        user_targets = choose_lasting(stage, reported.queues)
        episode.notes += [*reported.notes, *list_coverage(reported.queues, user_targets, "the schedules")]
        leader = _choose_leader(stage, user_targets)

        live = stage.quorum("quorum.load", home=leader)
        backlog = stage.quorum("quorum.backlog", home=leader)
        cluster.await_written(backlog)
        if any(step.fault in DISK_FAULTS for step in episode.schedule.steps):
            leader.get_disks().sync()  # a disk fault must not lose the declarations
        live_target = to_target(leader.api.queue(cluster.vhost, live))
        backlog_target = to_target(leader.api.queue(cluster.vhost, backlog))
        filled = [*user_targets, backlog_target]

        with load_access(stage, collect_affected_queues(user_targets)):
            load = QueueLoad(stage, [*filled, live_target], [live])
            _start_clients(stage, load, live, filled)
            yield load, leader


def _choose_leader(stage: Stage, user_targets: list[Target]) -> Node:
    """Return the leader for the test queues. If possible it also leads a user's queue, so that one fault hits both."""
    if not user_targets:
        return stage.cluster.nodes[-1]
    first_queue = user_targets[0].queue
    return stage.cluster.node(str(first_queue.replicas.leader))


def _start_clients(stage: Stage, load: QueueLoad, live_queue: str, filled: list[Target]) -> None:
    """Start the live traffic and fill the other queues. Raise NoVerdict unless every publisher is served."""
    workload = load.workload.shorten_heartbeats()
    workload.open()
    workload.consume(live_queue)
    workload.publish(live_queue, rate=workload.rate)
    load.fill(filled, through=stage.cluster.nodes)
    if not load.is_publishing(seconds(20)):
        raise NoVerdict("no fault was injected, because not every publisher was served beforehand")


def _inject(stage: Stage, faults: StepFaults, schedule: Schedule, injections: list[Injection]) -> None:
    """Inject and heal the schedule's faults, and add each to ``injections`` once it is healed.

    The schedule's clock stands still while a fault is being confirmed, so a slow machine cannot reorder the steps.
    """
    ongoing_steps: dict[int, OngoingStep] = {}  # by their number in the schedule
    schedule_time = 0.0
    with contextlib.ExitStack() as heals:
        for action in schedule.list_actions():
            watch_for(action.at - schedule_time, "the next step of the schedule")
            schedule_time = action.at
            step = schedule.steps[action.number]
            if action.is_injection:
                began = clock.now()
                is_masked = faults.is_masked(step)
                fault = heals.enter_context(stage.chaos.inject(faults.build(step)))
                ongoing_steps[action.number] = OngoingStep(fault, began, is_masked)
            else:
                fault, began, is_masked = ongoing_steps.pop(action.number)
                stage.chaos.heal(fault)
                injections.append(Injection(step=step, began=began, healed=clock.now(), is_masked=is_masked))


def _get_rejoin_limit(stage: Stage, budgets: Budgets) -> Budget:
    """Return the time allowed for recovery if the cluster could serve clients throughout the schedule."""
    return _extend_for_stack(stage, budgets.of(REJOIN, "recovery"))


def _get_cold_start_limit(stage: Stage, budgets: Budgets) -> Budget:
    """Return the time allowed for recovery if the schedule may have stopped the entire service."""
    return _extend_for_stack(stage, budgets.of(COLD_START, "boot"))


def _extend_for_stack(stage: Stage, limit: Budget) -> Budget:
    """Add the time that this stack needs for its start scripts and its number of queues."""
    script = START_SCRIPT_SECONDS if any(node.has_start_script for node in stage.cluster.nodes) else 0
    return extend_for_queues(seconds(limit.stated + script), stage.stack.steady.queue_count)


def _await_recovery(stage: Stage, load: QueueLoad, limit: Budget) -> Verdict:
    """Wait for the brokers to rejoin and for every publisher to be served. The lease checks everything else."""
    began = clock.now()
    what = "the stack to recover from the schedule"

    def has_recovered() -> bool:
        is_whole = all_nodes_joined(stage.cluster) and stage.cluster.is_without_partitions_and_alarms()
        return is_whole and load.is_publishing(seconds(2))

    every = slow_down_for_queues(0.5, stage.stack.steady.queue_count)
    with stage.timeline.waiting(what):
        recovered = matches_in_time(has_recovered, bool, what=what, within=limit, every=every, ignore=(HarnessError,))
    took = clock.now() - began
    if recovered:
        verdict = check(RECOVERS, True, f"the stack took {took:.1f} s to recover after the last heal (limit {limit})")
        return replace(verdict, measured=round(took, 3), budget=limit.seconds, unit="s")
    return _diagnose_failed_recovery(stage, limit)


def _diagnose_failed_recovery(stage: Stage, limit: Budget) -> Verdict:
    """Return a failed verdict that names the remaining problems and their suspect lines."""
    problems = stage.stack.steady.problems()
    details = "; ".join(problem.text for problem in problems[:PROBLEMS_SHOWN])
    cause = details or "the brokers are healthy, but not every publisher receives confirms"
    symptoms = {problem.symptom for problem in problems if problem.symptom}
    diagnosis = stage.stack.diagnose(symptoms, (), stage.started)
    reason = f"the stack did not recover within {limit} after the last heal: {cause}"
    return check(RECOVERS, False, reason, diagnosis, timed=True)


def _check_messages(stage: Stage, load: QueueLoad) -> list[Verdict]:
    """Drain the queues, and check that they lost no confirmed message."""
    verdicts = []
    load.read_back([queue for queue in load.readable if queue.name not in load.workload.queues])
    try:
        load.workload.collect()
    except NoProgress as error:  # a publisher had stopped, but what it had published still counts
        verdicts.append(Verdict(Outcome.UNDECIDED, RAN, str(error)))
    load.mark_unread()

    checks = QueueChecks(stage.stack, choose_loss_symptom(stage))
    loss = checks.check_all_messages(load.workload.history, load.targets, "in this schedule")
    unsynchronised = stage.stack.suspects([Symptom.SYNCHRONISED]) if loss.outcome is Outcome.BROKEN else ()
    locations = tuple(dict.fromkeys([*loss.locations, *unsynchronised]))
    return [replace(loss, locations=locations), *verdicts]
