"""Cluster restart: every broker goes down, and they are started in a given order."""

import pytest

from pytest_rmqha.testing import (
    COLD_START,
    Cluster,
    EventKind,
    Symptom,
    build_checkers,
    check,
    experiment,
    format_groups,
    format_names,
    judge,
    observes,
    require,
    start_in_order,
    stopped_whole,
    verify,
)

from ..shared.waits import note_held
from .durability import kept_by, restart_all_nodes_at_once
from .start_alone import extend_by_watch_time, start_timed, watch_waiting
from .whole_cluster import (
    PERSISTENT,
    TRANSIENT,
    check_healthy,
    check_messages_kept,
    check_solo_start,
    kill_all_nodes,
    kill_all_nodes_and_start_one,
    restart_cluster_in_reverse_order,
    split_last_stopped,
    stop_brokers_in_turn,
    watch_last_stopped,
)
from .wrong_order import WrongOrderLoad

pytestmark = [
    pytest.mark.rmq_safety_checks,
    pytest.mark.rmq_requires("majority", "quorum", "all_disc"),
]


@pytest.mark.rmq_scenario(
    "B1",
    title="a cluster started in reverse stop order keeps all data",
    situation="cluster restarted in the right order",
    traits=["restarts_cluster"],
)
@pytest.mark.rmq_on_servers(several_members=True)
@observes(restart_cluster_in_reverse_order)
def test_a_cluster_that_starts_with_the_node_stopped_last_keeps_everything(rmq_observe, rmq_budget, rmq_diagnose):
    """All nodes get SIGTERM in turn under load, and start in reverse order. On Mnesia, the last must boot alone.
    A replicated and an unreplicated durable queue must each keep their 100 persistent messages."""
    cold_start = rmq_observe(restart_cluster_in_reverse_order)

    if cold_start.alone is not None:
        judge(check_solo_start(cold_start.alone, rmq_diagnose))
    judge(check_healthy(cold_start.restart.healthy_after, rmq_budget, rmq_diagnose))
    judge(check_messages_kept(cold_start.restart, rmq_diagnose))
    verify(cold_start.restart.history, *build_checkers(rmq_budget, COLD_START, rmq_diagnose))


@pytest.mark.rmq_scenario(
    "B3",
    title="a cluster started in the wrong order waits for its last broker and keeps all data",
    situation="cluster restarted in the wrong order",
    traits=["restarts_cluster", "restarts_in_wrong_order"],
)
@pytest.mark.rmq_on_servers(several_members=True)
@experiment(seconds=38, faults=[stopped_whole], symptoms=[Symptom.CLUSTER_FORMATION])
def test_the_first_stopped_node_waits_for_the_last_one_and_all_join(rmq_stage, rmq_budget, rmq_diagnose, rmq_note):
    """The brokers stop in turn. The first has stale metadata, so it must serve no client until the others start.
    The messages that the others confirmed after it had stopped must survive."""
    first, *others = rmq_stage.cluster.nodes
    last, rest = split_last_stopped(rmq_stage.cluster, others)  # of three brokers: the third, and the second
    load = WrongOrderLoad(rmq_stage)
    title = describe_wrong_order(rmq_stage.cluster)

    # Docker stops each broker with SIGTERM, and the block starts them again: the stale one first.
    with load.running(), stop_brokers_in_turn(rmq_stage, title, after_first=load.confirm_late_messages):
        started_at = start_timed(first)
        wait = watch_waiting(first, started_at, rmq_stage.series)
        if wait.waited:
            note_held(rmq_stage, wait.lasted)
        if wait.has_stopped_waiting:  # the check below is not reached if the cluster then fails to recover
            rmq_stage.timeline.add(EventKind.NOTE, first.service, "did not wait for its peers", stopped_waiting=True)

        started_at = start_timed(*last)
        solo_start = watch_last_stopped(last[0], started_at, rmq_stage.series)

        start_in_order(rest)

    rmq_note(*load.user_traffic.notes)
    reason = f"the broker that was stopped first must wait for its peers; it was {wait}"
    diagnosis = rmq_diagnose(Symptom.CLUSTER_FORMATION)
    judge(check("the_first_stopped_waits", wait.waited, reason, diagnosis, timed=not wait.has_stopped_waiting))
    if solo_start is not None:
        judge(check_solo_start(solo_start, rmq_diagnose))
    judge(check_healthy(load.restart.healthy_after, rmq_budget, rmq_diagnose))
    judge(check_messages_kept(load.restart, rmq_diagnose))

    stall = extend_by_watch_time(rmq_budget.of(COLD_START, "publishing"), wait, solo_start)
    verify(load.restart.history, *build_checkers(rmq_budget, COLD_START, rmq_diagnose, stall=stall))
    load.user_traffic.verify_waits(stall, rmq_diagnose, COLD_START)
    require(load.has_late_messages, "no message was confirmed after the first broker had stopped")


def describe_wrong_order(cluster: Cluster) -> str:
    stop_order = ", ".join(str(number) for number in range(1, len(cluster.nodes) + 1))
    last_to_third = ", ".join(str(number) for number in range(len(cluster.nodes), 2, -1))
    return f"wrong order: cluster stopped in the order {stop_order}; node 1 started alone, then {last_to_third} and 2"


@pytest.mark.rmq_scenario(
    "B7",
    title="confirmed persistent messages survive killing all brokers at once",
    situation="all brokers killed",
    traits=["restarts_cluster", "kills_broker"],
)
@pytest.mark.rmq_on_servers(several_members=True)
@observes(kill_all_nodes)
def test_killing_every_broker_at_once_keeps_what_was_confirmed_and_persistent(rmq_observe, rmq_budget, rmq_diagnose):
    """Every broker is killed under load and started again. Only quorum queues may keep transient messages."""
    restart = rmq_observe(kill_all_nodes)

    judge(check_healthy(restart.healthy_after, rmq_budget, rmq_diagnose))
    judge(check_messages_kept(restart, rmq_diagnose))
    verify(restart.history, *build_checkers(rmq_budget, COLD_START, rmq_diagnose))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario(
    "B5",
    title="a cluster stopped and started all at once boots with every queue running",
    situation="cluster restarted all at once",
)
@observes(restart_all_nodes_at_once)
def test_every_queue_runs_after_simultaneous_cluster_restart(rmq_observe, rmq_budget, rmq_diagnose):
    """All nodes get SIGTERM under load. An unreplicated durable queue must also keep its 100 persistent messages."""
    restart = rmq_observe(restart_all_nodes_at_once)

    confirmed = restart.confirmed["persistent.durable"]
    delivered = restart.delivered["persistent.durable"]
    require(confirmed == PERSISTENT, f"{confirmed} of {PERSISTENT} messages were confirmed before the stop")
    judge(check_healthy(restart.healthy_after, rmq_budget, rmq_diagnose))

    survived = f"{delivered} of {PERSISTENT} persistent messages survived the restart; all are required"
    judge(
        restart.check_queues_run("every_durable_queue_runs", rmq_diagnose(Symptom.CLUSTER_FORMATION)),
        check(
            "persistent_messages_are_left", delivered == PERSISTENT, survived, rmq_diagnose(Symptom.CLUSTER_FORMATION)
        ),
    )
    verify(restart.history, *build_checkers(rmq_budget, COLD_START, rmq_diagnose))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario(
    "B12",
    kind="demonstration",
    title="a restart keeps only durable objects, persistent messages and quorum queue contents",
    situation="cluster restarted, some data transient",
)
@observes(restart_all_nodes_at_once)
def test_cluster_restart_keeps_only_durable_objects_and_stored_messages(rmq_observe, rmq_series):
    """All nodes get SIGTERM at once. Only durable queues, exchanges (on Khepri, all) and their bindings may return.
    A durable classic queue must keep only its persistent messages, and a quorum queue its transient ones too."""
    restart = rmq_observe(restart_all_nodes_at_once)

    confirmed = restart.confirmed
    kept = kept_by(rmq_series)
    require(confirmed["transient.durable"] == TRANSIENT, "the durable queue did not confirm every transient message")
    if restart.non_durable_queue:
        is_filled = confirmed["persistent.nondurable"] == PERSISTENT
        require(is_filled, "the non-durable queue did not confirm every message")
    restart.require_objects()
    reason = f"objects after the restart: {format_groups(restart.objects_after)}; expected {format_names(kept)}"
    all_kept = all(objects == kept for objects in restart.objects_after.values())
    judge(check("objects_kept", all_kept, reason))
    judge(restart.check_messages("only_stored_messages_survive"))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("B6", kind="demonstration")
@observes(kill_all_nodes_and_start_one)
def test_broker_started_alone_after_all_were_killed_waits_for_its_peers(rmq_observe):
    """One node gets SIGKILL under load, and then all the others. The node that died first is started alone."""
    restart = rmq_observe(kill_all_nodes_and_start_one)

    wait = restart.peer_wait
    judge(check("node_waits_for_its_peers", wait.waited, f"the broker must wait; it was {wait}"))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario(
    "B6",
    kind="promise",
    title="after all brokers are killed, a lone broker waits for the others and no message is lost",
    situation="all brokers killed, one started alone",
    traits=["kills_broker"],
)
@observes(kill_all_nodes_and_start_one)
def test_cluster_recovers_when_one_broker_starts_first_after_all_were_killed(rmq_observe, rmq_budget, rmq_diagnose):
    """One node gets SIGKILL under load, then all the others. It is started alone, and they follow while it waits."""
    restart = rmq_observe(kill_all_nodes_and_start_one)

    judge(check_healthy(restart.healthy_after, rmq_budget, rmq_diagnose))
    stall = extend_by_watch_time(rmq_budget.of(COLD_START, "publishing"), restart.peer_wait)
    verify(restart.history, *build_checkers(rmq_budget, COLD_START, rmq_diagnose, stall=stall))
