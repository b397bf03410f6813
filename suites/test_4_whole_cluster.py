"""Chapter 4, cluster restart: every broker goes down, and they are started in a given order."""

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
from formatting import format_remaining
from limits import check, check_time
from oracle import ALLOW_FAILED_BOOT, build_checkers, require

from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.objectives import COLD_START

pytestmark = pytest.mark.rmq_requires("majority", "quorum", "all_disc")


def check_healthy(seen, budget, blamed):
    limit = budget.of(COLD_START, "boot")
    return check_time("whole_again", seen.healthy_after, limit, "the cluster", "become healthy", blamed(Symptom.FORMED))


def check_remaining_messages(seen, blamed):
    reason = f"messages after the restart: {format_remaining(seen.left)}; expected {format_names(seen.expected)}"
    is_intact = bool(seen.left) and seen.left == seen.expected
    return check("persistent_messages_are_left", is_intact, reason, blamed(Symptom.FORMED))


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_scenario("B1")
def test_a_cluster_that_starts_with_the_node_stopped_last_keeps_everything(observe, budget, blamed):
    seen = observe(the_last_stopped_starts_first)

    if (alone := seen.alone) is not None:
        judge(
            check("the_last_stopped_starts_alone", alone.as_documented, str(alone), blamed(Symptom.FORMED), timed=True)
        )
    judge(check_healthy(seen, budget, blamed))
    judge(check_remaining_messages(seen, blamed))
    verify(seen.history, *build_checkers(budget, COLD_START, blamed))


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_scenario("B3")
def test_the_first_stopped_node_waits_for_the_last_one_and_all_join(observe, budget, blamed):
    seen = observe(the_first_stopped_starts_and_the_last_one_joins_in_time)

    reason = f"the broker that was stopped first must wait for its peers; it was {seen.peer_wait}"
    judge(
        check(
            "the_first_stopped_waits",
            seen.peer_wait.waited,
            reason,
            blamed(Symptom.FORMED),
            timed=not seen.peer_wait.served,
        )
    )
    judge(check_healthy(seen, budget, blamed))
    judge(check_remaining_messages(seen, blamed))
    stall = extend_by_watch_time(budget.of(COLD_START, "publishing"), seen.peer_wait)
    verify(seen.history, *build_checkers(budget, COLD_START, blamed, stall=stall))


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_scenario("B7")
def test_killing_every_broker_at_once_keeps_what_was_confirmed_and_persistent(observe, budget, blamed):
    seen = observe(everything_is_killed_at_once)

    judge(check_healthy(seen, budget, blamed))
    require(seen.transient_before, "no transient message was queued before the kill")
    judge(check_remaining_messages(seen, blamed))
    verify(seen.history, *build_checkers(budget, COLD_START, blamed))


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("B5")
def test_a_cluster_stopped_and_started_all_at_once_boots_with_every_queue_running(observe, budget, blamed):
    seen = observe(everything_stops_and_starts_at_once)

    confirmed, delivered = seen.arrived["persistent.durable"]
    require(confirmed == COLD_PERSISTENT, f"{confirmed} of {COLD_PERSISTENT} messages were confirmed before the stop")
    judge(check_healthy(seen, budget, blamed))
    running = {name for name, state in seen.states.items() if state == "running"}
    states = {name: state or "unknown" for name, state in seen.states.items() if state != "running"}
    reason = f"every durable queue must be running; not running: {format_names(seen.durable - running)}"
    reason += f" (states: {format_names(states)})" if states else ""
    all_exist = not seen.states or seen.durable <= set(seen.states)  # there are no states if no broker answered
    survived = f"{delivered} of {COLD_PERSISTENT} persistent messages survived the restart; all are required"
    judge(
        check("every_durable_queue_runs", running >= seen.durable, reason, blamed(Symptom.FORMED), timed=all_exist),
        check("persistent_messages_are_left", delivered == COLD_PERSISTENT, survived, blamed(Symptom.FORMED)),
    )
    verify(seen.history, *build_checkers(budget, COLD_START, blamed))


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("B12")
def test_a_restart_keeps_durable_objects_and_persistent_messages_only_and_all_of_a_quorum_queue(observe, line):
    seen = observe(everything_stops_and_starts_at_once)

    confirmed = {stream: number for stream, (number, _) in seen.arrived.items()}
    require(confirmed["transient.durable"] == TRANSIENT, "the durable queue did not confirm every transient message")
    if seen.non_durable_queue:
        is_filled = confirmed["persistent.nondurable"] == COLD_PERSISTENT
        require(is_filled, "the non-durable queue did not confirm every message")
    objects = 8 if seen.non_durable_queue else 5
    for node, before in seen.objects_before.items():
        require(len(before) == objects and before > KEPT, f"{node} had {format_names(before)} before the restart")
    for node, after in seen.objects_after.items():
        assert after == kept_by(line), f"{node} has {format_names(after)}; expected {format_names(kept_by(line))}"
    delivered = {stream: number for stream, (_, number) in seen.arrived.items()}
    expected = {
        "persistent.durable": COLD_PERSISTENT,
        "transient.durable": 0,
        "persistent.quorum": COLD_PERSISTENT,
        "transient.quorum": TRANSIENT,
    }
    left = {stream: delivered[stream] for stream in expected}
    reason = f"delivered: {format_names(left)}; expected {format_names(expected)}"
    judge(observed("what_a_restart_keeps", left == expected, reason))


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("B6", kind="demonstration")
def test_one_broker_started_alone_after_a_power_cut_waits_for_the_others_and_serves_nobody(observe):
    seen = observe(everything_is_killed_and_one_starts_alone)

    judge(observed("one_alone_waits", seen.peer_wait.waited, f"the broker must wait; it was {seen.peer_wait}"))


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("B6", kind="promise")
def test_after_a_power_cut_and_a_lonely_start_the_others_complete_the_cluster_without_loss(observe, budget, blamed):
    seen = observe(everything_is_killed_and_one_starts_alone)

    judge(check_healthy(seen, budget, blamed))
    stall = extend_by_watch_time(budget.of(COLD_START, "publishing"), seen.peer_wait)
    verify(seen.history, *build_checkers(budget, COLD_START, blamed, stall=stall))
