"""Chapter 4, what an operator does when the cluster does not come back by itself, and what that costs."""

from __future__ import annotations

import limits
import pytest
from experiments.restart.forced_boot import (
    EARLY,
    LATE,
    MESSAGES,
    MIRRORED,
    PLAIN,
    the_first_stopped_is_forced_to_boot,
    the_last_broker_that_was_up_is_lost_for_good,
)
from experiments.restart.forced_boot import MESSAGES as PARKED
from experiments.restart.interrupted_boot import a_broker_is_killed_twice_while_it_boots
from experiments.restart.start_alone import extend_by_watch_time
from experiments.restart.wrong_order import (
    TRIES,
    each_start_is_waited_for_in_the_order_of_the_stop,
    the_first_stopped_starts_alone_and_gives_up,
)
from limits import kept, within
from oracle import BOOTED_AGAIN, keeping, tried, universal

from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.objectives import BROKER_KILL, COLD_START, REJOIN

blamed = limits.blamed

pytestmark = pytest.mark.rmq_requires("majority", "vip", "quorum", "all_disc")


@pytest.mark.rmq_allows_log(
    r"the broker ended with 1 by itself|Crash dump is being written",
    reason="the scenario waits for a boot that fails; the unit starts the broker again",
)
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("B2")
@pytest.mark.rmq_requires("three_nodes", "mnesia")
@pytest.mark.rmq_variant("short-wait")
def test_the_first_stopped_broker_started_alone_gives_up_and_says_why(observe):
    seen = observe(the_first_stopped_starts_alone_and_gives_up)

    gave_up = seen.gave_up
    judge(
        observed(
            "alone_it_gives_up", gave_up.tries >= TRIES and gave_up.logged_failure and not gave_up.served, str(gave_up)
        )
    )
    left = f"messages left by queue once the others were there: {format_names(seen.left)}; {format_names(seen.expected)} had to be"
    judge(observed("nothing_is_lost_by_it", bool(seen.left) and seen.left == seen.expected, left))
    verify(seen.history, *keeping())


@BOOTED_AGAIN
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("B4")
@pytest.mark.rmq_requires("three_nodes", "mnesia")
def test_brokers_started_in_the_order_of_the_stop_serve_nobody_before_the_last_one_is_there(observe, budget, blamed):
    seen = observe(each_start_is_waited_for_in_the_order_of_the_stop)

    said = "; ".join(f"{place}: {wait}" for place, wait in zip(("first", "second"), seen.waits, strict=True))
    waited = all(wait.waited for wait in seen.waits) and not seen.served_together
    judge(kept("each_waits_for_the_last_one", waited, said, blamed(Symptom.FORMED)))
    boot = budget.of(COLD_START, "boot")
    judge(within("whole_again", seen.healthy_after, boot, "the cluster was whole", blamed(Symptom.FORMED)))
    left = f"messages left by queue: {format_names(seen.left)}; exactly {format_names(seen.expected)} had to be"
    judge(kept("persistent_messages_are_left", seen.left == seen.expected, left, blamed(Symptom.FORMED)))
    stall = extend_by_watch_time(budget.of(COLD_START, "publishing"), *seen.waits)
    verify(seen.history, *universal(budget, COLD_START, blamed, stall=stall))


@BOOTED_AGAIN
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("B8")
@pytest.mark.rmq_requires("three_nodes", "mnesia")
def test_a_broker_that_is_forced_to_boot_makes_the_cluster_forget_what_came_after_its_stop(observe):
    seen = observe(the_first_stopped_is_forced_to_boot)

    tried(set(seen.confirmed.values()) == {MESSAGES}, f"confirmed before: {seen.confirmed}, {MESSAGES} each were sent")
    tried(len(seen.knew_before) == 2, f"the later queue was known to {format_names(seen.knew_before)} only")
    came_up = "not" if seen.alone.after is None else f"after {seen.alone.after:.0f} s"
    later = "gone with its queue" if seen.left[LATE] is None else f"{seen.left[LATE]} of {MESSAGES} there"
    judge(
        observed("it_boots_alone", seen.alone.after is not None, f"forced, it came up {came_up} without the others"),
        observed("what_came_later_is_lost", not seen.left[LATE], f"confirmed after its stop: {later}"),
        observed("what_it_knew_is_kept", seen.left[EARLY] == MESSAGES, f"{seen.left[EARLY]} of {MESSAGES} from before"),
    )


@BOOTED_AGAIN
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("B10")
def test_a_broker_killed_while_it_boots_joins_when_it_is_started_again(observe, budget, blamed):
    seen = observe(a_broker_is_killed_twice_while_it_boots)

    tried(
        not any(seen.served), f"{seen.victim} had opened {[sorted(ports) for ports in seen.served]} when it was killed"
    )
    recovery = budget.of(REJOIN, "recovery")
    judge(within("joined_again", seen.healthy_after, recovery, f"{seen.victim} was a full member again"))
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@BOOTED_AGAIN
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("B9")
@pytest.mark.rmq_requires("three_nodes", "mirrors", "reference")
def test_survivors_that_forget_the_lost_broker_boot_without_it_and_a_blank_one_takes_its_place(observe):
    seen = observe(the_last_broker_that_was_up_is_lost_for_good)

    tried(seen.confirmed[PLAIN] == PARKED, f"{seen.confirmed[PLAIN]} of {PARKED} messages were confirmed by {PLAIN}")
    without = seen.without
    came_up = "not" if without.alone.after is None else f"after {without.alone.after:.0f} s"
    forgotten = bool(without.members) and all(names == seen.survivors for names in without.members.values())
    only = f"{PLAIN}: {seen.confirmed[PLAIN]} messages were confirmed, left {seen.left_after[PLAIN]} (None: with the queue gone)"
    judge(
        observed("a_survivor_boots", without.alone.after is not None, f"it came up {came_up} without the others"),
        observed(
            "the_lost_one_is_forgotten", forgotten, f"members by survivor: {without.members}; lost was {seen.lost}"
        ),
        observed("what_only_it_had_is_gone", seen.left_after[PLAIN] is None, only),
    )


@BOOTED_AGAIN
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("S11")
@pytest.mark.rmq_requires("three_nodes", "mirrors", "reference")
def test_a_mirror_that_was_stopped_takes_over_from_a_lost_master_with_all_messages(observe):
    seen = observe(the_last_broker_that_was_up_is_lost_for_good)

    tried(seen.led_before == seen.lost, f"{MIRRORED} was led by {seen.led_before}, not by the lost {seen.lost}")
    tried(seen.confirmed[MIRRORED] == PARKED, f"{seen.confirmed[MIRRORED]} of {PARKED} messages were confirmed")
    left = (seen.without.left[MIRRORED], seen.left_after[MIRRORED])
    said = (
        f"led by {seen.without.led_by}, {left[0]} of {PARKED} messages there, {left[1]} once a blank broker had joined"
    )
    judge(
        observed(
            "a_stopped_mirror_is_promoted", seen.without.led_by in seen.survivors and left == (PARKED, PARKED), said
        )
    )
