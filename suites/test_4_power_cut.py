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

from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.queues.plan import Target, limits_in_reach
from pytest_rmqha.testing import (
    ALLOW_FAILED_BOOT,
    COLD_START,
    NOT_TESTED,
    TESTED,
    Budgets,
    Diagnoser,
    Note,
    Stage,
    Symptom,
    check,
    count_lost,
    experiment,
    format_list,
    judge,
    mark_time_limit,
    power_cut,
    power_cut_everywhere,
    require,
    verify,
)
from pytest_rmqha.testing.oracle import UNIVERSAL

pytestmark = [pytest.mark.rmq_requires("disks", "two_nodes", "all_disc"), ALLOW_FAILED_BOOT]
LONGEST_WAIT = 300  # seconds that a message may spend in its queue before it is read back


@pytest.mark.rmq_scenario("G19")
@experiment(seconds=20, symptoms=[Symptom.FORMED], under_load=True)
def test_power_cut_on_a_leaders_host_loses_no_confirmed_message(rmq_stage, rmq_budget, rmq_diagnose, rmq_note):
    """The host that leads the user's queues loses power under load. It must boot and rejoin by itself."""
    with user_queues(rmq_stage) as found:
        kinds = choose_kinds(rmq_stage, found, rmq_note)
        victim, led = choose_victim(rmq_stage, kinds, None)
        others = [kind[0] for kind in kinds if not any(target in kind for target in led)]
        targets = [*(led or [declare_test_queue(rmq_stage, victim)]), *others]
        seen = cut_power_under_load(
            rmq_stage, power_cut(rmq_stage.cluster, victim), targets, rmq_budget.of(COLD_START, "boot")
        )

    rmq_note(*(Note(TESTED, "its leader's host lost power", (str(target.queue),)) for target in led))
    rmq_note(*(Note(NOT_TESTED, "a power cut on its leader's host alone", (str(target.queue),)) for target in others))
    judge_power_cut(rmq_stage, seen, rmq_budget, rmq_diagnose)


@pytest.mark.rmq_scenario("G20")
@experiment(seconds=25, symptoms=[Symptom.FORMED], under_load=True)
def test_power_cut_on_all_hosts_loses_no_confirmed_message(rmq_stage, rmq_budget, rmq_diagnose, rmq_note):
    """Every host loses power at once under load, the proxies' too. The stack must boot by itself, with its definitions."""
    with user_queues(rmq_stage) as found:
        own = [kind[0] for kind in choose_kinds(rmq_stage, found, rmq_note)]
        targets = own or [declare_synced_queue(rmq_stage)]
        cut = power_cut_everywhere(rmq_stage.cluster, rmq_stage.entry_proxies)
        seen = cut_power_under_load(rmq_stage, cut, targets, rmq_budget.of(COLD_START, "boot"))

    rmq_note(*(Note(TESTED, "all hosts lost power", (str(target.queue),)) for target in own))
    judge_power_cut(rmq_stage, seen, rmq_budget, rmq_diagnose)


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("B14")
@pytest.mark.rmq_requires("unsynced_classic_queues")
@experiment(seconds=20)
def test_classic_queue_loses_confirmed_messages_in_a_power_cut(rmq_stage):
    """A durable classic queue confirms persistent messages before they reach the disk, so a power cut loses them."""
    home = rmq_stage.cluster.nodes[0]
    target = to_target(home.api.queue(rmq_stage.cluster.vhost, rmq_stage.cluster.declare("classic.load", home=home)))
    rmq_stage.expect_loss("live.*", reason="a classic queue does not sync before it confirms")

    seen = cut_power_under_load(rmq_stage, power_cut_everywhere(rmq_stage.cluster), [target])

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


def judge_power_cut(stage: Stage, seen: PowerCut, budget: Budgets, diagnose: Diagnoser) -> None:
    served = f"publishers were {'' if seen.is_served else 'not '}served within {SERVED_WITHIN} of the stack's recovery"
    if seen.problems:
        stage.chaos.stayed_down = stage.is_broken_off = True  # the lease need not wait for it again
        reason = f"the stack did not become healthy after its boot: {format_list(seen.problems, separator='; ')}"
        judge(*check_loss(stage, seen), check("whole_again", False, reason, diagnose(Symptom.FORMED), timed=True))
    judge(
        *check_loss(stage, seen),
        check_healthy(seen.healthy_after, budget, diagnose),
        mark_time_limit(check("publishers_are_served_again", seen.is_served, served), SERVED_WITHIN),
    )
    require(not seen.has_spent_load, "a publisher had sent its last message, so its recovery was not observed")
    judge_resources(inspect_resources(stage.stack, stage.lossy_queues), diagnose)
    if any(stream.delivered.count() for stream in seen.history.streams):
        verify(seen.history, *UNIVERSAL[1:])
