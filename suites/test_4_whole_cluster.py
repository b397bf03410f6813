"""Chapter 4, whole-cluster stop and start: everything goes down, and comes back in an order somebody chose."""

from __future__ import annotations

import limits
import pytest
from experiments.restart.cold_starts import PERSISTENT as COLD_PERSISTENT
from experiments.restart.cold_starts import (
    TRANSIENT,
    everything_is_killed_and_one_starts_alone,
    everything_stops_and_starts_at_once,
)
from experiments.restart.durability import KEPT, kept_by
from experiments.restart.start_alone import extend_by_watch_time
from experiments.restart.whole_cluster import (
    everything_is_killed_at_once,
    the_first_stopped_starts_and_the_last_one_joins_in_time,
    the_last_stopped_starts_first,
)
from limits import kept, within
from oracle import BOOTED_AGAIN, tried, universal

from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.objectives import COLD_START

blamed = limits.blamed

pytestmark = pytest.mark.rmq_requires("majority", "vip", "quorum", "all_disc")


def what_is_left(seen, blamed):
    said = f"messages left by queue: {format_names(seen.left)}; exactly {format_names(seen.expected)} had to be"
    whole = bool(seen.left) and seen.left == seen.expected
    return kept("persistent_messages_are_left", whole, said, blamed(Symptom.FORMED))


@BOOTED_AGAIN
@pytest.mark.rmq_scenario("B1")
def test_a_cluster_that_starts_with_the_node_stopped_last_keeps_everything(observe, budget, blamed):
    seen = observe(the_last_stopped_starts_first)

    boot = budget.of(COLD_START, "boot")
    if (alone := seen.alone) is not None:
        judge(kept("the_last_stopped_starts_alone", alone.as_documented, str(alone), blamed(Symptom.FORMED)))
    judge(within("whole_again", seen.healthy_after, boot, "the cluster was whole", blamed(Symptom.FORMED)))
    judge(what_is_left(seen, blamed))
    verify(seen.history, *universal(budget, COLD_START, blamed))


@BOOTED_AGAIN
@pytest.mark.rmq_scenario("B3")
def test_the_first_stopped_node_waits_for_the_last_one_and_all_join(observe, budget, blamed):
    seen = observe(the_first_stopped_starts_and_the_last_one_joins_in_time)

    said = f"the first-stopped node was {'' if seen.peer_wait.waited else 'not '}seen waiting for the others: {seen.peer_wait}"
    judge(kept("the_first_stopped_waits", seen.peer_wait.waited, said, blamed(Symptom.FORMED)))
    boot = budget.of(COLD_START, "boot")
    judge(within("whole_again", seen.healthy_after, boot, "the cluster was whole", blamed(Symptom.FORMED)))
    judge(what_is_left(seen, blamed))
    stall = extend_by_watch_time(budget.of(COLD_START, "publishing"), seen.peer_wait)
    verify(seen.history, *universal(budget, COLD_START, blamed, stall=stall))


@BOOTED_AGAIN
@pytest.mark.rmq_scenario("B7")
def test_killing_every_broker_at_once_keeps_what_was_confirmed_and_persistent(observe, budget, blamed):
    seen = observe(everything_is_killed_at_once)

    boot = budget.of(COLD_START, "boot")
    judge(within("whole_again", seen.healthy_after, boot, "the cluster was whole", blamed(Symptom.FORMED)))
    tried(seen.transient_before, "no transient message was there")
    judge(what_is_left(seen, blamed))
    verify(seen.history, *universal(budget, COLD_START, blamed))


@BOOTED_AGAIN
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("B5")
def test_a_cluster_stopped_and_started_all_at_once_boots_with_every_queue_running(observe, budget, blamed):
    seen = observe(everything_stops_and_starts_at_once)

    confirmed, delivered = seen.arrived["persistent.durable"]
    tried(confirmed == COLD_PERSISTENT, f"{confirmed} of {COLD_PERSISTENT} messages were confirmed before the stop")
    boot = budget.of(COLD_START, "boot")
    judge(within("whole_again", seen.healthy_after, boot, "the cluster was whole", blamed(Symptom.FORMED)))
    running = {name for name, state in seen.states.items() if state == "running"}
    told = {name: state or "tells none" for name, state in seen.states.items() if state != "running"}
    said = f"not running: {format_names(seen.durable - running)}, budget 0; states that were told: {format_names(told)}"
    came_back = f"{delivered} of {COLD_PERSISTENT} persistent messages came back, all are needed"
    judge(
        kept("every_durable_queue_runs", running >= seen.durable, said, blamed(Symptom.FORMED)),
        kept("persistent_messages_are_left", delivered == COLD_PERSISTENT, came_back, blamed(Symptom.FORMED)),
    )
    verify(seen.history, *universal(budget, COLD_START, blamed))


@BOOTED_AGAIN
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("B12")
def test_a_restart_keeps_durable_objects_and_persistent_messages_only_and_all_of_a_quorum_queue(observe, line):
    seen = observe(everything_stops_and_starts_at_once)

    confirmed = {stream: number for stream, (number, _) in seen.arrived.items()}
    tried(confirmed["transient.durable"] == TRANSIENT, "no transient message was confirmed by the durable queue")
    if seen.non_durable_queue:
        had = confirmed["persistent.nondurable"] == COLD_PERSISTENT
        tried(had, "no message was confirmed by the queue that is not durable")
    objects = 8 if seen.non_durable_queue else 5
    for node, before in seen.objects_before.items():
        tried(len(before) == objects and before > KEPT, f"{node} had {format_names(before)} before the restart")
    for node, after in seen.objects_after.items():
        assert after == kept_by(line), f"{node} has {format_names(after)} after the restart"
    delivered = {stream: number for stream, (_, number) in seen.arrived.items()}
    wanted = {
        "persistent.durable": COLD_PERSISTENT,
        "transient.durable": 0,
        "persistent.quorum": COLD_PERSISTENT,
        "transient.quorum": TRANSIENT,
    }
    left = {stream: delivered[stream] for stream in wanted}
    judge(observed("what_a_restart_keeps", left == wanted, f"kept {left}; it had to be {wanted}"))


@BOOTED_AGAIN
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("B6", kind="demonstration")
def test_one_broker_started_alone_after_a_power_cut_waits_for_the_others_and_serves_nobody(observe):
    seen = observe(everything_is_killed_and_one_starts_alone)

    judge(observed("one_alone_waits", seen.peer_wait.waited, str(seen.peer_wait)))


@BOOTED_AGAIN
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("B6", kind="promise")
def test_after_a_power_cut_and_a_lonely_start_the_others_complete_the_cluster_without_loss(observe, budget, blamed):
    seen = observe(everything_is_killed_and_one_starts_alone)

    boot = budget.of(COLD_START, "boot")
    judge(within("whole_again", seen.healthy_after, boot, "the cluster was whole", blamed(Symptom.FORMED)))
    stall = extend_by_watch_time(budget.of(COLD_START, "publishing"), seen.peer_wait)
    verify(seen.history, *universal(budget, COLD_START, blamed, stall=stall))
