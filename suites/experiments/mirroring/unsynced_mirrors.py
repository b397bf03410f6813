"""The master dies, or stops, while no mirror of it is in sync: the policy decides between a loss and a queue out of reach.

A mirror that joins a full queue has nothing of it until somebody synchronises it, so nobody has to be restarted to fall behind.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from experiments.probes.logs import lines_since
from experiments.probes.unreplicated_queues import ACCEPTED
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
OF_A_DEATH: Policies = {
    ANY_LEADS: {"ha_promote_on_failure": "always"},
    IN_SYNC_LEADS: {"ha_promote_on_failure": "when-synced"},
}
OF_A_STOP: Policies = {
    DEFAULTS: {},
    ANY_LEADS_THEN: {"ha_promote_on_shutdown": "always"},
    FAILURE_WINS: {"ha_promote_on_shutdown": "always", "ha_promote_on_failure": "when-synced"},
}
MANY, BODY, NARROWED, BATCH = 12_000, 500, 100, 2
"""Messages, their bytes, kB a second, and the smallest batch that RabbitMQ obeys. A master sends 4 000 batches before it waits for
its mirrors: 4 MB, which take 40 s here.
"""
UNDER_WAY = re.compile(r"Synchronising: (mirrors \[|\d+ messages\s*$)")
"""The mirrors are named when it begins; a slow one then tells how many messages have been sent."""
LED_WITHIN = seconds(8)


@dataclass(frozen=True)
class Unsynced:
    """``in_sync``: mirrors that had everything, just before the strike. ``heir``: who led the queue while its master was away, if
    anybody did, and ``answer``: what a broker said of the queue then. ``is_heard``: it answered for one that is led at the same time.
    """

    in_sync: frozenset[str]
    heir: str | None
    answer: str
    is_heard: bool
    stream: Stream


@experiment(seconds=45)
def the_master_is_killed(stage: Stage) -> dict[str, Unsynced]:
    return _struck(stage, OF_A_DEATH, killed)


@experiment(seconds=55)
def the_master_is_stopped(stage: Stage) -> dict[str, Unsynced]:
    return _struck(stage, OF_A_STOP, stopped)


@experiment(seconds=75)
def the_master_is_killed_while_it_synchronises(stage: Stage) -> dict[str, Unsynced]:
    return _struck(stage, OF_A_DEATH, killed, is_synchronising=True)


def _struck(
    stage: Stage, policies: Policies, fault: Callable[[Cluster, Node], Fault], *, is_synchronising: bool = False
) -> dict[str, Unsynced]:
    cluster, victim = stage.cluster, stage.cluster.nodes[1]
    for queue in policies:
        cluster.declare(queue, home=victim)
    workload = stage.workload(*policies)
    workload.prepare()
    for queue, policy in policies.items():
        workload.publish_some(queue, MANY if is_synchronising else FILLED, body=BODY)
        keys = {"ha_mode": "all", "ha_sync_mode": "manual", "ha_sync_batch_size": BATCH, **policy}
        cluster.policy(f"for-{queue}", f"^{re.escape(queue)}$", **keys)
    for queue in policies:
        cluster.await_members(queue, *cluster.nodes)
    in_sync = {queue: cluster.replicas(queue).in_sync - {victim.name} for queue in policies}

    with contextlib.ExitStack() as around:
        if is_synchronising:
            links = stage.links.around(victim)
            around.enter_context(stage.chaos.inject(narrowed(cluster, links, kilobytes_per_second=NARROWED)))
            _synchronise(cluster, victim, policies)
        around.enter_context(stage.chaos.inject(fault(cluster, victim)))
        heirs = {queue: _heir(cluster, queue, victim) for queue in policies}
        answers = {queue: _answer(cluster, queue, victim) for queue in policies}
    for queue in policies:  # a mirror that joined by hand may stay out of sync, even of a queue that was emptied since
        cluster.await_members(queue, *cluster.nodes)  # asked earlier, it would pass over the one that is not there yet
        cluster.any_answering().api.queue_action(cluster.vhost, queue, "sync")
        cluster.await_synced(queue, copies=len(cluster.nodes))
        workload.consume(queue)
    is_heard = ACCEPTED in answers.values()
    streams = {stream.queue: stream for stream in workload.collect().streams}
    return {
        queue: Unsynced(in_sync[queue], heirs[queue], answers[queue], is_heard, streams[queue]) for queue in policies
    }


def _answer(cluster: Cluster, queue: str, victim: Node) -> str:
    """What a broker says of the queue. Asked by the harness, which gives up after 5 s: the load would wait for many minutes."""
    try:
        cluster.any_answering(excluded=(victim,)).api.counts(cluster.vhost, queue)
    except (ToolFailed, KeyError) as error:
        return str(error)
    return ACCEPTED


def _synchronise(cluster: Cluster, master: Node, queues: Iterable[str]) -> None:
    """Begin it, and return while every queue is in the middle of it. Its log tells: a master that synchronises answers nobody."""
    began = clock.now()
    for queue in queues:
        master.api.queue_action(cluster.vhost, queue, "sync")

    def said() -> dict[str, str]:
        lines = lines_since(master.containers, master.service, began)
        return {queue: next((line for line in reversed(lines) if f"'{queue}'" in line), "") for queue in queues}

    await_match(
        said,
        lambda last: all(UNDER_WAY.search(line) for line in last.values()),
        what="each queue in the middle of its synchronisation",
        within=seconds(10),
    )


def _heir(cluster: Cluster, queue: str, victim: Node) -> str | None:
    try:
        return cluster.await_leader(queue, other_than=victim, within=LED_WITHIN).name
    except InvariantNotUpheld:
        return None
