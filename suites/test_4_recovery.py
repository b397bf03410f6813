"""Chapter 4, manual recovery: what an operator can do if the cluster does not restart by itself, and at what cost."""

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
from formatting import format_groups, format_remaining
from limits import check, check_time
from oracle import ALLOW_FAILED_BOOT, build_checkers, build_safety_checkers, require, require_confirmed

from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.objectives import BROKER_KILL, COLD_START, REJOIN

pytestmark = pytest.mark.rmq_requires("majority", "quorum", "all_disc")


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
    reason = f"a broker that starts alone must give up and log why: {gave_up}"
    judge(
        observed("alone_it_gives_up", gave_up.tries >= TRIES and gave_up.logged_failure and not gave_up.served, reason)
    )
    left = f"messages after the restart: {format_remaining(seen.left)}; expected {format_names(seen.expected)}"
    judge(observed("nothing_is_lost_by_it", bool(seen.left) and seen.left == seen.expected, left))
    verify(seen.history, *build_safety_checkers())


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("B4")
@pytest.mark.rmq_requires("three_nodes", "mnesia")
def test_brokers_started_in_the_order_of_the_stop_serve_nobody_before_the_last_one_is_there(observe, budget, blamed):
    seen = observe(each_start_is_waited_for_in_the_order_of_the_stop)

    waits = "; ".join(f"the {place} {wait}" for place, wait in zip(("first", "second"), seen.waits, strict=True))
    reason = f"two brokers must wait for the third: {waits}"
    waited = all(wait.waited for wait in seen.waits) and not seen.served_together
    has_served = seen.served_together or any(wait.served for wait in seen.waits)
    judge(check("each_waits_for_the_last_one", waited, reason, blamed(Symptom.FORMED), timed=not has_served))
    boot = budget.of(COLD_START, "boot")
    judge(check_time("whole_again", seen.healthy_after, boot, "the cluster", "become healthy", blamed(Symptom.FORMED)))
    left = f"messages after the restart: {format_remaining(seen.left)}; expected {format_names(seen.expected)}"
    judge(check("persistent_messages_are_left", seen.left == seen.expected, left, blamed(Symptom.FORMED)))
    stall = extend_by_watch_time(budget.of(COLD_START, "publishing"), *seen.waits)
    verify(seen.history, *build_checkers(budget, COLD_START, blamed, stall=stall))


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("B8")
@pytest.mark.rmq_requires("three_nodes", "mnesia")
def test_a_broker_that_is_forced_to_boot_makes_the_cluster_forget_what_came_after_its_stop(observe):
    seen = observe(the_first_stopped_is_forced_to_boot)

    require_confirmed(seen.confirmed, MESSAGES)
    require(len(seen.knew_before) == 2, f"the later queue was known only to {format_names(seen.knew_before)}")
    later = f"{seen.left[LATE] or 0} of {MESSAGES} messages confirmed after its stop remain; expected 0"
    earlier = f"{seen.left[EARLY] or 0} of {MESSAGES} messages confirmed before its stop remain; all are required"
    judge(
        observed("it_boots_alone", seen.alone.after is not None, describe_boot("the forced broker", seen.alone)),
        observed("what_came_later_is_lost", not seen.left[LATE], later),
        observed("what_it_knew_is_kept", seen.left[EARLY] == MESSAGES, earlier),
    )


def describe_boot(broker, start):
    outcome = "did not boot" if start.after is None else f"took {start.after:.0f} s to boot"
    return f"{broker} {outcome} without its peers"


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("B10")
def test_a_broker_killed_while_it_boots_joins_when_it_is_started_again(observe, budget, blamed):
    seen = observe(a_broker_is_killed_twice_while_it_boots)

    require(not any(seen.served), f"{seen.victim} already listened on {format_names(set().union(*seen.served))}")
    recovery = budget.of(REJOIN, "recovery")
    judge(check_time("joined_again", seen.healthy_after, recovery, seen.victim, "rejoin the cluster"))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("B9")
@pytest.mark.rmq_requires("three_nodes", "mirrors", "reference")
def test_survivors_that_forget_the_lost_broker_boot_without_it_and_a_blank_one_takes_its_place(observe):
    seen = observe(the_last_broker_that_was_up_is_lost_for_good)

    require(seen.confirmed[PLAIN] == PARKED, f"{seen.confirmed[PLAIN]} of {PARKED} messages were confirmed by {PLAIN}")
    without = seen.without
    forgotten = bool(without.members) and all(names == seen.survivors for names in without.members.values())
    only = f"{PLAIN} existed only on {seen.lost} and must be gone; messages: {format_remaining(seen.left_after)}"
    members = f"the survivors must forget {seen.lost}; members by node: {format_groups(without.members)}"
    judge(
        check(
            "a_survivor_boots", without.alone.after is not None, describe_boot("a survivor", without.alone), timed=True
        ),
        observed("the_lost_one_is_forgotten", forgotten, members),
        observed("what_only_it_had_is_gone", seen.left_after[PLAIN] is None, only),
    )


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("S11")
@pytest.mark.rmq_requires("three_nodes", "mirrors", "reference")
def test_a_mirror_that_was_stopped_takes_over_from_a_lost_master_with_all_messages(observe):
    seen = observe(the_last_broker_that_was_up_is_lost_for_good)

    require(seen.led_before == seen.lost, f"{MIRRORED} was not led by the lost {seen.lost}")
    require(seen.confirmed[MIRRORED] == PARKED, f"{seen.confirmed[MIRRORED]} of {PARKED} messages were confirmed")
    left = (seen.without.left[MIRRORED], seen.left_after[MIRRORED])
    reason = (
        f"{seen.without.led_by or 'no node'} leads {MIRRORED} with {left[0] or 0} messages, and {left[1] or 0} after a blank "
        f"broker joined; a survivor must lead it with all {PARKED}"
    )
    judge(
        observed(
            "a_stopped_mirror_is_promoted", seen.without.led_by in seen.survivors and left == (PARKED, PARKED), reason
        )
    )
