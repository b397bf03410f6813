"""Chapter 5 on clusters with RAM nodes (``3node-ram``, ``2disc1ram``): the roles and limits of disc and RAM nodes."""

from __future__ import annotations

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
from formatting import format_groups, format_remaining
from oracle import build_checkers, require, require_confirmed

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.verdict import Verdict, judge, verify
from pytest_rmqha.objectives import BROKER_KILL

pytestmark = pytest.mark.rmq_requires("three_nodes", "quorum", "ram")

ONLY_DISC_NODE = "only disc node"
"""Appears in the refusal as prose, or in the name of an error (``resetting_only_disc_node``)."""

ALLOW_FAILED_START = pytest.mark.rmq_allows_log(
    r"the broker ended with 1 by itself|Crash dump is being written",
    reason="a RAM node cannot boot without a peer; the service manager restarts it",
)


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C2", kind="promise")
@pytest.mark.rmq_requires("one_disc")
def test_without_its_only_disc_node_a_cluster_serves_on_and_takes_declarations_into_memory(observe, budget, blamed):
    seen = observe(a_disc_node_is_killed)

    judge(check_declarations(seen))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C3")
@pytest.mark.rmq_requires("two_discs")
def test_without_one_of_two_disc_nodes_a_cluster_serves_on_and_takes_declarations(observe, budget, blamed):
    seen = observe(a_disc_node_is_killed)

    judge(check_declarations(seen))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@ALLOW_FAILED_START
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C2")
@pytest.mark.rmq_requires("one_disc")
def test_what_is_declared_after_the_death_of_the_only_disc_node_dies_with_the_ram_nodes(observe):
    seen = observe(everybody_goes_down_after_a_disc_node)

    judge(*check_remaining_messages(seen, late=None))


@ALLOW_FAILED_START
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C3")
@pytest.mark.rmq_requires("two_discs")
def test_what_is_declared_after_the_death_of_one_of_two_disc_nodes_outlives_the_whole_cluster(observe):
    seen = observe(everybody_goes_down_after_a_disc_node)

    judge(*check_remaining_messages(seen, late=SENT))


@ALLOW_FAILED_START
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("B11")
def test_a_ram_node_that_starts_first_can_not_boot_and_says_so(observe):
    seen = observe(everybody_goes_down_after_a_disc_node)

    alone = seen.ram_alone
    reason = f"a RAM node that starts alone must fail and log why: {alone}"
    judge(observed("a_ram_node_can_not_stand_alone", alone.logged_failure and not alone.served, reason))


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C8", kind="promise")
def test_a_ram_node_becomes_a_disc_node_and_back_and_what_others_have_is_kept(observe, budget, blamed):
    seen = observe(a_ram_node_becomes_a_disc_node_and_back)

    reported = (seen.before[seen.changed], seen.during[seen.changed], seen.after[seen.changed])
    types = f"{seen.changed} was {', then '.join(reported)}; expected {RAM}, then {DISC}, then {RAM}"
    others = f"node types: {format_names(seen.after)}; expected {format_names(seen.before)}"
    left = f"{seen.left[REPLICATED] or 0} of {MESSAGES} messages remain in the replicated queue; all are required"
    judge(
        observed("its_type_changes", reported == (RAM, DISC, RAM), types),
        observed("the_others_stay", seen.after == seen.before, others),
        observed("replicated_messages_are_kept", seen.left[REPLICATED] == MESSAGES, left),
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C8", kind="demonstration")
def test_a_change_of_type_is_a_reset_and_loses_what_only_that_broker_had(observe):
    seen = observe(a_ram_node_becomes_a_disc_node_and_back)

    require(seen.confirmed[ALONE] == MESSAGES, f"{seen.confirmed[ALONE]} of {MESSAGES} messages were confirmed")
    reason = f"{ALONE} existed only on {seen.changed} and must be gone; messages: {format_remaining(seen.left)}"
    judge(observed("what_only_it_had_is_lost", seen.left[ALONE] is None, reason))


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C12")
@pytest.mark.rmq_requires("two_rams")
def test_a_durable_queue_on_a_ram_node_keeps_persistent_messages_and_ram_nodes_serve_clients(observe, budget, blamed):
    seen = observe(the_ram_node_of_a_queue_restarts)

    require(seen.served_by == {seen.front}, f"{format_names(seen.served_by)} served the load, not {seen.front} alone")
    left = f"{seen.left} of {seen.before} messages remain; expected the {PERSISTENT} persistent ones"
    judge(observed("a_ram_node_keeps_persistent_messages", seen.left == PERSISTENT, left))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C13")
@pytest.mark.rmq_requires("links", "one_disc", "two_rams")
def test_the_last_disc_node_can_not_go_and_a_ram_node_joins_through_another(observe):
    seen = observe(the_last_disc_node_is_asked_to_go_and_a_ram_node_joins_through_another)

    refused = all(
        code != 0 and ONLY_DISC_NODE in text.lower().replace("_", " ") for code, text in seen.answers.values()
    )
    before, after = seen.types
    size = len(before)
    together = len(seen.members) == size and all(len(peers) == size for peers in seen.members.values())
    answers = "; ".join(
        f"{name} exited with {code}: {' '.join(text.split())}" for name, (code, text) in seen.answers.items()
    )
    types = f"node types after joining through {seen.through}: {format_names(after)}; expected {format_names(before)}"
    judge(
        observed("the_last_disc_node_stays", refused, f"{seen.disc} must remain the disc node; {answers}"),
        observed("a_ram_node_is_a_way_in", together and after == before, f"{types} in one cluster"),
    )


def check_declarations(seen) -> Verdict:
    """Check that every node exports what was declared while the disc node was down."""
    missing = {
        node: sorted(lost)
        for node, export in seen.exports.items()
        if (lost := {name for kind, names in seen.declared.items() for name in names - export[kind]})
    }
    accepted = f"a RAM node accepted {format_count(sum(map(len, seen.declared.values())), 'declaration')}"
    outcome = f"a declaration was refused ({seen.refused})" if seen.refused else accepted
    reason = f"{outcome} while {seen.victim} was down; every node must have them; missing: {format_groups(missing)}"
    return observed("declared_without_it", bool(seen.declared) and not missing, reason)


def check_remaining_messages(seen, late: int | None) -> tuple[Verdict, ...]:
    """Check both queues after a cluster restart. ``late`` is the expected count of the one declared during the outage."""
    require_confirmed(seen.confirmed, SENT)
    reason = f"messages: {format_remaining(seen.left)}; expected {format_remaining({EARLY: SENT, LATE: late})}"
    return (
        observed("what_the_disc_node_knew_is_kept", seen.left[EARLY] == SENT, reason),
        observed(
            "what_came_later_is_lost" if late is None else "what_came_later_is_kept", seen.left[LATE] == late, reason
        ),
    )
