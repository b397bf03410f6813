"""The leader is killed or stopped without a synchronised mirror: the policy chooses between loss and unavailability.

A mirror added to a non-empty queue stays unsynchronised under manual synchronisation, so no restart is needed.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from experiments.probes.logs import lines_since
from experiments.probes.unreplicated_queues import ACCEPTED, describe_failure
from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.network import narrowed
from pytest_rmqha.faults.node import killed, stopped
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import Stream

FILLED = 100
ANY_LEADS, IN_SYNC_LEADS = "any.may.lead", "only.in.sync"
DEFAULTS, ANY_LEADS_THEN, FAILURE_WINS = "defaults", "any.may.lead.then", "any.may.lead.then.but.not.after.a.failure"
Policies = Mapping[str, Mapping[str, str]]
KILL_POLICIES: Policies = {
    ANY_LEADS: {"ha_promote_on_failure": "always"},
    IN_SYNC_LEADS: {"ha_promote_on_failure": "when-synced"},
}
STOP_POLICIES: Policies = {
    DEFAULTS: {},
    ANY_LEADS_THEN: {"ha_promote_on_shutdown": "always"},
    FAILURE_WINS: {"ha_promote_on_shutdown": "always", "ha_promote_on_failure": "when-synced"},
}
MANY, BODY, NARROWED, BATCH = 12_000, 500, 100, 2
"""Message count, body bytes, link speed in kB/s, and the smallest batch size that RabbitMQ honours.

A leader sends 4,000 batches before it waits for its mirrors. That is 4 MB, or 40 s at this speed.
"""
SYNC_IN_PROGRESS = re.compile(r"Synchronising: (mirrors \[|\d+ messages\s*$)")
"""The log names the mirrors at the start. A slow synchronisation then logs the number of messages sent."""
LED_WITHIN = seconds(8)


@dataclass(frozen=True)
class Unsynced:
    """Observations of one queue while its leader was down."""

    in_sync: frozenset[str]  # synchronised mirrors just before the fault
    new_leader: str | None  # the new leader, if any
    answer: str  # a broker's response to a query for the queue
    control_answered: bool  # whether the broker answered for a queue that did have a leader
    stream: Stream


@experiment(seconds=45)
def the_master_is_killed(stage: Stage) -> dict[str, Unsynced]:
    return _fail_leader(stage, KILL_POLICIES, killed)


@experiment(seconds=55)
def the_master_is_stopped(stage: Stage) -> dict[str, Unsynced]:
    return _fail_leader(stage, STOP_POLICIES, stopped)


@experiment(seconds=75)
def the_master_is_killed_while_it_synchronises(stage: Stage) -> dict[str, Unsynced]:
    return _fail_leader(stage, KILL_POLICIES, killed, is_synchronising=True)


def _fail_leader(
    stage: Stage, policies: Policies, fault: Callable[[Cluster, Node], Fault], *, is_synchronising: bool = False
) -> dict[str, Unsynced]:
    cluster, victim = stage.cluster, stage.cluster.nodes[1]
    for queue in policies:
        cluster.declare(queue, home=victim)
    workload = stage.workload(*policies)
    stage.expect_loss(*map(workload.stream_of, (ANY_LEADS, ANY_LEADS_THEN)), reason="an empty mirror is promoted")
    workload.prepare()
    for queue, policy in policies.items():
        workload.publish_some(queue, MANY if is_synchronising else FILLED, body=BODY)
        keys = {"ha_mode": "all", "ha_sync_mode": "manual", "ha_sync_batch_size": BATCH, **policy}
        cluster.policy(f"for-{queue}", f"^{re.escape(queue)}$", **keys)
    for queue in policies:
        cluster.await_members(queue, *cluster.nodes)
    in_sync = {queue: cluster.replicas(queue).in_sync - {victim.name} for queue in policies}

    with contextlib.ExitStack() as faults:
        if is_synchronising:
            links = stage.links.around(victim)
            faults.enter_context(stage.chaos.inject(narrowed(cluster, links, kilobytes_per_second=NARROWED)))
            _start_synchronisation(cluster, victim, policies)
        faults.enter_context(stage.chaos.inject(fault(cluster, victim)))
        new_leaders = {queue: _await_new_leader(cluster, queue, victim) for queue in policies}
        answers = {queue: _probe_queue(cluster, queue, victim) for queue in policies}
    for queue in policies:  # a mirror under manual synchronisation may stay unsynchronised even if the queue is empty
        cluster.await_members(queue, *cluster.nodes)  # an earlier sync would skip the returning mirror
        cluster.any_answering().api.queue_action(cluster.vhost, queue, "sync")
        cluster.await_synced(queue, copies=len(cluster.nodes))
        workload.consume(queue)
    control_answered = ACCEPTED in answers.values()
    streams = {stream.queue: stream for stream in workload.collect().streams}
    return {
        queue: Unsynced(in_sync[queue], new_leaders[queue], answers[queue], control_answered, streams[queue])
        for queue in policies
    }


def _probe_queue(cluster: Cluster, queue: str, victim: Node) -> str:
    """Return a broker's response for the queue. The API call times out after 5 s; the load would wait for minutes."""
    try:
        cluster.any_answering(excluded=(victim,)).api.counts(cluster.vhost, queue)
    except (ToolFailed, KeyError) as error:
        return describe_failure(error)
    return ACCEPTED


def _start_synchronisation(cluster: Cluster, leader: Node, queues: Iterable[str]) -> None:
    """Start synchronising, and return once the log shows it in progress. A synchronising leader answers no queries."""
    began = clock.now()
    for queue in queues:
        leader.api.queue_action(cluster.vhost, queue, "sync")

    def last_lines() -> dict[str, str]:
        lines = lines_since(leader.containers, leader.service, began)
        return {queue: next((line for line in reversed(lines) if f"'{queue}'" in line), "") for queue in queues}

    await_match(
        last_lines,
        lambda last: all(SYNC_IN_PROGRESS.search(line) for line in last.values()),
        what="every queue to start synchronising",
        within=seconds(10),
    )


def _await_new_leader(cluster: Cluster, queue: str, victim: Node) -> str | None:
    try:
        return cluster.await_leader(queue, other_than=victim, within=LED_WITHIN).name
    except InvariantNotUpheld:
        return None
