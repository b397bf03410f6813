"""Chapter 4, power cuts: a host stops at once, and its disk loses every write that was not synced."""

from collections.abc import Callable, Sequence

import pytest
from experiments.baseline.declared_resources import inspect_resources, judge_resources
from experiments.baseline.queue_leader_killed import choose_victim, declare_test_queue
from experiments.restart.power_cut import (
    SERVED_WITHIN,
    PowerCut,
    check_loss,
    cut_power_under_load,
    split_by_recovery_point,
)
from experiments.restart.whole_cluster import check_healthy
from experiments.workloads.queue_load import to_target
from experiments.workloads.user_queues import UserQueues, plan_load, user_queues
from limits import Blamed, check, mark_time_limit
from oracle import ALLOW_FAILED_BOOT, UNIVERSAL, count_lost, require

from pytest_rmqha.budgets import Budgets
from pytest_rmqha.checkers.notes import NOT_TESTED, TESTED, Note, format_list
from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.disk import power_cut, power_cut_everywhere
from pytest_rmqha.lease import Stage
from pytest_rmqha.objectives import COLD_START
from pytest_rmqha.queues.plan import Target, limits_in_reach

pytestmark = [pytest.mark.rmq_requires("disks", "two_nodes", "all_disc"), ALLOW_FAILED_BOOT]
LONGEST_WAIT = 300  # seconds that a message may spend in its queue before it is read back


@pytest.mark.rmq_scenario("G19")
@experiment(seconds=20, symptoms=[Symptom.FORMED], under_load=True)
def test_power_cut_on_a_leaders_host_loses_no_confirmed_message(stage, budget, blamed, note):
    """The host that leads the user's queues loses power under load. It must boot and rejoin by itself."""
    with user_queues(stage) as found:
        kinds = choose_kinds(stage, found, note)
        victim, led = choose_victim(stage, kinds, None)
        others = [kind[0] for kind in kinds if not any(target in kind for target in led)]
        targets = [*(led or [declare_test_queue(stage, victim)]), *others]
        seen = cut_power_under_load(stage, power_cut(stage.cluster, victim), targets, budget.of(COLD_START, "boot"))

    note(*(Note(TESTED, "its leader's host lost power", (str(target.queue),)) for target in led))
    note(*(Note(NOT_TESTED, "a power cut on its leader's host alone", (str(target.queue),)) for target in others))
    judge_power_cut(stage, seen, budget, blamed)


@pytest.mark.rmq_scenario("G20")
@experiment(seconds=25, symptoms=[Symptom.FORMED], under_load=True)
def test_power_cut_on_all_hosts_loses_no_confirmed_message(stage, budget, blamed, note):
    """Every host loses power at once under load, the proxies' too. The stack must boot by itself, with its definitions."""
    with user_queues(stage) as found:
        own = [kind[0] for kind in choose_kinds(stage, found, note)]
        targets = own or [declare_synced_queue(stage)]
        cut = power_cut_everywhere(stage.cluster, stage.entry_proxies)
        seen = cut_power_under_load(stage, cut, targets, budget.of(COLD_START, "boot"))

    note(*(Note(TESTED, "all hosts lost power", (str(target.queue),)) for target in own))
    judge_power_cut(stage, seen, budget, blamed)


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("B14")
@pytest.mark.rmq_requires("unsynced_classic_queues")
@experiment(seconds=20)
def test_classic_queue_loses_confirmed_messages_in_a_power_cut(stage):
    """A durable classic queue confirms persistent messages before they reach the disk, so a power cut loses them."""
    home = stage.cluster.nodes[0]
    target = to_target(home.api.queue(stage.cluster.vhost, stage.cluster.declare("classic.load", home=home)))
    stage.expect_loss("live.*", reason="a classic queue does not sync before it confirms")

    seen = cut_power_under_load(stage, power_cut_everywhere(stage.cluster), [target])

    (stream,) = seen.history.streams
    found = seen.describe_loss(stream) if count_lost(stream) else "no confirmed message was lost"
    judge(observed("classic_queue_loses_messages", count_lost(stream) > 0, found))


def declare_synced_queue(stage: Stage) -> Target:
    """Declare a quorum queue, even on two brokers: a loss in a mirrored queue of ours would not be the stack's fault."""
    home = stage.cluster.nodes[0]
    return to_target(home.api.queue(stage.cluster.vhost, stage.quorum("quorum.load", home=home)))


def choose_kinds(stage: Stage, found: UserQueues, note: Callable[..., None]) -> list[Sequence[Target]]:
    """Return the kinds of the user's queues that keep a backlog until it is read. In others, a loss proves nothing."""
    plan = plan_load(stage, found.queues)
    kinds = [[one for one in kind if not limits_in_reach(one.queue, LONGEST_WAIT)] for kind in plan.kinds]
    if brief := tuple(str(one.queue) for one in plan.targets if limits_in_reach(one.queue, LONGEST_WAIT)):
        note(Note(NOT_TESTED, "a power cut, because its limits or timers would drop the backlog meanwhile", brief))
    note(*found.notes)
    return [part for kind in kinds for part in split_by_recovery_point(stage, kind)]


def judge_power_cut(stage: Stage, seen: PowerCut, budget: Budgets, blamed: Blamed) -> None:
    served = f"publishers were {'' if seen.is_served else 'not '}served within {SERVED_WITHIN} of the stack's recovery"
    if seen.problems:
        stage.chaos.stayed_down = stage.is_broken_off = True  # the lease need not wait for it again
        reason = f"the stack did not become healthy after its boot: {format_list(seen.problems, separator='; ')}"
        judge(*check_loss(stage, seen), check("whole_again", False, reason, blamed(Symptom.FORMED), timed=True))
    judge(
        *check_loss(stage, seen),
        check_healthy(seen.healthy_after, budget, blamed),
        mark_time_limit(check("publishers_are_served_again", seen.is_served, served), SERVED_WITHIN),
    )
    require(not seen.has_spent_load, "a publisher had sent its last message, so its recovery was not observed")
    judge_resources(inspect_resources(stage.stack, stage.lossy_queues), blamed)
    if any(stream.delivered.count() for stream in seen.history.streams):
        verify(seen.history, *UNIVERSAL[1:])
