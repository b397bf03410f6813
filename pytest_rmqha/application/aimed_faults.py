"""Aims faults at the user's application, and checks that it recovers from them."""

from __future__ import annotations

from collections.abc import Callable, Collection

import pytest

from pytest_rmqha.application.recovery import check_recovery, shows_recovery
from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import matches_in_time, poll_until, seconds
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.scenarios.oracle import require
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.applications.activity import ACK, AUTO_ACK, PUBLISH, ROUTED, Activity
from pytest_rmqha.stack.applications.application import CONNECT_WITHIN
from pytest_rmqha.stack.applications.profile import Profile
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.testing import Application
from pytest_rmqha.testing.run import deselect

MAX_ROUNDS = 3
HELD_FOR = seconds(3)
"""An alarm or an outage lasts this long after it has reached the application, so that its error handling runs."""
LocateTargets = Callable[[Activity], dict[str, str]]
"""Returns the node of each publisher, consumer or queue that a fault must hit, the most important first."""


def require_queues(item: pytest.Item, application: Application) -> None:
    """Deselect the test if the application has no queue with a leader to aim at."""
    if not application.profile.queues:
        deselect(item, "requires an application that uses a queue which outlives its connection")


def require_publishers(item: pytest.Item, application: Application) -> set[str]:
    """Return the services that publish steadily. Deselect the test if there are none."""
    publishers = application.profile.publishers
    if not publishers:
        deselect(item, "requires an application that publishes steadily, as an alarm blocks only publishers")
    return publishers


def start_and_await_attempt(application: Application) -> bool:
    """Start the application, and return whether it has tried to connect in time."""
    application.start()
    what = "the application to try to connect"
    return matches_in_time(application.has_tried, bool, what=what, within=CONNECT_WITHIN, every=0.5)


def require_attempt(tried: bool) -> None:
    require(tried, f"the application did not try to connect within {CONNECT_WITHIN} while the brokers were down")


def locate_connections(profile: Profile, activity: Activity) -> dict[str, str]:
    """Locate each service's publishing and consuming, and each working connection that no fault has closed yet.

    Publishing comes first, because that is where messages are lost.
    """
    nodes: dict[str, str] = {}
    for counter in activity.counters:
        if counter.kind == PUBLISH:
            nodes.setdefault(f"the publisher of {counter.connection.service}", counter.connection.node)

    acknowledging = [consumer for consumer in activity.consumers if consumer.acknowledges]
    others = [consumer for consumer in activity.consumers if not consumer.acknowledges]
    for consumer in (*acknowledging, *others):
        nodes.setdefault(f"the consumer of {consumer.connection.service}", consumer.connection.node)

    for connection in profile.activity.working:
        if connection in activity.connections:
            nodes[f"the connection of {connection.service} to {connection.node}"] = connection.node
    return nodes


def locate_leaders(stage: Stage, application: Application, activity: Activity) -> dict[str, str]:
    """Return the leader of each busy queue, or of every queue if none is busy."""
    api = stage.cluster.any_answering().api
    queues = application.profile.queues
    busy_resources = [counter.resource for counter in activity.counters if counter.kind in (ACK, AUTO_ACK, ROUTED)]
    busy_queues = [queue for queue in queues if queue in busy_resources]
    leaders = {}
    for vhost, name in busy_queues or queues:
        leader = Replicas.of(api.queue(vhost, name)).leader
        if leader:
            leaders[f"queue {name}"] = leader
    return leaders


def hit_each(
    stage: Stage, application: Application, locate: LocateTargets, fault: Callable[[Node], Fault], situation: str
) -> tuple[list[Verdict], list[Note]]:
    """Inject the fault on one broker after another, until it has hit every target.

    Return the verdicts on recovery, leaks and loss, and a note on the targets that no fault reached.
    """
    verdicts: list[Verdict] = []
    hit: set[str] = set()

    def locate_pending() -> dict[str, str]:
        """Return the nodes of the targets that are still to be hit. After a failure, there are none."""
        if not shows_recovery(verdicts):
            return {}
        nodes = locate(application.read())
        return {target: node for target, node in nodes.items() if target not in hit}

    for _ in range(MAX_ROUNDS):
        pending = locate_pending()
        if not pending:
            break
        most_important = next(iter(pending))
        victim = stage.cluster.node(pending[most_important])
        hit |= {target for target, node in pending.items() if node == victim.name}
        with stage.chaos.inject(fault(victim)) as injected:
            verdicts += check_recovery(stage, application, situation, f"with {injected}", avoiding=victim)
        if shows_recovery(verdicts):
            verdicts += check_recovery(stage, application, situation, f"after {victim} had returned", since=clock.now())

    require(hit, "the application had no publisher, consumer or queue at which to aim the fault")
    missed = list_missed(f"was on none of the brokers that were hit in {MAX_ROUNDS} rounds", locate_pending())
    return finish_checks(stage, application, verdicts), missed


def list_missed(text: str, names: Collection[str]) -> list[Note]:
    """Return a note on the parts of the application that the fault did not reach, if there are any."""
    return [Note(NOT_TESTED, text, tuple(sorted(names)))] if names else []


def finish_checks(
    stage: Stage, application: Application, verdicts: list[Verdict], heal_situation: str | None = None
) -> list[Verdict]:
    """Append the checks for leaks and loss to ``verdicts``, and return that list.

    Given a ``heal_situation``, the application must also recover from the heal, within that situation's limits.
    """
    if heal_situation and shows_recovery(verdicts):
        verdicts += check_recovery(stage, application, heal_situation, "after the fault was healed", since=clock.now())
    is_working = shows_recovery(verdicts)
    if is_working:
        verdicts += application.check_connections()
    verdicts += application.check_messages(is_working=is_working)
    return verdicts


def hold_fault(stage: Stage) -> None:
    """Let the active fault last for ``HELD_FOR``."""
    until = clock.now() + HELD_FOR.seconds
    what = "the fault to act on the application"
    with stage.timeline.waiting(what):
        poll_until(clock.now, lambda at: at >= until, what=what, within=HELD_FOR)
