"""Resources: the effect of one broker's resource alarm on every client."""

import contextlib
from collections.abc import Iterator

import pytest

from pytest_rmqha.probes.balancers.alarm_checks import await_reaction, list_alarm_checks
from pytest_rmqha.probes.resources.alarms import (
    await_all_notified,
    await_last_confirm,
    find_unblocked,
    publish_on_each_broker,
)
from pytest_rmqha.probes.waits import await_counter, count_confirms, note_held
from pytest_rmqha.testing import (
    BROKER_KILL,
    MEMORY_ALARM,
    ClientEventKind,
    Diagnosis,
    EventKind,
    InvariantNotUpheld,
    Workload,
    blame,
    build_safety_checkers,
    check,
    check_time,
    clock,
    disk_alarm,
    find_event,
    format_count,
    format_names,
    judge,
    killed,
    measure_stall_after,
    memory_alarm,
    new_connections_are_served_within,
    require,
    scenario,
    seconds,
    verify,
)

pytestmark = [
    pytest.mark.rmq_requires("majority", "quorum"),
    pytest.mark.rmq_profile("nightly"),
]

QUEUE = "ha.backlog"
BACKLOG = 500


@scenario(
    "L1",
    title="a memory alarm on one broker blocks all publishers but no consumers",
    situation="memory alarm on one broker",
    traits=["alarm_checks"],
    seconds=11,
    faults=[memory_alarm],
)
def test_memory_alarm_blocks_all_publishers_but_no_consumer(rmq_stage):
    """An alarm on one broker blocks the publishers of every broker, while a backlog can still be consumed.
    It is part of the gate if a proxy's health check may see alarms, and lasts until that check would have reacted."""
    health_checks = list_alarm_checks(rmq_stage)
    suspects = Diagnosis(tuple(health_check.location for health_check in health_checks))
    keeper, *_, alarmed = rmq_stage.cluster.nodes
    workload = rmq_stage.workload_led_by(keeper)
    rmq_stage.replicated(QUEUE, home=keeper)
    workload.prepare()
    workload.publish_some(QUEUE, BACKLOG, stream="backlog")

    with suspecting(suspects), workload.running():
        direct_streams = publish_on_each_broker(rmq_stage, workload, "ha.load", prefix="on")
        workload.await_progress(within=seconds(10), streams=list(direct_streams))
        publishers = set(direct_streams) | {workload.stream_of(queue) for queue in workload.queues}

        with rmq_stage.chaos.inject(memory_alarm(rmq_stage.cluster, alarmed)):
            raised_at = find_event(rmq_stage.events, EventKind.FAULT_INJECTED).at
            blocked_at = await_all_notified(rmq_stage, ClientEventKind.BLOCKED, publishers, raised_at)
            confirms_at_block = await_last_confirm(workload)
            await_reaction(health_checks)
            consumed = consume_backlog(workload)
            confirmed = count_confirms(workload) - confirms_at_block

        cleared_at = find_event(rmq_stage.events, EventKind.FAULT_HEALED).at
        note_held(rmq_stage, cleared_at - blocked_at)
        unblocked_at = await_all_notified(rmq_stage, ClientEventKind.UNBLOCKED, publishers, cleared_at)
        workload.await_progress(within=seconds(15), streams=sorted(publishers), deliveries=False)

    brokers = {connect.peer for connect in workload.history.connects if connect.ok and connect.role in direct_streams}
    require(len(brokers) == len(direct_streams), f"the direct publishers reached only {format_names(brokers)}")

    confirm_reason = f"{format_count(confirmed, 'message')} confirmed during the alarm; expected 0"
    delivery_reason = f"{consumed} of {BACKLOG} messages were consumed during the alarm; all are required"
    judge(
        check("nothing_is_confirmed_during_the_alarm", confirmed == 0, confirm_reason),
        check("consumers_continue_during_the_alarm", consumed == BACKLOG, delivery_reason),
    )

    took = unblocked_at - cleared_at
    limit = rmq_stage.budget.of(MEMORY_ALARM, "recovery")
    judge(check_time("publishers_are_let_on", took, limit, "publishers", "resume after the alarm"))

    served = new_connections_are_served_within(rmq_stage.budget.of(MEMORY_ALARM, "connecting"))
    safety = build_safety_checkers(rmq_stage.diagnose)
    verify(workload.history, *safety, lambda history: blame(served(history), suspects))


@scenario(
    "L2",
    title="a disk alarm blocks publishers on every broker, including one that restarts meanwhile",
    situation="queue leader killed during a disk alarm",
    traits=["kills_broker"],
    requires=["all_disc"],
    seconds=28,
    faults=[disk_alarm, killed],
)
def test_disk_alarm_blocks_all_publishers_across_a_leader_kill(rmq_stage):
    """One node's ``disk_free_limit`` is raised to a petabyte. The leader, on another node, gets SIGKILL and restarts.
    Only a quorum queue is loaded, because a mirror does not synchronise during an alarm."""
    cluster = rmq_stage.cluster
    *_, leader, alarmed = cluster.nodes
    workload = rmq_stage.workload(rmq_stage.quorum("quorum.load", home=leader))
    cluster.await_written(workload.queue)

    with workload.running():
        with rmq_stage.chaos.inject(disk_alarm(cluster, alarmed)):
            unblocked_before = find_unblocked(rmq_stage, workload, "before")
            blocked_at = clock.now()
            with rmq_stage.chaos.inject(killed(cluster, leader)):
                cluster.await_leader(workload.queue, other_than=leader, within=seconds(15))
            unblocked_after = find_unblocked(rmq_stage, workload, "after")
            cleared_at = clock.now()
            note_held(rmq_stage, cleared_at - blocked_at)
        workload.await_progress(within=seconds(30), streams=list(workload.progress()))

    history = workload.history
    limit = rmq_stage.budget.of(BROKER_KILL, "recovery")
    took = measure_stall_after(history, cleared_at)
    rule = f"every broker must block new publishers during a disk alarm on {alarmed}"
    reason_before = f"{rule}; not blocking: {format_names(unblocked_before)}"
    reason_after = f"{rule}, also after a restart of {leader}; not blocking: {format_names(unblocked_after)}"
    judge(
        check("a_disk_alarm_blocks_every_broker", not unblocked_before, reason_before, timed=True),
        check("the_alarm_outlasts_a_restart", not unblocked_after, reason_after, timed=True),
        check_time("publishers_are_let_on", took, limit, "clients", "resume after the alarm", history=history),
    )
    rmq_stage.verify_safety(history)


@contextlib.contextmanager
def suspecting(suspects: Diagnosis) -> Iterator[None]:
    """Give a failure in the block these suspect lines, unless it has its own."""
    try:
        yield
    except InvariantNotUpheld as failure:
        failure.locations = failure.locations or suspects.locations
        raise


def consume_backlog(workload: Workload) -> int:
    workload.consume(QUEUE)
    what = f"{BACKLOG} messages to be consumed while publishers are blocked"
    within = seconds(15)
    return await_counter(workload, "backlog", "delivered", BACKLOG, what=what, within=within, error=InvariantNotUpheld)
