"""Power cuts: a host stops at once, and its disk loses every write that was not synced.

A *target* is a queue to which the load can publish. Targets of one *kind* are defined alike, so one stands for all.
"""

import pytest

from pytest_rmqha.probes.power_cuts.judging import judge_power_cut
from pytest_rmqha.probes.power_cuts.loss import describe_loss
from pytest_rmqha.probes.power_cuts.power_cut import PowerCutWatch
from pytest_rmqha.probes.power_cuts.targets import declare_classic_queue, declare_synced_queue, user_queue_kinds
from pytest_rmqha.probes.queues.leader_loss import choose_victim, declare_test_queue
from pytest_rmqha.testing import (
    COLD_START,
    NOT_TESTED,
    TESTED,
    Note,
    Symptom,
    check,
    count_lost,
    judge,
    power_cut,
    power_cut_everywhere,
    scenario,
)

from .whole_cluster import CLUSTER_KILL

pytestmark = pytest.mark.rmq_requires("disks", "two_nodes", "all_disc")


@scenario(
    "G19",
    title="confirmed messages survive a power cut on the host of their queue's leader",
    situation="power cut on a queue leader's host",
    chapter=0,
    runs_with="partitions",
    traits=["dead_broker", "power_cut", "kills_broker"],
    seconds=20,
    faults=[power_cut],
    symptoms=[Symptom.CLUSTER_FORMATION],
    under_load=True,
)
def test_power_cut_on_a_leaders_host_loses_no_confirmed_message(rmq_stage, rmq_note):
    """The host that leads the user's queues loses power under load. It must boot and rejoin by itself."""
    with user_queue_kinds(rmq_stage, rmq_note) as kinds:
        with_clients = rmq_stage.choose_broker_with_clients(rmq_stage.cluster.nodes[-1])
        victim, led_by_victim = choose_victim(rmq_stage, kinds, preferred=with_clients)
        led_elsewhere = []  # one queue of each kind that the victim does not lead
        for kind in kinds:
            if not any(target in kind for target in led_by_victim):
                led_elsewhere.append(kind[0])
        on_victim = list(led_by_victim)
        if not on_victim:
            on_victim.append(declare_test_queue(rmq_stage, victim))

        fault = power_cut(rmq_stage.cluster, victim)
        watch = PowerCutWatch(rmq_stage, fault, [*on_victim, *led_elsewhere], rmq_stage.budget.of(COLD_START, "boot"))
        with watch.publishing(), rmq_stage.chaos.inject(fault):
            watch.observe_outage()

    for target in led_by_victim:
        rmq_note(Note(TESTED, "its leader's host lost power", (str(target.queue),)))
    for target in led_elsewhere:
        rmq_note(Note(NOT_TESTED, "a power cut on its leader's host alone", (str(target.queue),)))
    judge_power_cut(rmq_stage, watch.result, has_survivors=True)


@scenario(
    "G20",
    title="after a power cut on all hosts, the stack boots with its definitions and confirmed messages",
    situation="power cut on all hosts",
    chapter=0,
    runs_with="whole_cluster",
    traits=["restarts_cluster", "power_cut", "kills_broker"],
    seconds=25,
    faults=[power_cut_everywhere],
    symptoms=[Symptom.CLUSTER_FORMATION],
    under_load=True,
    companion=CLUSTER_KILL,
)
def test_power_cut_on_all_hosts_loses_no_confirmed_message(rmq_stage, rmq_note):
    """Every host loses power at once under load, the proxies' too. The stack must boot by itself,
    with its definitions."""
    with user_queue_kinds(rmq_stage, rmq_note) as kinds:
        user_targets = [kind[0] for kind in kinds]
        targets = list(user_targets)
        if not targets:
            targets.append(declare_synced_queue(rmq_stage))

        fault = power_cut_everywhere(rmq_stage.cluster, rmq_stage.entry_proxies)
        watch = PowerCutWatch(rmq_stage, fault, targets, rmq_stage.budget.of(COLD_START, "boot"))
        with watch.publishing(), rmq_stage.chaos.inject(fault):
            watch.observe_outage()

    for target in user_targets:
        rmq_note(Note(TESTED, "all hosts lost power", (str(target.queue),)))
    judge_power_cut(rmq_stage, watch.result)


@scenario(
    "B14",
    kind="demonstration",
    title="a classic queue loses confirmed persistent messages in a power cut",
    situation="power cut on all hosts",
    profile="nightly",
    requires=["unsynced_classic_queues"],
    seconds=20,
    faults=[power_cut_everywhere],
)
def test_classic_queue_loses_confirmed_messages_in_a_power_cut(rmq_stage):
    """A durable classic queue confirms persistent messages before they reach the disk, so a power cut loses them."""
    target = declare_classic_queue(rmq_stage)
    rmq_stage.expect_loss("live.*", reason="a classic queue does not sync before it confirms")

    fault = power_cut_everywhere(rmq_stage.cluster)
    watch = PowerCutWatch(rmq_stage, fault, [target])
    with watch.publishing(), rmq_stage.chaos.inject(fault):
        watch.observe_outage()

    outage = watch.result
    (stream,) = outage.history.streams
    lost = count_lost(stream)
    reason = describe_loss(outage, stream) if lost else "no confirmed message was lost"
    judge(check("classic_queue_loses_messages", lost > 0, reason))
