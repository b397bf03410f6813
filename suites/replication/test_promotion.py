"""Promotion: without a synchronised mirror, the policy chooses between loss and unavailability.

A mirror added to a non-empty queue stays unsynchronised under manual synchronisation, so no restart is needed.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

import pytest

from pytest_rmqha.probes.queues.unreplicated_queues import ACCEPTED, describe_failure, is_out_of_reach
from pytest_rmqha.testing import (
    Cluster,
    Count,
    Fault,
    InvariantNotUpheld,
    Node,
    Stage,
    Stream,
    ToolFailed,
    Verdict,
    Workload,
    await_match,
    check,
    clock,
    count_lost,
    experiment,
    format_names,
    judge,
    killed,
    loss_is_seen,
    narrowed,
    require,
    scenario,
    seconds,
    stopped,
)

pytestmark = [
    pytest.mark.rmq_requires("two_nodes", "mirrors"),
    pytest.mark.rmq_profile("weekly"),
]

FILLED = 100  # messages in each queue

# The names of the queues. Each has a policy of its own, with the promotion settings below.
ALWAYS_ON_FAILURE = "any.may.lead"
WHEN_SYNCED = "only.in.sync"
DEFAULTS = "defaults"
ALWAYS_ON_SHUTDOWN = "any.may.lead.then"
CONFLICTING = "any.may.lead.then.but.not.after.a.failure"
Policies = Mapping[str, Mapping[str, str]]
KILL_POLICIES: Policies = {
    ALWAYS_ON_FAILURE: {"ha_promote_on_failure": "always"},
    WHEN_SYNCED: {"ha_promote_on_failure": "when-synced"},
}
STOP_POLICIES: Policies = {
    DEFAULTS: {},
    ALWAYS_ON_SHUTDOWN: {"ha_promote_on_shutdown": "always"},
    CONFLICTING: {"ha_promote_on_shutdown": "always", "ha_promote_on_failure": "when-synced"},
}

# These values make a synchronisation slow enough to interrupt. A leader sends 4,000 batches before it waits for its
# mirrors: 4,000 × 2 messages × 500 bytes are 4 MB, which take 40 s at 100 kB/s.
LARGE_BACKLOG = 12_000  # messages in a queue whose synchronisation is interrupted
BODY_BYTES = 500
LINK_BANDWIDTH = 100  # kB/s
SYNC_BATCH_SIZE = 2  # the smallest batch size that RabbitMQ honours

SYNC_IN_PROGRESS = re.compile(r"Synchronising: (mirrors \[|\d+ messages\s*$)")
"""Matches ``Synchronising: mirrors [...`` at the start, and ``Synchronising: 800 messages`` if it is slow."""
LED_WITHIN = seconds(8)


@dataclass(frozen=True)
class Unsynced:
    """Observations of one queue while its leader was down."""

    in_sync: frozenset[str]  # synchronised mirrors just before the fault
    new_leader: str | None  # the new leader, if any
    answer: str  # a broker's response to a query for the queue
    control_answered: bool  # whether the broker answered for a queue that did have a leader
    stream: Stream


@experiment(seconds=45, faults=[killed, narrowed])
def the_master_is_killed(stage: Stage) -> dict[str, Unsynced]:
    return fail_leader(stage, KILL_POLICIES, killed)


@experiment(seconds=55, faults=[stopped, narrowed])
def the_master_is_stopped(stage: Stage) -> dict[str, Unsynced]:
    return fail_leader(stage, STOP_POLICIES, stopped)


def require_unsynchronised(queue: Unsynced, filled: int) -> None:
    confirmed = queue.stream.confirmed.count()
    require(confirmed == filled, f"{confirmed} of {filled} messages were confirmed")
    require(not queue.in_sync, f"already synchronised before the fault: {format_names(queue.in_sync)}")


def check_promoted_with_loss(queue: Unsynced, filled: int = FILLED) -> tuple[Verdict, ...]:
    require_unsynchronised(queue, filled)
    reason = f"{queue.new_leader or 'no node'} led the queue while its leader was down; expected a mirror"
    return check("an_empty_mirror_leads", queue.new_leader, reason), loss_is_seen(queue.stream, filled)


def check_unavailable_without_loss(queue: Unsynced, filled: int = FILLED) -> tuple[Verdict, ...]:
    """Check that the queue had no leader during the outage, and kept its messages.

    A time-out counts as unavailable, so the broker must have responded for another queue.
    """
    require_unsynchronised(queue, filled)
    require(queue.control_answered, "the broker responded for no queue, not even for one with a leader")

    leader = queue.new_leader or "no node"
    reason = f"{leader} led the queue while its leader was down; it must be unavailable (response: {queue.answer})"
    lost = count_lost(queue.stream)
    refused = is_out_of_reach(queue.answer, may_be_silent=True)
    loss = f"{lost} of {filled} messages lost (limit 0)"
    return (
        check("queue_has_no_leader", queue.new_leader is None and refused, reason),
        check("messages_return_with_the_leader", not lost, loss, count=Count(lost, "messages")),
    )


@scenario(
    "S4",
    kind="demonstration",
    title="ha-promote-on-failure: always promotes an empty mirror and loses all messages",
    situation="leader killed, empty mirror promoted",
    expects="promotes_on_failure",
    traits=["kills_broker"],
    observes=[the_master_is_killed],
)
def test_promote_on_failure_always_loses_unsynced_messages(rmq_observe):
    """The policy has ``ha-promote-on-failure: always``. The leader gets SIGKILL while no mirror is synchronised."""
    queues = rmq_observe(the_master_is_killed)

    judge(*check_promoted_with_loss(queues[ALWAYS_ON_FAILURE]))


@scenario(
    "S5",
    kind="demonstration",
    title="ha-promote-on-failure: when-synced leaves the queue down if no mirror is synchronised",
    situation="leader killed, no mirror promotable",
    expects="waits_on_failure",
    traits=["kills_broker"],
    observes=[the_master_is_killed],
)
def test_promote_when_synced_leaves_queue_unavailable_after_leader_is_killed(rmq_observe):
    """The policy has ``ha-promote-on-failure: when-synced``. The leader gets SIGKILL while no mirror is synchronised.
    No mirror may be promoted, and all 100 messages must return with the leader."""
    queues = rmq_observe(the_master_is_killed)

    judge(*check_unavailable_without_loss(queues[WHEN_SYNCED]))


@scenario(
    "S6",
    kind="demonstration",
    title="by default, stopping the leader leaves the queue down if no mirror is synchronised",
    situation="leader stopped, no mirror synchronised",
    expects="waits_on_shutdown",
    observes=[the_master_is_stopped],
)
def test_default_policy_leaves_unsynced_queue_unavailable_after_leader_stops(rmq_observe):
    """``ha-promote-on-shutdown`` is left at ``when-synced``. The leader gets SIGTERM while no mirror is synchronised.
    No mirror may be promoted, and all 100 messages must return with the leader."""
    queues = rmq_observe(the_master_is_stopped)

    judge(*check_unavailable_without_loss(queues[DEFAULTS]))


@scenario(
    "S7",
    kind="demonstration",
    title="ha-promote-on-shutdown: always promotes an empty mirror when the leader stops",
    situation="leader stopped, empty mirror promoted",
    expects="promotes_on_shutdown",
    observes=[the_master_is_stopped],
)
def test_promote_on_shutdown_always_loses_unsynced_messages(rmq_observe):
    """The policy has ``ha-promote-on-shutdown: always``. The leader gets SIGTERM while no mirror is synchronised.
    A mirror must be promoted, and all 100 confirmed messages must be lost."""
    queues = rmq_observe(the_master_is_stopped)

    judge(*check_promoted_with_loss(queues[ALWAYS_ON_SHUTDOWN]))


@scenario(
    "S8",
    kind="demonstration",
    title="ha-promote-on-failure: when-synced overrides ha-promote-on-shutdown: always",
    situation="leader stopped, no mirror promotable",
    expects="failure_overrides_shutdown",
    observes=[the_master_is_stopped],
)
def test_promote_on_failure_when_synced_overrides_promote_on_shutdown(rmq_observe):
    """The policy has ``ha-promote-on-shutdown: always`` and ``ha-promote-on-failure: when-synced``.
    The leader gets SIGTERM while no mirror is synchronised. None may be promoted, and no message may be lost."""
    queues = rmq_observe(the_master_is_stopped)

    judge(*check_unavailable_without_loss(queues[CONFLICTING]))


@scenario(
    "S9",
    kind="demonstration",
    title="killing the leader during synchronisation leaves an empty mirror",
    situation="leader killed during synchronisation",
    traits=["kills_broker"],
    requires=["links"],
    seconds=75,
    faults=[killed, narrowed],
)
def test_leader_killed_during_sync_leaves_an_empty_mirror(rmq_stage):
    """The leader gets SIGKILL during a sync that links of 100 kB/s prolong. With ``ha-promote-on-failure: always``,
    every message must be lost. With ``when-synced``, the queue must be unavailable, then return with all of them."""
    queues = fail_leader(rmq_stage, KILL_POLICIES, killed, is_synchronising=True)

    judge(
        *check_promoted_with_loss(queues[ALWAYS_ON_FAILURE], LARGE_BACKLOG),
        *check_unavailable_without_loss(queues[WHEN_SYNCED], LARGE_BACKLOG),
    )


def fail_leader(
    stage: Stage, policies: Policies, fault: Callable[[Cluster, Node], Fault], *, is_synchronising: bool = False
) -> dict[str, Unsynced]:
    """Fill a queue per policy, add unsynchronised mirrors and fail the leader. Once it is back, consume the rest."""
    cluster = stage.cluster
    victim = cluster.nodes[1]
    for queue in policies:
        cluster.declare(queue, home=victim)
    workload = stage.workload(*policies)
    lossy_streams = [workload.stream_of(queue) for queue in (ALWAYS_ON_FAILURE, ALWAYS_ON_SHUTDOWN)]
    stage.expect_loss(*lossy_streams, reason="an empty mirror is promoted")
    workload.prepare()

    messages = LARGE_BACKLOG if is_synchronising else FILLED
    _fill_then_mirror(cluster, workload, policies, messages)
    in_sync = {queue: cluster.replicas(queue).in_sync - {victim.name} for queue in policies}

    with contextlib.ExitStack() as faults:
        if is_synchronising:
            links = stage.links.around(victim)
            faults.enter_context(stage.chaos.inject(narrowed(cluster, links, kilobytes_per_second=LINK_BANDWIDTH)))
            _start_synchronisation(cluster, victim, policies)
        faults.enter_context(stage.chaos.inject(fault(cluster, victim)))
        new_leaders = {queue: _await_new_leader(cluster, queue, victim) for queue in policies}
        answers = {queue: _probe_queue(cluster, queue, victim) for queue in policies}

    _synchronise_and_consume(cluster, workload, policies)
    streams = {stream.queue: stream for stream in workload.collect().streams}
    return {
        queue: Unsynced(
            in_sync=in_sync[queue],
            new_leader=new_leaders[queue],
            answer=answers[queue],
            control_answered=ACCEPTED in answers.values(),
            stream=streams[queue],
        )
        for queue in policies
    }


def _fill_then_mirror(cluster: Cluster, workload: Workload, policies: Policies, messages: int) -> None:
    """Fill each queue before it gets its policy, so that its mirrors start empty."""
    for queue, policy in policies.items():
        workload.publish_some(queue, messages, body=BODY_BYTES)
        keys = {"ha_mode": "all", "ha_sync_mode": "manual", "ha_sync_batch_size": SYNC_BATCH_SIZE, **policy}
        cluster.policy(f"for-{queue}", f"^{re.escape(queue)}$", **keys)
    for queue in policies:
        cluster.await_members(queue, *cluster.nodes)


def _synchronise_and_consume(cluster: Cluster, workload: Workload, queues: Iterable[str]) -> None:
    """Bring every mirror up to date, and start to read what is left in each queue."""
    # A mirror under manual synchronisation may stay unsynchronised even if the queue is empty.
    for queue in queues:
        cluster.await_members(queue, *cluster.nodes)  # an earlier sync would skip the returning mirror
        cluster.any_answering().api.queue_action(cluster.vhost, queue, "sync")
        cluster.await_synced(queue, copies=len(cluster.nodes))
        workload.consume(queue)


def _probe_queue(cluster: Cluster, queue: str, victim: Node) -> str:
    """Return a broker's response for the queue. The API call times out after 5 s; the load would wait for minutes."""
    try:
        cluster.any_answering(excluded=(victim,)).api.counts(cluster.vhost, queue)
    except (ToolFailed, KeyError) as error:
        return describe_failure(error)
    return ACCEPTED


def _start_synchronisation(cluster: Cluster, leader: Node, queues: Iterable[str]) -> None:
    """Start synchronising, and wait until the log shows it in progress. A synchronising leader answers no queries."""
    began = clock.now()
    for queue in queues:
        leader.api.queue_action(cluster.vhost, queue, "sync")

    def last_lines() -> dict[str, str]:
        lines = leader.read_log(began)
        return {queue: _find_last_mention(lines, queue) for queue in queues}

    await_match(
        last_lines,
        lambda last: all(SYNC_IN_PROGRESS.search(line) for line in last.values()),
        what="every queue to start synchronising",
        within=seconds(10),
    )


def _find_last_mention(lines: Sequence[str], queue: str) -> str:
    for line in reversed(lines):
        if f"'{queue}'" in line:
            return line
    return ""


def _await_new_leader(cluster: Cluster, queue: str, victim: Node) -> str | None:
    try:
        return cluster.await_leader(queue, other_than=victim, within=LED_WITHIN).name
    except InvariantNotUpheld:
        return None
