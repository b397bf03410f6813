"""Chapter 2, promotion: without a synchronised mirror, the policy chooses between loss and unavailability.

A mirror added to a non-empty queue stays unsynchronised under manual synchronisation, so no restart is needed.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

import pytest
from experiments.probes.unreplicated_queues import ACCEPTED, describe_failure, is_out_of_reach

from pytest_rmqha.checkers.observed import observed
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
    seconds,
    stopped,
)

pytestmark = [pytest.mark.rmq_requires("two_nodes", "mirrors"), pytest.mark.rmq_profile("weekly")]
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
    return fail_leader(stage, KILL_POLICIES, killed)


@experiment(seconds=55)
def the_master_is_stopped(stage: Stage) -> dict[str, Unsynced]:
    return fail_leader(stage, STOP_POLICIES, stopped)


def require_unsynchronised(seen: Unsynced, filled: int) -> None:
    confirmed = seen.stream.confirmed.count()
    require(confirmed == filled, f"{confirmed} of {filled} messages were confirmed")
    require(not seen.in_sync, f"already synchronised before the fault: {format_names(seen.in_sync)}")


def check_promoted_with_loss(seen: Unsynced, filled: int = FILLED) -> tuple[Verdict, ...]:
    require_unsynchronised(seen, filled)
    reason = f"{seen.new_leader or 'no node'} led the queue while its leader was down; expected a mirror"
    return check("an_empty_mirror_leads", seen.new_leader, reason), loss_is_seen(seen.stream, filled)


def check_unavailable_without_loss(seen: Unsynced, filled: int = FILLED) -> tuple[Verdict, ...]:
    """A time-out counts as unavailable, so the broker must have responded for another queue."""
    require_unsynchronised(seen, filled)
    require(seen.control_answered, "the broker responded for no queue, not even for one with a leader")
    reason = f"{seen.new_leader or 'no node'} led the queue while its leader was down; it must be unavailable (response: {seen.answer})"
    lost, refused = count_lost(seen.stream), is_out_of_reach(seen.answer, may_be_silent=True)
    loss = f"{lost} of {filled} messages lost (limit 0)"
    return (
        observed("queue_has_no_leader", seen.new_leader is None and refused, reason),
        check("messages_return_with_the_leader", not lost, loss, count=Count(lost, "messages")),
    )


@pytest.mark.rmq_scenario("S4")
def test_an_empty_mirror_takes_over_from_a_killed_master_and_everything_is_lost(rmq_observe):
    """The policy has ``ha-promote-on-failure: always``. The leader gets SIGKILL while no mirror is synchronised."""
    judge(*check_promoted_with_loss(rmq_observe(the_master_is_killed)[ANY_LEADS]))


@pytest.mark.rmq_scenario("S5")
def test_promote_when_synced_leaves_queue_unavailable_after_leader_is_killed(rmq_observe):
    """The policy has ``ha-promote-on-failure: when-synced``. The leader gets SIGKILL while no mirror is synchronised.
    No mirror may be promoted, and all 100 messages must return with the leader."""
    judge(*check_unavailable_without_loss(rmq_observe(the_master_is_killed)[IN_SYNC_LEADS]))


@pytest.mark.rmq_scenario("S6")
def test_default_policy_leaves_unsynced_queue_unavailable_after_leader_stops(rmq_observe):
    """``ha-promote-on-shutdown`` is left at ``when-synced``. The leader gets SIGTERM while no mirror is synchronised.
    No mirror may be promoted, and all 100 messages must return with the leader."""
    judge(*check_unavailable_without_loss(rmq_observe(the_master_is_stopped)[DEFAULTS]))


@pytest.mark.rmq_scenario("S7")
def test_an_empty_mirror_takes_over_from_a_stopped_master_if_a_policy_lets_it(rmq_observe):
    """The policy has ``ha-promote-on-shutdown: always``. The leader gets SIGTERM while no mirror is synchronised.
    A mirror must be promoted, and all 100 confirmed messages must be lost."""
    judge(*check_promoted_with_loss(rmq_observe(the_master_is_stopped)[ANY_LEADS_THEN]))


@pytest.mark.rmq_scenario("S8")
def test_promote_on_failure_when_synced_overrides_promote_on_shutdown(rmq_observe):
    """The policy has ``ha-promote-on-shutdown: always`` and ``ha-promote-on-failure: when-synced``.
    The leader gets SIGTERM while no mirror is synchronised. None may be promoted, and no message may be lost."""
    judge(*check_unavailable_without_loss(rmq_observe(the_master_is_stopped)[FAILURE_WINS]))


@pytest.mark.rmq_scenario("S9")
@pytest.mark.rmq_requires("links")
@experiment(seconds=75)
def test_a_master_that_is_killed_in_the_middle_of_a_synchronisation_leaves_an_empty_mirror(rmq_stage):
    """The leader gets SIGKILL during a sync that links of 100 kB/s prolong. With ``ha-promote-on-failure: always``,
    every message must be lost. With ``when-synced``, the queue must be unavailable, then return with all of them."""
    seen = fail_leader(rmq_stage, KILL_POLICIES, killed, is_synchronising=True)

    judge(*check_promoted_with_loss(seen[ANY_LEADS], MANY), *check_unavailable_without_loss(seen[IN_SYNC_LEADS], MANY))


def fail_leader(
    stage: Stage, policies: Policies, fault: Callable[[Cluster, Node], Fault], *, is_synchronising: bool = False
) -> dict[str, Unsynced]:
    """Fill a queue per policy, add unsynchronised mirrors, fail the leader, and consume what is left after its return."""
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
        lines = leader.read_log(began)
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
