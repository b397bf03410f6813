"""Chapter 5 on clusters with RAM nodes (``3node-ram``, ``2disc1ram``): what a disc node is there for, and what a RAM node can't do."""

from __future__ import annotations

import limits
import pytest
from experiments.membership.disc_nodes import (
    EARLY,
    LATE,
    a_disc_node_is_killed,
    everybody_goes_down_after_a_disc_node,
    the_last_disc_node_is_asked_to_go_and_a_ram_node_joins_through_another,
)
from experiments.membership.disc_nodes import MESSAGES as SENT
from experiments.membership.ram_nodes import (
    ALONE,
    DISC,
    MESSAGES,
    PERSISTENT,
    RAM,
    REPLICATED,
    a_ram_node_becomes_a_disc_node_and_back,
    the_ram_node_of_a_queue_restarts,
)
from oracle import tried, universal

from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.verdict import Verdict, judge, verify
from pytest_rmqha.objectives import BROKER_KILL

blamed = limits.blamed

pytestmark = pytest.mark.rmq_requires("three_nodes", "vip", "quorum", "ram")

THE_LAST = "only disc node"
"""Its reason as a sentence, or as the name of an error (``resetting_only_disc_node``)."""

A_BOOT_FAILS = pytest.mark.rmq_allows_log(
    r"the broker ended with 1 by itself|Crash dump is being written",
    reason="a RAM node that reaches nobody can't boot; the unit starts it again",
)


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C2", kind="promise")
@pytest.mark.rmq_requires("one_disc")
def test_without_its_only_disc_node_a_cluster_serves_on_and_takes_declarations_into_memory(observe, budget, blamed):
    seen = observe(a_disc_node_is_killed)

    judge(what_was_declared_is_everywhere(seen))
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C3")
@pytest.mark.rmq_requires("two_discs")
def test_without_one_of_two_disc_nodes_a_cluster_serves_on_and_takes_declarations(observe, budget, blamed):
    seen = observe(a_disc_node_is_killed)

    judge(what_was_declared_is_everywhere(seen))
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@A_BOOT_FAILS
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C2")
@pytest.mark.rmq_requires("one_disc")
def test_what_is_declared_after_the_death_of_the_only_disc_node_dies_with_the_ram_nodes(observe):
    seen = observe(everybody_goes_down_after_a_disc_node)

    judge(*what_is_left(seen, late=None))


@A_BOOT_FAILS
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C3")
@pytest.mark.rmq_requires("two_discs")
def test_what_is_declared_after_the_death_of_one_of_two_disc_nodes_outlives_the_whole_cluster(observe):
    seen = observe(everybody_goes_down_after_a_disc_node)

    judge(*what_is_left(seen, late=SENT))


@A_BOOT_FAILS
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("B11")
def test_a_ram_node_that_starts_first_can_not_boot_and_says_so(observe):
    seen = observe(everybody_goes_down_after_a_disc_node)

    alone = seen.ram_alone
    judge(observed("a_ram_node_can_not_stand_alone", alone.logged_failure and not alone.served, str(alone)))


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C8", kind="promise")
def test_a_ram_node_becomes_a_disc_node_and_back_and_what_others_have_is_kept(observe, budget, blamed):
    seen = observe(a_ram_node_becomes_a_disc_node_and_back)

    told = (seen.before[seen.changed], seen.during[seen.changed], seen.after[seen.changed])
    kept = f"{seen.left[REPLICATED]} of {MESSAGES} messages were left in a queue with a copy on every broker"
    judge(
        observed("its_type_changes", told == (RAM, DISC, RAM), f"{seen.changed} was a {', a '.join(told)} node"),
        observed(
            "the_others_stay",
            seen.after == seen.before,
            f"types {format_names(seen.after)}, before {format_names(seen.before)}",
        ),
        observed("replicated_messages_are_kept", seen.left[REPLICATED] == MESSAGES, kept),
    )
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C8", kind="demonstration")
def test_a_change_of_type_is_a_reset_and_loses_what_only_that_broker_had(observe):
    seen = observe(a_ram_node_becomes_a_disc_node_and_back)

    tried(seen.confirmed[ALONE] == MESSAGES, f"{seen.confirmed[ALONE]} of {MESSAGES} messages were confirmed")
    left = "the queue is gone with them" if seen.left[ALONE] is None else f"{seen.left[ALONE]} are there"
    judge(
        observed(
            "what_only_it_had_is_lost", seen.left[ALONE] is None, f"of {MESSAGES} messages on {seen.changed}: {left}"
        )
    )


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C12")
@pytest.mark.rmq_requires("two_rams")
def test_a_durable_queue_on_a_ram_node_keeps_persistent_messages_and_ram_nodes_serve_clients(observe, budget, blamed):
    seen = observe(the_ram_node_of_a_queue_restarts)

    tried(
        seen.served_by == {seen.front},
        f"the load was served by {format_names(seen.served_by)}, not by {seen.front} alone",
    )
    left = f"{seen.left} of {seen.before} messages were left, the {PERSISTENT} persistent ones had to be"
    judge(observed("a_ram_node_keeps_persistent_messages", seen.left == PERSISTENT, left))
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C13")
@pytest.mark.rmq_requires("links", "one_disc", "two_rams")
def test_the_last_disc_node_can_not_go_and_a_ram_node_joins_through_another(observe):
    seen = observe(the_last_disc_node_is_asked_to_go_and_a_ram_node_joins_through_another)

    refused = all(code != 0 and THE_LAST in said.lower().replace("_", " ") for code, said in seen.answers.values())
    before, after = seen.types
    everybody = len(before)
    together = len(seen.members) == everybody and all(len(peers) == everybody for peers in seen.members.values())
    judge(
        observed("the_last_disc_node_stays", refused, f"{seen.disc} answered {seen.answers}"),
        observed(
            "a_ram_node_is_a_way_in",
            together and after == before,
            f"types {after} through {seen.through}, before {before}",
        ),
    )


def what_was_declared_is_everywhere(seen) -> Verdict:
    """The names of each kind in every node's own export, once all are back."""
    missing = {
        node: sorted(lost)
        for node, export in seen.exports.items()
        if (lost := {name for kind, names in seen.declared.items() for name in names - export[kind]})
    }
    said = f"{seen.victim} was dead (types {seen.types}), and a RAM node took {sum(map(len, seen.declared.values()))} declarations"
    if seen.refused:
        said = f"{seen.victim} was dead (types {seen.types}), and a declaration was refused: {seen.refused}"
    return observed(
        "declared_without_it", bool(seen.declared) and not missing, f"{said}; missing afterwards: {missing or 'none'}"
    )


def what_is_left(seen, late: int | None) -> tuple[Verdict, ...]:
    """Of both queues, once the whole cluster was down; ``late``: what has to be there of the one that the dead disc node never knew."""
    tried(set(seen.confirmed.values()) == {SENT}, f"confirmed before: {seen.confirmed}, {SENT} each were sent")
    said = f"messages left (None: with their queue gone): {format_names(seen.left)}; types {format_names(seen.types)}"
    return (
        observed("what_the_disc_node_knew_is_kept", seen.left[EARLY] == SENT, said),
        observed(
            "what_came_later_is_lost" if late is None else "what_came_later_is_kept", seen.left[LATE] == late, said
        ),
    )
