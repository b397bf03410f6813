"""Cluster restart: every broker goes down, and they are started in a given order."""

import pytest

from pytest_rmqha.probes.brokers.cold_start import (
    check_healthy,
    check_solo_start,
    check_waited,
    describe_wrong_order,
    measure_recovery,
    stop_brokers_in_turn,
)
from pytest_rmqha.probes.brokers.start_alone import extend_by_watch_time
from pytest_rmqha.probes.queues.late_messages import LateMessages
from pytest_rmqha.probes.queues.parked_messages import PERSISTENT, TRANSIENT, add_parked_messages, check_messages_kept
from pytest_rmqha.probes.queues.user_backlog import add_user_backlog
from pytest_rmqha.testing import (
    COLD_START,
    Symptom,
    check,
    format_groups,
    format_names,
    judge,
    require,
    scenario,
    stopped_whole,
)

from .durability import kept_by, restart_all_nodes_at_once
from .whole_cluster import kill_all_nodes, kill_all_nodes_and_start_one, restart_cluster_in_reverse_order

pytestmark = pytest.mark.rmq_requires("majority", "quorum", "all_disc")


@scenario(
    "B1",
    title="a cluster started in reverse stop order keeps all data",
    situation="cluster restarted in the right order",
    traits=["restarts_cluster"],
    on_servers=True,
    several_members=True,
    observes=[restart_cluster_in_reverse_order],
)
def test_a_cluster_that_starts_with_the_node_stopped_last_keeps_everything(rmq_observe):
    """All nodes get SIGTERM in turn under load, and start in reverse order. On Mnesia, the last must boot alone.
    A replicated and an unreplicated durable queue must each keep their 100 persistent messages."""
    cold_start = rmq_observe(restart_cluster_in_reverse_order)

    if cold_start.alone is not None:
        judge(check_solo_start(cold_start.alone, rmq_observe.diagnose))
    judge(check_healthy(rmq_observe, cold_start.restart.healthy_after))
    judge(check_messages_kept(cold_start.restart.parked, rmq_observe.diagnose))
    rmq_observe.verify_service(cold_start.restart.history)


@scenario(
    "B3",
    title="a cluster started in the wrong order waits for its last broker and keeps all data",
    situation="cluster restarted in the wrong order",
    traits=["restarts_cluster", "restarts_in_wrong_order"],
    on_servers=True,
    several_members=True,
    seconds=38,
    faults=[stopped_whole],
    symptoms=[Symptom.CLUSTER_FORMATION],
)
def test_the_first_stopped_node_waits_for_the_last_one_and_all_join(rmq_stage, rmq_note):
    """The brokers stop in turn. The first has stale metadata, so it must serve no client until the others start.
    The messages that the others confirmed after it had stopped must survive."""
    first, *others = rmq_stage.cluster.nodes
    workload = rmq_stage.workload_led_by(first)
    parked = add_parked_messages(rmq_stage, workload)  # these have no consumer, and are counted after the restart
    backlog = rmq_stage.add_backlog(workload, first, keeper=others[-1])
    user_backlog = add_user_backlog(rmq_stage, workload, first, "a restart in the wrong order")
    late = LateMessages(backlog, user_backlog)  # the others confirm these once the first broker has stopped
    title = describe_wrong_order(rmq_stage.cluster)

    # Docker stops brokers 1, 2 and 3 with SIGTERM. They are started in the wrong order: 1, then 3 and 2.
    with (
        workload.running(),
        stop_brokers_in_turn(rmq_stage, [first, *others], title, after_first=late.await_confirms) as stopped,
    ):
        wait = stopped.start_alone(first)  # it must not finish its boot
        solo_start = stopped.start_in_reverse(others)  # the last one must, before broker 2 is started

    rmq_note(*user_backlog.traffic.notes)
    judge(check_waited(wait, rmq_stage.diagnose))
    if solo_start is not None:  # under Khepri, a boot needs a majority
        judge(check_solo_start(solo_start, rmq_stage.diagnose))
    judge(check_healthy(rmq_stage, measure_recovery(rmq_stage.events)))
    judge(check_messages_kept(parked, rmq_stage.diagnose))
    stall = extend_by_watch_time(rmq_stage.limit("publishing"), wait, solo_start)  # the test kept the brokers down
    rmq_stage.verify_service(workload.history, stall=stall)
    user_backlog.traffic.verify_waits(stall, rmq_stage.diagnose, COLD_START)
    require(late.are_confirmed, "no message was confirmed after the first broker had stopped")


@scenario(
    "B7",
    title="confirmed persistent messages survive killing all brokers at once",
    situation="all brokers killed",
    traits=["restarts_cluster", "kills_broker"],
    on_servers=True,
    several_members=True,
    observes=[kill_all_nodes],
)
def test_killing_every_broker_at_once_keeps_what_was_confirmed_and_persistent(rmq_observe):
    """Every broker is killed under load and started again. Only quorum queues may keep transient messages."""
    restart = rmq_observe(kill_all_nodes)

    judge(check_healthy(rmq_observe, restart.healthy_after))
    judge(check_messages_kept(restart.parked, rmq_observe.diagnose))
    rmq_observe.verify_service(restart.history)


@scenario(
    "B5",
    title="a cluster stopped and started all at once boots with every queue running",
    situation="cluster restarted all at once",
    profile="nightly",
    observes=[restart_all_nodes_at_once],
)
def test_every_queue_runs_after_simultaneous_cluster_restart(rmq_observe):
    """All nodes get SIGTERM under load. An unreplicated durable queue must also keep its 100 persistent messages."""
    restart = rmq_observe(restart_all_nodes_at_once)

    confirmed = restart.confirmed["persistent.durable"]
    delivered = restart.delivered["persistent.durable"]
    require(confirmed == PERSISTENT, f"{confirmed} of {PERSISTENT} messages were confirmed before the stop")
    judge(check_healthy(rmq_observe, restart.healthy_after))

    survived = f"{delivered} of {PERSISTENT} persistent messages survived the restart; all are required"
    diagnosis = rmq_observe.diagnose(Symptom.CLUSTER_FORMATION)
    judge(
        restart.check_queues_run("every_durable_queue_runs", diagnosis),
        check("persistent_messages_are_left", delivered == PERSISTENT, survived, diagnosis),
    )
    rmq_observe.verify_service(restart.history)


@scenario(
    "B12",
    kind="demonstration",
    title="a restart keeps only durable objects, persistent messages and quorum queue contents",
    situation="cluster restarted, some data transient",
    profile="nightly",
    observes=[restart_all_nodes_at_once],
)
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


@scenario("B6", kind="demonstration", profile="nightly", observes=[kill_all_nodes_and_start_one])
def test_broker_started_alone_after_all_were_killed_waits_for_its_peers(rmq_observe):
    """One node gets SIGKILL under load, and then all the others. The node that died first is started alone."""
    restart = rmq_observe(kill_all_nodes_and_start_one)

    wait = restart.peer_wait
    judge(check("node_waits_for_its_peers", wait.waited, f"the broker must wait; it was {wait}"))


@scenario(
    "B6",
    kind="promise",
    title="after all brokers are killed, a lone broker waits for the others and no message is lost",
    situation="all brokers killed, one started alone",
    traits=["kills_broker"],
    profile="nightly",
    observes=[kill_all_nodes_and_start_one],
)
def test_cluster_recovers_when_one_broker_starts_first_after_all_were_killed(rmq_observe):
    """One node gets SIGKILL under load, then all the others. It is started alone, and they follow while it waits."""
    restart = rmq_observe(kill_all_nodes_and_start_one)

    judge(check_healthy(rmq_observe, restart.healthy_after))
    stall = extend_by_watch_time(rmq_observe.limit("publishing"), restart.peer_wait)
    rmq_observe.verify_service(restart.history, stall=stall)
