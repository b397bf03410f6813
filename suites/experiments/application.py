"""Faults that are aimed at the user's application. Each experiment starts a fresh instance, and proves that it was hit."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from functools import partial

from oracle import require

from experiments.partitions.isolated_backend import give_metadata_leadership
from experiments.probes.polling import matches_in_time, poll_until
from pytest_rmqha import clock
from pytest_rmqha.applications.activity import ACK, AUTO_ACK, PUBLISH, ROUTED, Activity
from pytest_rmqha.applications.application import CONNECT_WITHIN, Application
from pytest_rmqha.applications.profile import Profile
from pytest_rmqha.budgets import Budgets
from pytest_rmqha.checkers.notes import NOT_TESTED, Note
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.expectations.line import KHEPRI
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.cluster import stopped_at_once
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.network import isolated
from pytest_rmqha.faults.node import killed
from pytest_rmqha.faults.resource import memory_alarm
from pytest_rmqha.faults.vip import host_killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.objectives import (
    BALANCER_FAILOVER,
    BROKER_KILL,
    COLD_START,
    ISOLATED_BROKER,
    MEMORY_ALARM,
    SILENT_PARTITION,
)
from pytest_rmqha.replicas import Replicas
from pytest_rmqha.waiting import Budget, seconds

MAX_ROUNDS = 3
HELD_FOR = seconds(3)
"""An alarm or an outage lasts this long after it has reached the application, so that its error handling runs."""
Targets = Callable[[Activity], dict[str, str]]
"""Maps each thing that a fault must hit to the node that it is on, the most important first."""


@dataclass(frozen=True)
class Result:
    """``inapplicable`` says why no fault was injected: the application does not do what the fault would affect."""

    verdicts: tuple[Verdict, ...] = ()
    notes: tuple[Note, ...] = ()
    inapplicable: str = ""

    def with_note(self, note: Note) -> Result:
        return replace(self, notes=(*self.notes, note))

    def with_missed(self, text: str, names: Collection[str]) -> Result:
        """Add a note on the parts of the application that the fault did not reach, if there are any."""
        return self.with_note(Note(NOT_TESTED, text, tuple(sorted(names)))) if names else self


@experiment(seconds=40)
def application_loses_its_broker(stage: Stage) -> Result:
    application = stage.start_application()

    def kill(node: Node) -> Fault:
        # The harder case: the exclusive queues of a killed metadata leader are not deleted until it returns (4.3.6).
        if stage.line.store == KHEPRI:
            give_metadata_leadership(node, stage.cluster)
        return killed(stage.cluster, node)

    return _hit_each(stage, application, partial(_locate_connections, application.profile), kill, BROKER_KILL)


@experiment(seconds=30)
def application_loses_its_queue_leader(stage: Stage) -> Result:
    application = stage.start_application()
    if not application.profile.queues:
        return Result(inapplicable="requires an application that uses a queue which outlives its connection")

    def locate_leaders(activity: Activity) -> dict[str, str]:
        api, queues = stage.cluster.any_answering().api, application.profile.queues
        busy = [one.resource for one in activity.counters if one.kind in (ACK, AUTO_ACK, ROUTED)]
        chosen = [queue for queue in queues if queue in busy] or queues
        return {f"queue {queue[1]}": leader for queue in chosen if (leader := Replicas.of(api.queue(*queue)).leader)}

    return _hit_each(stage, application, locate_leaders, lambda node: killed(stage.cluster, node), BROKER_KILL)


@experiment(seconds=50)
def application_broker_is_silently_isolated(stage: Stage) -> Result:
    application = stage.start_application()
    situation = ISOLATED_BROKER if stage.line.store == KHEPRI else SILENT_PARTITION

    def isolate(node: Node) -> Fault:
        return isolated(stage.cluster, stage.links, node, silently=True)

    return _hit_each(stage, application, partial(_locate_connections, application.profile), isolate, situation)


@experiment(seconds=20)
def application_loses_the_vip_holder(stage: Stage) -> Result:
    application, holder = stage.start_application(), stage.vip.holder()
    activity = application.read()
    severed = {one.id for one in activity.connections if one.peer in (holder.address, stage.vip.address)}
    is_hit = any(one.id in severed for one in activity.working)
    require(is_hit, f"no working connection of the application came through {holder}; it must connect to $AMQP_URL")
    with stage.chaos.inject(host_killed(holder, stage.vip)):
        verdicts = _check(stage, application, BALANCER_FAILOVER, f"after {holder} was killed", severed=severed)
    return _finish(stage, application, verdicts, BALANCER_FAILOVER)


@experiment(seconds=35)
def application_sees_the_cluster_restart(stage: Stage) -> Result:
    application = stage.start_application()
    require(application.read().connections, "the application was not connected")
    with stage.chaos.inject(stopped_at_once(stage.cluster)):
        _hold(stage)
    return _finish(stage, application, _check(stage, application, COLD_START, "after the cluster was restarted"))


@experiment(seconds=25)
def application_meets_a_memory_alarm(stage: Stage) -> Result:
    application = stage.start_application()
    publishers = application.profile.publishers
    if not publishers:
        return Result(
            inapplicable="requires an application that publishes steadily, as an alarm blocks only publishers"
        )
    blocked: set[str] = set()

    def find_blocked() -> set[str]:
        blocked.update(one.service for one in application.read(with_state=True).connections if one.is_blocked)
        return blocked

    with stage.chaos.inject(memory_alarm(stage.cluster, application.broker)):
        what = "the application's publishers to be blocked"
        poll_until(find_blocked, publishers.issubset, what=what, within=seconds(15), every=0.5, ignore=(ToolFailed,))
        _hold(stage)
    limit = Budgets(objectives=stage.objectives).of(MEMORY_ALARM, "recovery")
    verdicts = application.check_recovery(_last(stage, "fault.healed"), limit, limit, when="after the alarm cleared")
    has_recovered = _has_passed(verdicts)
    result = _finish(stage, application, verdicts)  # first, so that the lease sees a loss whatever is required
    require(blocked & publishers or not has_recovered, "the alarm did not block any of its publishers")
    return result.with_missed("was not blocked by the memory alarm", publishers - blocked)


@experiment(seconds=45)
def application_starts_before_the_brokers(stage: Stage) -> Result:
    profile = stage.start_application().profile
    application = stage.create_application()
    application.profile, containers = profile, application.containers

    def has_tried() -> bool:
        return all(
            containers.count_attempts(one) or containers.find_exit_code(one) is not None for one in containers.judged
        )

    with stage.chaos.inject(stopped_at_once(stage.cluster)):
        containers.start()
        tried = matches_in_time(
            has_tried, bool, what="the application to try to connect", within=CONNECT_WITHIN, every=0.5
        )
        _hold(stage)
    require(tried, f"the application did not try to connect within {CONNECT_WITHIN} while the brokers were down")
    return _finish(
        stage, application, _check(stage, application, COLD_START, "after it had started before the brokers")
    )


def check_after_recovery(stage: Stage, application: Application, since: float) -> Result:
    """Check an application that has been through a schedule of faults, from which the stack recovered at ``since``."""
    return _finish(
        stage, application, _check(stage, application, BROKER_KILL, "after the stack had recovered", since=since)
    )


def _locate_connections(profile: Profile, activity: Activity) -> dict[str, str]:
    """Locate each service's publishing and consuming, and each working connection that no fault has closed yet.

    Publishing comes first, because that is where messages are lost.
    """
    found: dict[str, str] = {}
    for one in (one for one in activity.counters if one.kind == PUBLISH):
        found.setdefault(f"the publisher of {one.connection.service}", one.connection.node)
    for consumer in sorted(activity.consumers, key=lambda one: not one.acknowledges):
        found.setdefault(f"the consumer of {consumer.connection.service}", consumer.connection.node)
    for connection in (one for one in profile.activity.working if one in activity.connections):
        found[f"the connection of {connection.service} to {connection.node}"] = connection.node
    return found


def _hit_each(
    stage: Stage, application: Application, locate: Targets, fault: Callable[[Node], Fault], situation: str
) -> Result:
    """Inject the fault on one broker after another, until every target has been on a broker at the moment of its fault."""
    verdicts: list[Verdict] = []
    hit = set[str]()

    def locate_pending() -> dict[str, str]:
        found = locate(application.read()) if _has_passed(verdicts) else {}
        return {target: node for target, node in found.items() if target not in hit}

    for _ in range(MAX_ROUNDS):
        if not (pending := locate_pending()):
            break
        victim = stage.cluster.node(next(iter(pending.values())))
        hit |= {target for target, node in pending.items() if node == victim.name}
        with stage.chaos.inject(fault(victim)) as injected:
            verdicts += _check(stage, application, situation, f"with {injected}", avoiding=victim)
        if _has_passed(verdicts):
            verdicts += _check(stage, application, situation, f"after {victim} had returned", since=clock.now())
    require(hit, "the application had no publisher, consumer or queue at which to aim the fault")
    missed = locate_pending()
    return _finish(stage, application, verdicts).with_missed(
        f"was on none of the brokers that were hit in {MAX_ROUNDS} rounds", missed
    )


def _check(
    stage: Stage,
    application: Application,
    situation: str,
    when: str,
    *,
    since: float | None = None,
    avoiding: Node | None = None,
    severed: Collection[str] = (),
) -> list[Verdict]:
    budgets = Budgets(objectives=stage.objectives)
    since = since or _last(stage, "fault.healed" if situation == COLD_START else "fault.injected")
    limits = (budgets.of(situation, "publishing"), budgets.of(situation, "delivery"))
    return application.check_recovery(since, *limits, when=when, avoiding=avoiding, severed=severed)


def _finish(stage: Stage, application: Application, verdicts: list[Verdict], again: str = "") -> Result:
    """Check for leaks and loss. With a situation as ``again``, the application must first have survived the heal too."""
    if again and _has_passed(verdicts):
        verdicts += _check(stage, application, again, "after the fault was healed", since=clock.now())
    is_working = _has_passed(verdicts)
    verdicts += application.check_connections() if is_working else []
    verdicts += application.check_messages(is_working=is_working)
    return Result(tuple(verdicts), tuple(application.list_notes()))


def _has_passed(verdicts: Collection[Verdict]) -> bool:
    """Return whether the application works. It may have been late, which an agreement can accept."""
    return all(one.outcome is Outcome.HELD or 0 < (one.measured or 0) < float("inf") for one in verdicts)


def _last(stage: Stage, kind: str) -> float:
    return max(event.at for event in stage.events if event.kind == kind)


def _hold(stage: Stage, duration: Budget = HELD_FOR) -> None:
    until, what = clock.now() + duration.seconds, "the fault to act on the application"
    with stage.timeline.waiting(what):
        poll_until(clock.now, lambda at: at >= until, what=what, within=duration)
