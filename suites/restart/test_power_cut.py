"""Power cuts: a host stops at once, and its disk loses every write that was not synced.

A *target* is a queue to which the load can publish. Targets of one *kind* are defined alike, so one stands for all.
"""

import pytest

from pytest_rmqha.probes.definitions.declared_resources import inspect_resources, judge_resources
from pytest_rmqha.probes.power_cuts.diagnosis import diagnose_recovery, diagnose_stall
from pytest_rmqha.probes.power_cuts.loss import check_loss, describe_loss
from pytest_rmqha.probes.power_cuts.power_cut import SERVED_WITHIN, PowerCut, cut_power_under_load
from pytest_rmqha.probes.power_cuts.targets import choose_kinds, declare_synced_queue
from pytest_rmqha.probes.queues.leader_loss import choose_victim, declare_test_queue
from pytest_rmqha.testing import (
    COLD_START,
    INTEGRITY_CHECKERS,
    NOT_TESTED,
    TESTED,
    Note,
    NoVerdict,
    Outcome,
    Stage,
    Symptom,
    blame,
    check,
    count_lost,
    format_list,
    judge,
    mark_time_limit,
    power_cut,
    power_cut_everywhere,
    require,
    scenario,
    verify,
)
from pytest_rmqha.testing.queues import to_target, user_queues

from .whole_cluster import CLUSTER_KILL, check_healthy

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
    with user_queues(rmq_stage) as declared:
        kinds = choose_kinds(rmq_stage, declared, rmq_note)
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
        outage = cut_power_under_load(
            rmq_stage, fault, [*on_victim, *led_elsewhere], rmq_stage.budget.of(COLD_START, "boot")
        )

    for target in led_by_victim:
        rmq_note(Note(TESTED, "its leader's host lost power", (str(target.queue),)))
    for target in led_elsewhere:
        rmq_note(Note(NOT_TESTED, "a power cut on its leader's host alone", (str(target.queue),)))
    judge_power_cut(rmq_stage, outage, has_survivors=True)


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
    with user_queues(rmq_stage) as declared:
        user_targets = [kind[0] for kind in choose_kinds(rmq_stage, declared, rmq_note)]
        targets = list(user_targets)
        if not targets:
            targets.append(declare_synced_queue(rmq_stage))

        fault = power_cut_everywhere(rmq_stage.cluster, rmq_stage.entry_proxies)
        outage = cut_power_under_load(rmq_stage, fault, targets, rmq_stage.budget.of(COLD_START, "boot"))

    for target in user_targets:
        rmq_note(Note(TESTED, "all hosts lost power", (str(target.queue),)))
    judge_power_cut(rmq_stage, outage)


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
    home = rmq_stage.cluster.nodes[0]
    queue = rmq_stage.cluster.declare("classic.load", home=home)
    target = to_target(home.api.queue(rmq_stage.cluster.vhost, queue))
    rmq_stage.expect_loss("live.*", reason="a classic queue does not sync before it confirms")

    outage = cut_power_under_load(rmq_stage, power_cut_everywhere(rmq_stage.cluster), [target])

    (stream,) = outage.history.streams
    lost = count_lost(stream)
    reason = describe_loss(outage, stream) if lost else "no confirmed message was lost"
    judge(check("classic_queue_loses_messages", lost > 0, reason))


def judge_power_cut(stage: Stage, outage: PowerCut, *, has_survivors: bool = False) -> None:
    """Check that the stack booted by itself, serves publishers again, and has kept its messages and definitions."""
    if outage.problems:
        reason = f"the stack did not become healthy after its boot: {format_list(outage.problems, separator='; ')}"
        healthy = check("whole_again", False, reason, timed=True)
    else:
        healthy = check_healthy(outage.healthy_after, stage.budget, stage.diagnose)
    if healthy.outcome is Outcome.BROKEN:
        healthy = blame(healthy, diagnose_recovery(stage.stack, outage, stage.diagnose))

    if outage.problems and not outage.lacks_only_replicas:
        stage.abandon_stack()
        judge(*check_loss(stage, outage, has_survivors=has_survivors), healthy)
        raise NoVerdict("the publishers and the definitions were not checked, because the stack did not recover")

    outcome = "served" if outage.is_served else "not served"
    served = f"publishers were {outcome} within {SERVED_WITHIN} of the stack's recovery"
    stall = None if outage.is_served else diagnose_stall(outage, stage.diagnose)
    judge(
        *check_loss(stage, outage, has_survivors=has_survivors),
        healthy,
        mark_time_limit(check("publishers_are_served_again", outage.is_served, served, stall), SERVED_WITHIN),
    )
    require(not outage.has_spent_load, "a publisher had sent its last message, so its recovery was not observed")
    judge_resources(inspect_resources(stage.stack, stage.lossy_queues), stage.diagnose)
    if any(stream.delivered.count() for stream in outage.history.streams):
        verify(outage.history, *INTEGRITY_CHECKERS)
