"""Runs one schedule of faults under load: an episode of a campaign, or a replay."""

from __future__ import annotations

import contextlib
import math
import re
from collections.abc import Iterator
from dataclasses import replace

from queue_checks import QueueChecks

from experiments.application import check_recovery, finish_checks
from experiments.workloads.queue_load import QueueLoad, choose_lasting, list_coverage, to_target
from experiments.workloads.user_queues import load_access, user_queues
from pytest_rmqha.campaign.analysis import METRICS, Injection, check_availability, leaves_service, list_periods
from pytest_rmqha.campaign.faults import StepFaults
from pytest_rmqha.campaign.schedule import DISK_FAULTS, Repertoire, Schedule
from pytest_rmqha.checkers.logs import AllowedLog
from pytest_rmqha.checkers.vip import TRANSITION
from pytest_rmqha.execution.episode import RAN, RECOVERS, Episode
from pytest_rmqha.faults.node import all_nodes_joined
from pytest_rmqha.queues.size import extend_for_queues, slow_down_for_queues
from pytest_rmqha.testing import (
    BROKER_KILL,
    COLD_START,
    REJOIN,
    Budget,
    Budgets,
    Diagnosis,
    HarnessError,
    InvariantNotUpheld,
    Node,
    NoVerdict,
    Outcome,
    Stage,
    Symptom,
    Verdict,
    blame,
    check,
    clock,
    matches_in_time,
    one_holder_outside_transitions,
    seconds,
    watch_for,
)
from pytest_rmqha.testing.oracle import UNIVERSAL
from pytest_rmqha.workload.workload import NoProgress

START_SCRIPT = 60
"""Further seconds for recovery if a script stops each broker to join it, and boots it again."""
RAM_NODE_WAITS = AllowedLog(
    re.compile(r"the broker ended with 1 by itself|Crash dump is being written"),
    "a RAM node cannot boot without a peer; the service manager restarts it",
)
FULL_DISK = AllowedLog(RAM_NODE_WAITS.pattern, "a broker may crash on a full disk")


def run_episode(stage: Stage, episode: Episode, repertoire: Repertoire) -> None:
    """Run the episode's schedule, and add the observations to it as they are made, so that an abort keeps them."""
    budgets = Budgets(objectives=stage.objectives)
    if any(broker.node_type == "ram" for broker in stage.stack.topology.brokers):
        stage.allowed_logs += (RAM_NODE_WAITS,)
    if any(step.fault == "fill-disk" for step in episode.schedule.steps):
        stage.allowed_logs += (FULL_DISK,)
    application = stage.start_application() if stage.application_file else None
    with _load(stage, episode) as (load, leader):
        faults = StepFaults.resolve(stage, repertoire, leader)
        episode.roles = faults.describe_roles()
        began = clock.now()
        try:
            _inject(stage, faults, episode.schedule, episode.injections)
        except HarnessError:  # the steps before it may have lost messages
            stage.chaos.heal_all()
            _await_recovery(stage, load, _get_recovery_limit(stage, budgets, has_served=False))
            episode.verdicts += _check_messages(stage, load)
            raise
        has_served = leaves_service(episode.schedule.steps, repertoire)
        recovery = _await_recovery(stage, load, _get_recovery_limit(stage, budgets, has_served=has_served))
        ended = clock.now()
        episode.verdicts.append(recovery)
        if recovery.outcome is not Outcome.HELD:
            stage.chaos.stayed_down = True  # the lease need not wait for it again
        episode.verdicts += _check_messages(stage, load)

    standard = load.workload.history.only(lambda name: name == load.workload.stream_of(load.workload.queue))
    episode.verdicts += [checker(standard) for checker in UNIVERSAL[1:]]
    rejoin = _get_recovery_limit(stage, budgets, has_served=True).seconds
    periods = list(list_periods(episode.injections, ended, repertoire, rejoin))
    for served in filter(None, (check_availability(standard, periods, budgets, metric) for metric in METRICS)):
        episode.verdicts.append(blame(served, Diagnosis(tuple(stage.stack.suspects([Symptom.STALL])))))
    if stage.stack.vip:  # with both balancers down, having no holder is correct
        events, unheld = stage.timeline.events, seconds(math.ceil(ended - began))
        episode.verdicts.append(
            one_holder_outside_transitions(events, TRANSITION, window=(began, ended), unheld=unheld)
        )
    if recovery.outcome is not Outcome.HELD:
        raise InvariantNotUpheld(recovery.reason)
    if application:
        recovered = check_recovery(stage, application, BROKER_KILL, "after the stack had recovered", since=ended)
        episode.verdicts += finish_checks(stage, application, recovered)
        episode.notes += application.list_notes()


@contextlib.contextmanager
def _load(stage: Stage, episode: Episode) -> Iterator[tuple[QueueLoad, Node]]:
    """Load a test queue through the entry point, and fill the user's queues, which are read only after recovery.

    The backlog exposes replicas that do not catch up. Publishers on every broker expose a side that confirms on its own.
    """
    cluster = stage.cluster
    with user_queues(stage) as found:
        own = choose_lasting(stage, found.queues)
        episode.notes += [*found.notes, *list_coverage(found.queues, own, "the schedules")]
        leader = cluster.node(str(own[0].queue.replicas.leader)) if own else cluster.nodes[-1]
        live, backlog = (stage.quorum(name, home=leader) for name in ("quorum.load", "quorum.backlog"))
        cluster.await_written(backlog)
        if any(step.fault in DISK_FAULTS for step in episode.schedule.steps):
            leader.get_disks().sync()
        standard, test_queue = (to_target(leader.api.queue(cluster.vhost, name)) for name in (live, backlog))
        filled = [*own, test_queue]
        with load_access(stage, {queue for target in own for queue in target.affected_queues}):
            load = QueueLoad(stage, [*filled, standard], [live])
            workload = load.workload.shorten_heartbeats()
            workload.open()
            workload.consume(live)
            workload.publish(live, rate=workload.rate)
            load.fill(filled, through=cluster.nodes)
            if not load.is_publishing(seconds(20)):
                raise NoVerdict("no fault was injected, because not every publisher was served beforehand")
            yield load, leader


def _inject(stage: Stage, faults: StepFaults, schedule: Schedule, injections: list[Injection]) -> None:
    """The schedule's clock stands still while a fault is being confirmed, so a slow machine cannot reorder the steps."""
    active, at = {}, 0.0
    with contextlib.ExitStack() as heals:
        for action in schedule.list_actions():
            watch_for(action.at - at, "the next step of the schedule")
            at, step = action.at, schedule.steps[action.number]
            if action.is_injection:
                began, is_masked = clock.now(), faults.is_masked(step)
                fault = heals.enter_context(stage.chaos.inject(faults.build(step)))
                active[action.number] = fault, Injection(step, began, math.inf, is_masked)
            else:
                fault, injection = active.pop(action.number)
                stage.chaos.heal(fault)
                injections.append(replace(injection, healed=clock.now()))


def _get_recovery_limit(stage: Stage, budgets: Budgets, *, has_served: bool) -> Budget:
    limit = budgets.of(REJOIN, "recovery") if has_served else budgets.of(COLD_START, "boot")
    script = START_SCRIPT if any(node.has_start_script for node in stage.cluster.nodes) else 0
    return extend_for_queues(seconds(limit.stated + script), stage.stack.steady.queue_count)


def _await_recovery(stage: Stage, load: QueueLoad, limit: Budget) -> Verdict:
    """Wait for the brokers to rejoin and for every publisher to be served. The lease checks the rest of steady state."""
    began, what = clock.now(), "the stack to recover from the schedule"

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
    problems = stage.stack.steady.problems()
    found = "; ".join(problems[:3]) or "the brokers are healthy, but not every publisher receives confirms"
    diagnosis = stage.stack.diagnose({problem.measure for problem in problems if problem.measure}, (), stage.started)
    reason = f"the stack did not recover within {limit} after the last heal: {found}"
    return check(RECOVERS, False, reason, diagnosis, timed=True)


def _check_messages(stage: Stage, load: QueueLoad) -> list[Verdict]:
    verdicts = []
    load.read_back([queue for queue in load.readable if queue.name not in load.workload.queues])
    try:
        load.workload.collect()
    except NoProgress as error:  # a publisher had stopped, but what it had published still counts
        verdicts.append(Verdict(Outcome.UNDECIDED, RAN, str(error)))
    load.mark_unread()
    loss = QueueChecks(stage.stack).check_all_messages(load.workload.history, load.targets, "in this schedule")
    unsynchronised = stage.stack.suspects([Symptom.SYNCHRONISED]) if loss.outcome is Outcome.BROKEN else ()
    return [replace(loss, locations=tuple(dict.fromkeys((*loss.locations, *unsynchronised)))), *verdicts]
