"""Chapter 6, planned maintenance: migrating from mirrored queues to quorum queues."""

from __future__ import annotations

from collections.abc import Mapping

import pytest
from experiments.maintenance import quorum_migration as migration
from experiments.maintenance.quorum_migration import NEW, OLD
from limits import Count, check, check_vip_stays
from oracle import build_checkers, count_lost, require

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.checkers.verdict import Verdict, judge, verify
from pytest_rmqha.experiment import experiment
from pytest_rmqha.objectives import BROKER_KILL
from pytest_rmqha.replicas import Replicas
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History

pytestmark = pytest.mark.rmq_requires("majority", "quorum", "mirroring_policy")

BACKLOG, MESSAGES, RATE = "backlog", 2000, 150


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("R8")
@experiment(seconds=90)
def test_a_mirrored_queue_moves_to_a_quorum_queue_under_load_and_loses_nothing(stage, budget, blamed):
    """Consumers move first, a shovel forwards the old queue's messages, publishers follow, and the old queue is deleted."""
    cluster = stage.cluster
    home, other, *_ = cluster.nodes
    stage.mirrored(OLD, home=home)
    workload = stage.workload(stage.quorum("quorum.load", home=other))
    before, holder = cluster.replicas(OLD), stage.find_vip_holder()

    with workload.running(), migration.shovel_plugin_enabled(cluster) as started:
        workload.publish(OLD, rate=RATE)
        workload.consume(OLD)
        workload.await_progress(within=seconds(15), streams=[workload.stream_of(OLD)])

        stage.quorum(NEW, home=other)
        workload.stop(role=f"c.{OLD}")
        workload.publish_some(OLD, MESSAGES, stream=BACKLOG)
        workload.consume(NEW)
        with migration.shovel_running(cluster):
            workload.await_progress(within=seconds(30), streams=[workload.stream_of(OLD)])
            workload.stop(stream=workload.stream_of(OLD))
            left = migration.await_empty(cluster, OLD)
        workload.publish(NEW, rate=RATE)
        workload.await_progress(within=seconds(15), streams=[workload.stream_of(NEW)])
        after = cluster.replicas(NEW)
        remains = migration.delete_old_queue(cluster)
        workload.await_progress(within=seconds(15), streams=[*map(workload.stream_of, (NEW, *workload.queues))])
    moves, holders = stage.count_vip_moves(), (holder, stage.find_vip_holder())

    require(len(before.members) > 1, f"{OLD} was not mirrored: it was only on {format_names(before.members)}")
    deleted = f"{OLD} and its policy must be deleted; remaining: {format_names(remains)}"
    judge(
        *([check_plugin(started)] if started else []),
        check("the_old_queue_is_empty", left == 0, f"{OLD} must be empty; its message count is {left}"),
        check_messages(workload.history),
        check_replicas(after, len(before.members)),
        check("the_old_queue_is_gone", not remains, deleted),
        *check_vip_stays(holders, moves),
    )
    verify(workload.history, *build_checkers(budget, BROKER_KILL, blamed))


def check_plugin(started: Mapping[str, bool]) -> Verdict:
    failed = [node for node, is_running in started.items() if not is_running]
    reason = f"the shovel plugin must start without a broker restart; failed on: {format_names(failed)}"
    return check("the_shovel_needs_no_restart", not failed, reason)


def check_messages(history: History) -> Verdict:
    streams = {stream.name: stream for stream in history.streams}
    confirmed = {name: streams[name].confirmed.count() for name in (BACKLOG, f"p.{OLD}", f"p.{NEW}") if name in streams}
    require(confirmed.get(BACKLOG) == MESSAGES, f"{confirmed.get(BACKLOG, 0)} of {MESSAGES} messages were confirmed")
    require(len(confirmed) == 3 and all(confirmed.values()), f"3 streams need confirms: {format_names(confirmed)}")
    lost = {name: count for name in confirmed if (count := count_lost(streams[name]))}
    reason = f"confirmed messages: {format_names(confirmed)}; lost: {format_names(lost)} (limit 0)"
    return check("all_messages_reach_the_new_queue", not lost, reason, count=Count(sum(lost.values()), "messages"))


def check_replicas(new: Replicas, required: int) -> Verdict:
    reason = f"{NEW} has {format_count(len(new.in_sync), 'synchronised member')}; required: {required}"
    return check(
        "the_new_queue_is_replicated", len(new.in_sync) >= required, reason, timed=len(new.members) >= required
    )
