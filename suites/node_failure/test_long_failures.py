"""Node failure: a majority of the brokers is killed, or one is frozen until its peers give it up."""

import dataclasses
import math

import pytest

from pytest_rmqha.probes.brokers.pauses import detection_budget, recovery_budget
from pytest_rmqha.probes.brokers.rejoin import time_rejoin
from pytest_rmqha.probes.waits import note_held
from pytest_rmqha.testing import (
    COLD_START,
    REJOIN,
    SILENT_PARTITION,
    Budget,
    Cluster,
    Count,
    EventKind,
    Fault,
    Node,
    Symptom,
    Verdict,
    check,
    check_time,
    clock,
    count_confirmed,
    format_count,
    frozen,
    judge,
    killed,
    killed_at_once,
    measure_stall_after,
    require,
    require_confirmed,
    scenario,
    seconds,
    with_grace,
)

pytestmark = pytest.mark.rmq_requires("majority", "quorum", "all_disc")

BACKLOG = "quorum.backlog"
MESSAGES = 500
ENOUGH_ATTEMPTS = 100  # with fewer publishes, the absence of confirms proves nothing
WATCH_ON_MNESIA = seconds(8)  # a resumed node that has not rejoined by then is restarted


@scenario(
    "N13",
    kind="promise",
    default_kind="demonstration",
    title="without a majority a quorum queue confirms nothing, and it recovers without message loss",
    situation="majority of the brokers killed",
    expects="majority_lost",
    traits=["kills_broker"],
    profile="nightly",
    seconds=35,
    faults=[killed_at_once],
)
def test_without_a_majority_nothing_is_confirmed_and_nothing_is_lost(rmq_stage):
    """A majority of the nodes gets SIGKILL under a publisher on a survivor. Clients must resume when they return.
    Only quorum queues are loaded: a mirrored queue needs no majority, and can stay stopped after a pause."""
    rmq_stage.tolerate_stopped_mirrors()
    cluster = rmq_stage.cluster
    survivor = cluster.nodes[0]
    minority_size = (len(cluster.nodes) - 1) // 2
    majority = cluster.nodes[minority_size:]
    workload = rmq_stage.workload(rmq_stage.quorum("quorum.load", home=survivor))
    rmq_stage.quorum(BACKLOG, home=majority[0])
    workload.prepare()
    workload.publish_some(BACKLOG, MESSAGES, stream=BACKLOG)
    for queue in (workload.queue, BACKLOG):
        cluster.await_written(queue)

    with workload.running(progress_within=seconds(60)):
        workload.pin_publisher(survivor)
        with rmq_stage.chaos.inject(killed_at_once(cluster, majority)):
            killed_at = clock.now()
            attempted_before, _ = workload.count_messages("pinned")
            confirmed = workload.count_confirms_within(3, after=1)
            attempted_after, _ = workload.count_messages("pinned")
            is_paused = str(survivor) in cluster.find_paused()
            started_at = clock.now()  # leaving the block starts the brokers
            note_held(rmq_stage, started_at - killed_at)
        workload.await_progress(within=seconds(60))
        cluster.settled_messages(BACKLOG, survivor)
        workload.consume(BACKLOG)
        workload.stop(stream="pinned", within=2)

    history = workload.history.without_waits_of("pinned")
    require_confirmed(count_confirmed(history, BACKLOG), MESSAGES)

    stall = measure_stall_after(history, started_at)
    limit = rmq_stage.budget.of(COLD_START, "boot")
    action = "resume after the start"
    judge(
        check_minority(str(survivor), attempted_after - attempted_before, confirmed, is_paused),
        check_time("clients_return_with_the_majority", stall, limit, "clients", action, history=history),
    )
    rmq_stage.verify_safety(history)


def check_minority(survivor: str, attempted: int, confirmed: int, is_paused: bool) -> Verdict:
    """Check that nothing was confirmed, provided that the survivor was offered messages or had paused."""
    offered = f"{survivor} was offered {format_count(attempted, 'message')}"
    require(is_paused or attempted >= ENOUGH_ATTEMPTS, f"{offered}, fewer than {ENOUGH_ATTEMPTS}")

    evidence = f"{survivor} paused" if is_paused else offered
    reason = f"a quorum queue confirmed {format_count(confirmed, 'message')} without a majority (limit 0); {evidence}"
    return check("a_minority_confirms_nothing", not confirmed, reason, count=Count(confirmed, "messages"))


def _freeze_until_given_up(cluster: Cluster, node: Node, tick_time: float) -> Fault:
    """Freeze the broker until every peer reports it down. The fault is gone as soon as the broker runs."""
    freeze = frozen(cluster, node)

    def is_given_up() -> bool:
        return freeze.in_effect() and all(node.name not in peer.running_peers() for peer in cluster.others(node))

    return dataclasses.replace(
        freeze,
        title=f"{node} frozen beyond the tick time of {tick_time:g} s",
        in_effect=is_given_up,
        is_gone=freeze.undone,
        within=detection_budget(tick_time),
    )


@scenario(
    "N11",
    title="a quorum queue survives a freeze beyond the tick time, and the broker rejoins (on Mnesia, after a restart)",
    situation="queue leader frozen beyond the tick time",
    profile="weekly",
    seconds=35,
    faults=[_freeze_until_given_up, killed, frozen],
    ticks=1.25,
)
def test_a_leader_frozen_beyond_the_tick_time_is_replaced_and_rejoins(rmq_stage):
    """Freeze the leader's node until its peers give it up, as a suspended virtual machine would, and resume it.

    On Mnesia, it may continue as a separate cluster whatever the partition handling strategy (docs/known-behaviour.md).
    It is then restarted, which is the documented remedy. Mirrored queues can have two leaders meanwhile, so only a
    quorum queue is loaded.
    """
    rmq_stage.tolerate_stopped_mirrors()
    cluster = rmq_stage.cluster
    victim = cluster.nodes[-1]
    tick_time = cluster.tick_time()
    can_split = rmq_stage.series.has_partition_strategies
    workload = rmq_stage.workload(rmq_stage.quorum("quorum.load", home=victim)).shorten_heartbeats()
    cluster.await_written(workload.queue)

    with workload.running():
        with rmq_stage.chaos.inject(_freeze_until_given_up(cluster, victim, tick_time)):
            cluster.await_leader(workload.queue, other_than=victim, within=seconds(15))
            workload.await_progress(within=recovery_budget(tick_time))

        within = WATCH_ON_MNESIA if can_split else with_grace(seconds(60))
        rejoined_after = time_rejoin(rmq_stage, clock.now(), within)
        needs_restart = can_split and math.isinf(rejoined_after)
        if needs_restart:
            text = f"not rejoined {WATCH_ON_MNESIA} after the freeze; it is restarted"
            rmq_stage.timeline.add(EventKind.NOTE, str(victim), text)
            with rmq_stage.chaos.inject(killed(cluster, victim)):
                restarted_at = clock.now()  # leaving the block starts the broker
            rejoined_after = time_rejoin(rmq_stage, restarted_at, seconds(30))

    judge(check_rejoin(str(victim), rejoined_after, rmq_stage.budget.of(REJOIN, "recovery"), needs_restart))
    symptoms = [Symptom.SILENT_PEER, Symptom.FROZEN_BROKER, Symptom.KEPT_SESSIONS]
    rmq_stage.verify_service(workload.history, situation=SILENT_PARTITION, tick_time=tick_time, symptoms=symptoms)


def check_rejoin(victim: str, after: float, limit: Budget, was_restarted: bool) -> Verdict:
    if not was_restarted:
        return check_time("a_frozen_broker_rejoins", after, limit, victim, "rejoin after the freeze")
    split = f"it was still separate {WATCH_ON_MNESIA} after the freeze, which on Mnesia needs an operator to restart it"
    return check_time("a_frozen_broker_rejoins", after, limit, victim, "rejoin after its restart", detail=split)
