"""Disks: a broker's disk fills up, is full, or stalls."""

from dataclasses import replace

import pytest

from pytest_rmqha.probes.resources.disks import (
    SELF_RECOVERY,
    await_disk_alarm,
    await_free_space_below,
    await_self_recovery,
    read_own_state,
)
from pytest_rmqha.testing import (
    BROKER_KILL,
    KNOWN_RISK,
    REJOIN,
    ClientEventKind,
    Note,
    ServiceState,
    Stage,
    check,
    check_time,
    clock,
    disk_filled,
    disk_stalled,
    find_clients,
    judge,
    killed,
    measure_stall_after,
    poll_until,
    require,
    scenario,
    seconds,
    watch_for,
)

pytestmark = [
    pytest.mark.rmq_requires("disks", "majority", "quorum", "all_disc"),
    pytest.mark.rmq_profile("nightly"),
]

MEBIBYTE = 1 << 20
HEADROOM = 40 * MEBIBYTE  # the free space above disk_free_limit
MESSAGE_BYTES = 64 * 1024
MAX_MESSAGES = 4000
PUBLISHER = "p.quorum.backlog"  # the name that the workload gives to the publisher of quorum.backlog
FULL_FOR = 15  # seconds
STALLED_FOR = 30  # seconds


@scenario(
    "L12",
    title="when a backlog fills a disk, the alarm blocks publishers before it is full",
    situation="disk filling up",
    seconds=35,
    faults=[disk_filled],
)
def test_disk_alarm_blocks_publishers_before_the_disk_is_full(rmq_stage):
    """A leader's disk has 40 MiB more than its ``disk_free_limit``, and a backlog of up to 250 MiB uses them up."""
    leader = rmq_stage.cluster.nodes[0]
    workload = rmq_stage.workload(rmq_stage.quorum("quorum.backlog", home=leader))
    workload.prepare()
    free_limit = read_own_state(leader)["disk_free_limit"]
    initial_free = free_limit + HEADROOM

    def has_stopped_publishing() -> bool:
        return was_blocked(rmq_stage) or not workload.status()["streams"][PUBLISHER]["alive"]

    with rmq_stage.chaos.inject(disk_filled(leader, leave=initial_free)):
        await_free_space_below(leader, initial_free + HEADROOM)
        workload.publish(workload.queue, body=MESSAGE_BYTES, limit=MAX_MESSAGES, rate=100, window=20, reconnect=False)
        poll_until(has_stopped_publishing, bool, what="the publisher to be blocked", within=seconds(90))
        is_blocked = was_blocked(rmq_stage)
        free = leader.get_disks().measure_free(leader.service)
        if is_blocked:  # a memory alarm blocks publishers too
            await_disk_alarm(leader)
        _, confirmed = workload.count_messages(PUBLISHER)
    workload.stop(stream="*")
    workload.consume(workload.queue)
    history = workload.collect()

    is_below_limit = free < free_limit
    require(is_blocked or is_below_limit, f"{free // MEBIBYTE} MiB stayed free, which is above the limit")

    published = confirmed * MESSAGE_BYTES
    state = f"after {published // MEBIBYTE} MiB of messages, with {free // MEBIBYTE} MiB free"
    outcome = "blocked" if is_blocked else "not blocked"
    reason = f"the publisher was {outcome} {state}; it must be before the disk is full"
    judge(check("alarm_precedes_a_full_disk", is_blocked and free > 0, reason))
    rmq_stage.verify_safety(history)


@scenario(
    "L13",
    title="a full disk loses no confirmed message, and its broker rejoins once it is freed and restarted",
    situation="disk full for 15 s",
    seconds=65,
    faults=[disk_filled, killed],
)
def test_broker_recovers_when_its_full_disk_is_freed(rmq_stage, rmq_note):
    """Another program fills a leader's disk for 15 s under load, so that writes fail with ENOSPC. Then it is freed.
    RabbitMQ gives up on a log that it cannot write, whatever its settings: the broker may then need one restart."""
    leader = rmq_stage.cluster.nodes[0]
    workload = rmq_stage.workload(rmq_stage.quorum("quorum.load", home=leader))
    rmq_stage.cluster.await_written(workload.queue)
    limit = rmq_stage.budget.of(REJOIN, "recovery")

    with workload.running(progress_within=limit):
        with rmq_stage.chaos.inject(disk_filled(leader)):
            watch_for(FULL_FOR, "the full disk")
            freed_at = clock.now()
        problems = await_self_recovery(rmq_stage, leader)
        if problems:
            kill = killed(rmq_stage.cluster, leader)
            kill = replace(kill, in_effect=lambda: leader.state() == ServiceState.STOPPED)
            with rmq_stage.chaos.inject(kill):
                pass  # the heal starts the broker again

    if problems:
        risk = f"after its disk was full, a broker needs a restart: {SELF_RECOVERY} later, {problems[0]}"
        rmq_note(Note(KNOWN_RISK, risk))
    history = workload.history
    took = measure_stall_after(history, freed_at)
    judge(check_time("clients_resume", took, limit, "clients", "resume once the disk was freed", history=history))
    rmq_stage.verify_safety(history)


@scenario(
    "L14",
    title="a leader's stalled disk loses no confirmed message, and clients resume afterwards",
    situation="disk stalled for 30 s",
    seconds=40,
    faults=[disk_stalled],
)
def test_stalled_disk_of_a_leader_loses_no_confirmed_message(rmq_stage):
    """No write to the leader's disk returns for 30 s. Clients may wait meanwhile, but must resume soon afterwards."""
    leader = rmq_stage.cluster.nodes[0]
    workload = rmq_stage.workload_led_by(leader)

    with (
        workload.running(),
        rmq_stage.chaos.inject(disk_stalled(rmq_stage.cluster, leader, duration=STALLED_FOR)) as stall,
    ):
        watch_for(STALLED_FOR, "the stalled disk")
        has_lasted = stall.in_effect()
        resumed_at = clock.now()

    require(has_lasted, f"the stall ended before {STALLED_FOR} s had passed")

    history = workload.history
    limit = rmq_stage.budget.of(BROKER_KILL, "recovery")
    took = measure_stall_after(history, resumed_at)
    judge(check_time("clients_resume", took, limit, "clients", "resume after the stall", history=history))
    rmq_stage.verify_safety(history)


def was_blocked(stage: Stage) -> bool:
    return bool(find_clients(stage.events, ClientEventKind.BLOCKED))
