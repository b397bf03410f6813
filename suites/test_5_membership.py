"""Chapter 5, membership and metadata: what every node must know alike after a fault."""

from __future__ import annotations

import limits
import pytest
from experiments.membership.refused_join import (
    REFUSED,
    a_broker_starts_with_a_cookie_file_that_others_may_read,
    reason_of,
)
from experiments.membership.rejoin import (
    ALONE,
    MESSAGES,
    REPLICATED,
    a_broker_comes_back_with_another_cookie,
    a_broker_is_reset,
    a_broker_leaves_by_reset_and_is_joined_again_by_hand,
)
from experiments.membership.vhosts import the_vhost_next_door_is_struck
from experiments.node_failure.leader_killed import the_leaders_node_is_killed
from experiments.restart.whole_cluster import ClusterRestart, the_last_stopped_starts_first
from limits import within
from oracle import BOOTED_AGAIN, tried, universal

from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.verdict import Verdict, judge, verify
from pytest_rmqha.objectives import BROKER_KILL, FAULT_ELSEWHERE, REJOIN

blamed = limits.blamed

pytestmark = pytest.mark.rmq_requires("majority", "vip", "quorum")

NO_START = pytest.mark.rmq_allows_log(
    r"the broker ended with (1|137) by itself|Crash dump is being written",
    reason="a broker does not start with a cookie file that others may read; the unit starts it again",
)


@pytest.mark.rmq_scenario("C9")
def test_what_is_declared_while_a_node_is_down_is_in_every_nodes_own_export_afterwards(
    observe, budget, blamed, rmq_topology
):
    seen = observe(the_leaders_node_is_killed)

    assert len(seen.exports_after) == len(rmq_topology.brokers)
    for node, export in seen.exports_after.items():
        for kind, names in seen.declared_during.items():
            assert names and names <= export[kind], (
                f"{node}'s export has no {', '.join(names - export[kind])} among its {kind}"
            )
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@BOOTED_AGAIN
@pytest.mark.rmq_scenario("C14")
@pytest.mark.rmq_requires("all_disc")
def test_a_cluster_name_is_the_same_on_every_node_and_through_the_vip_after_a_restart(observe):
    seen = observe(the_last_stopped_starts_first)

    judge(one_cluster_name(seen))


def one_cluster_name(seen: ClusterRestart) -> Verdict:
    """All say the name that was set, or, where the configuration has one that each boot sets again, that one."""
    set_to, *names = seen.names
    tellers = seen.brokers + seen.management_at_the_vip
    wanted = seen.configured_names or {set_to}
    rule = f", and each boot sets {' or '.join(sorted(wanted))} from the configuration" if seen.configured_names else ""
    return observed(
        "one_cluster_name",
        len(names) == tellers and len(set(names)) == 1 and wanted.issuperset(names),
        f"set {set_to}{rule}; {seen.brokers} nodes {'and the VIP ' if seen.management_at_the_vip else ''}say {format_names({name or 'nothing' for name in names})}",
    )


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("C4")
@pytest.mark.rmq_requires("three_nodes", "links", "all_disc")
def test_a_broker_leaves_by_reset_and_joins_again_by_hand_under_load(observe, budget, blamed, line):
    seen = observe(a_broker_leaves_by_reset_and_is_joined_again_by_hand)

    remaining = seen.all_nodes - {seen.leaver}
    tried(
        all(copies == seen.all_nodes for copies in seen.copies_before.values()), "a queue had too few replicas at first"
    )
    alone = {seen.leaver} if line.forms_alone_in_time else set()
    tried(seen.alone == alone, f"before it was joined {seen.leaver} had {format_names(seen.alone)} running")
    assert seen.members_while_out == dict.fromkeys(seen.members_while_out, remaining)
    assert seen.copies_while_out == dict.fromkeys(seen.copies_while_out, remaining)
    assert len(seen.members_after) == len(seen.all_nodes)
    assert seen.members_before == seen.members_after == dict.fromkeys(seen.members_after, seen.all_nodes)
    assert seen.copies_after == seen.copies_before, f"replicas {seen.copies_after}, before {seen.copies_before}"
    judge(
        within("joined_again", seen.joined_after, budget.of(REJOIN, "recovery"), "the broker was a full member again")
    )
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_allows_log(
    r"the broker ended with 1 by itself|Crash dump is being written",
    reason="a broker that no peer lets in may give up; the unit starts it again",
)
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("C7")
def test_a_broker_with_another_cookie_is_kept_out_and_its_peers_say_why(observe, budget, blamed):
    seen = observe(a_broker_comes_back_with_another_cookie)

    assert seen.refusals, "no peer said that it refused the broker"
    assert all(seen.outsider not in peers for peers in seen.running.values()), f"running with it: {seen.running}"
    assert all(len(peers) == len(seen.running) for peers in seen.running.values()), (
        f"its peers lost each other: {seen.running}"
    )
    out = seen.exclusion
    assert not out.served, f"the broker serves on {format_names(out.served)} although its peers refuse it"
    tried(out.is_certain, f"the broker was looked at {out.polls} times, for {out.lasted:.0f} s after its start")
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@NO_START
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C15")
def test_a_cookie_file_that_others_may_read_and_a_wrong_cookie_are_refused_with_their_reason(observe, budget, blamed):
    seen = observe(a_broker_starts_with_a_cookie_file_that_others_may_read)

    tried(seen.admitted == 0, f"rabbitmqctl with the right cookie ended with {seen.admitted}")
    code, text = seen.refused
    told = f"rabbitmqctl with another cookie ended with {code}: {' '.join(text.split())}"
    silent = "its log does not name the cookie file"
    judge(
        observed("a_broker_says_why_it_does_not_start", seen.too_open, seen.too_open or silent),
        observed("a_broker_says_that_it_cannot_read_its_cookie", seen.unreadable, seen.unreadable or silent),
        observed("the_command_line_says_why_it_is_refused", code != 0 and REFUSED in text, told),
    )
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@NO_START
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C15")
def test_a_broker_that_is_to_join_a_misspelt_host_is_refused_with_a_reason(observe):
    seen = observe(a_broker_starts_with_a_cookie_file_that_others_may_read)

    code, text = seen.misspelt
    why = reason_of(text)
    told = f"rabbitmqctl join_cluster {seen.unknown_node} ended with {code}: {why or ' '.join(text.split())}"
    judge(observed("a_misspelt_host_is_refused_with_a_reason", code != 0 and why, told))


@NO_START
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C15")
def test_a_name_with_another_brokers_address_is_refused_with_a_reason(observe):
    seen = observe(a_broker_starts_with_a_cookie_file_that_others_may_read)

    tried(seen.admitted == 0, f"with the right address rabbitmqctl ended with {seen.admitted}, too")
    code, text = seen.misdirected
    told = f"rabbitmqctl status of a node whose name leads to another host ended with {code}: {' '.join(text.split())}"
    judge(observed("a_wrong_address_in_hosts_is_refused_with_a_reason", code != 0 and REFUSED in text, told))


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C10")
@pytest.mark.rmq_requires("three_nodes", "links", "mnesia", "all_disc")
def test_a_reset_takes_what_only_that_broker_had_from_the_whole_cluster(observe):
    seen = observe(a_broker_is_reset)

    tried(set(seen.confirmed.values()) == {MESSAGES}, f"confirmed before: {seen.confirmed}, {MESSAGES} each were sent")
    before, after = seen.queues_on_it
    tried(before >= len(seen.confirmed), f"{seen.leaver} knew {before} queues before its reset")
    gone = seen.left[ALONE] is None and seen.left_after[ALONE] is None
    there = (
        f"there while it was out: {format_names(seen.left)}; once it had joined again: {format_names(seen.left_after)}"
    )
    if after is not None:
        blank = f"{seen.leaver} knew {before} queues before its reset, {after} after"
        judge(observed("the_broker_is_blank", after == 0, blank))
    judge(
        observed("what_only_it_had_is_lost", gone, f"{MESSAGES} messages were confirmed in each; {there}"),
        observed("what_others_had_is_kept", seen.left[REPLICATED] == seen.left_after[REPLICATED] == MESSAGES, there),
    )


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("C11")
def test_what_happens_in_one_vhost_does_not_reach_the_load_in_another(observe, budget, blamed):
    seen = observe(the_vhost_next_door_is_struck)

    tried(seen.doomed_attempted and seen.doomed_cut_off, "nobody published next door when its vhost was deleted")
    assert "refused for user" in seen.refused.lower() or "access_refused" in seen.refused.lower(), (
        f"without permissions: {seen.refused}"
    )
    assert seen.misrouted == 0, (
        f"{seen.misrouted} of {seen.parked} messages for next door came to this vhost's consumer"
    )
    assert seen.arrived == seen.parked, f"{seen.arrived} of {seen.parked} messages came to the consumer next door"
    assert not seen.disturbed, f"cut off by what happened next door: {seen.disturbed}"
    verify(seen.history, *universal(budget, FAULT_ELSEWHERE, blamed))
