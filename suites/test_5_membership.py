"""Chapter 5, membership and metadata: every node must agree on both after a fault."""

from __future__ import annotations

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
from formatting import format_groups, format_remaining
from limits import check, check_time
from oracle import ALLOW_FAILED_BOOT, build_checkers, require, require_confirmed

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.verdict import Verdict, judge, verify
from pytest_rmqha.objectives import BROKER_KILL, FAULT_ELSEWHERE, REJOIN

pytestmark = pytest.mark.rmq_requires("majority", "quorum")

ALLOW_FAILED_START = pytest.mark.rmq_allows_log(
    r"the broker ended with (1|137) by itself|Crash dump is being written",
    reason="a broker does not start if its cookie file is readable by others; the service manager restarts it",
)


@pytest.mark.rmq_scenario("C9")
def test_what_is_declared_while_a_node_is_down_is_in_every_nodes_own_export_afterwards(
    observe, budget, blamed, rmq_topology
):
    seen = observe(the_leaders_node_is_killed)

    assert len(seen.exports_after) == len(rmq_topology.brokers), "not every broker exported its definitions"
    for node, export in seen.exports_after.items():
        for kind, names in seen.declared_during.items():
            assert names and names <= export[kind], (
                f"{node} must export the {kind} declared during the outage; missing: {format_names(names - export[kind])}"
            )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_scenario("C14")
@pytest.mark.rmq_requires("all_disc")
def test_a_cluster_name_is_the_same_on_every_node_and_through_the_vip_after_a_restart(observe):
    seen = observe(the_last_stopped_starts_first)

    judge(check_cluster_name(seen))


def check_cluster_name(seen: ClusterRestart) -> Verdict:
    """Check that every node reports the name that was set, or the configured name, which each boot restores."""
    set_to, *names = seen.names
    sources = seen.brokers + seen.management_at_the_vip
    expected = seen.configured_names or {set_to}
    rule = f"; each boot restores {format_names(expected)} from the configuration" if seen.configured_names else ""
    given = set(names) - {""}  # the entry point gives no name if no login succeeded in time
    return check(
        "one_cluster_name",
        len(names) == sources and len(set(names)) == 1 and expected.issuperset(names),
        f"the cluster name was set to {set_to}{rule}; all nodes{' and the entry point' if seen.management_at_the_vip else ''} must "
        f"report it ({len(names)} of {sources} responded: {format_names({name or 'no name' for name in names})})",
        timed="" in names and len(given) == 1 and given <= expected,
    )


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("C4")
@pytest.mark.rmq_requires("three_nodes", "links", "all_disc")
def test_a_broker_leaves_by_reset_and_joins_again_by_hand_under_load(observe, budget, blamed, line):
    seen = observe(a_broker_leaves_by_reset_and_is_joined_again_by_hand)

    remaining = seen.all_nodes - {seen.leaver}
    require(
        all(copies == seen.all_nodes for copies in seen.copies_before.values()), "a queue had too few replicas at first"
    )
    alone = {seen.leaver} if line.forms_alone_in_time else set()
    require(seen.alone == alone, f"before it rejoined, {seen.leaver} saw {format_names(seen.alone)} running")
    assert seen.members_while_out == dict.fromkeys(seen.members_while_out, remaining), (
        f"{seen.leaver} alone must have left; members by node: {format_groups(seen.members_while_out)}"
    )
    assert seen.copies_while_out == dict.fromkeys(seen.copies_while_out, remaining), (
        f"every queue must be on the remaining nodes: {format_groups(seen.copies_while_out)}"
    )
    assert len(seen.members_after) == len(seen.all_nodes), "not every node reported its members after the rejoin"
    assert seen.members_before == seen.members_after == dict.fromkeys(seen.members_after, seen.all_nodes), (
        f"every node must see all members; before: {format_groups(seen.members_before)}; after: {format_groups(seen.members_after)}"
    )
    assert seen.copies_after == seen.copies_before, (
        f"replicas after the rejoin: {format_groups(seen.copies_after)}; expected {format_groups(seen.copies_before)}"
    )
    judge(
        check_time("joined_again", seen.joined_after, budget.of(REJOIN, "recovery"), seen.leaver, "rejoin the cluster")
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_allows_log(
    r"the broker ended with 1 by itself|Crash dump is being written",
    reason="a broker that every peer refuses may give up; the service manager restarts it",
)
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("C7")
def test_a_broker_with_another_cookie_is_kept_out_and_its_peers_say_why(observe, budget, blamed):
    seen = observe(a_broker_comes_back_with_another_cookie)

    assert seen.refusals, "no peer logged that it refused the broker"
    running = f"running nodes: {format_groups(seen.running)}"
    assert all(seen.outsider not in peers for peers in seen.running.values()), f"{seen.outsider} joined; {running}"
    assert all(len(peers) == len(seen.running) for peers in seen.running.values()), f"the cluster split; {running}"
    exclusion = seen.exclusion
    assert not exclusion.served, f"the broker serves on {format_names(exclusion.served)} although its peers refuse it"
    require(exclusion.is_certain, f"only {format_count(exclusion.polls, 'poll')} in {exclusion.lasted:.0f} s")
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@ALLOW_FAILED_START
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C15")
def test_a_cookie_file_that_others_may_read_and_a_wrong_cookie_are_refused_with_their_reason(observe, budget, blamed):
    seen = observe(a_broker_starts_with_a_cookie_file_that_others_may_read)

    require(seen.admitted == 0, f"rabbitmqctl with the correct cookie exited with {seen.admitted}")
    code, text = seen.refused
    reason = f"rabbitmqctl with a wrong cookie must fail and say why; it exited with {code}: {' '.join(text.split())}"
    silent = "the broker's log must name the cookie file, but does not"
    judge(
        observed("a_broker_says_why_it_does_not_start", seen.too_open, seen.too_open or silent),
        observed("a_broker_says_that_it_cannot_read_its_cookie", seen.unreadable, seen.unreadable or silent),
        observed("the_command_line_says_why_it_is_refused", code != 0 and REFUSED in text, reason),
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@ALLOW_FAILED_START
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C15")
def test_a_broker_that_is_to_join_a_misspelt_host_is_refused_with_a_reason(observe):
    seen = observe(a_broker_starts_with_a_cookie_file_that_others_may_read)

    code, text = seen.misspelt
    cause = reason_of(text)
    reason = f"join_cluster {seen.unknown_node} must fail and say why; it exited with {code}: {cause or ' '.join(text.split())}"
    judge(observed("a_misspelt_host_is_refused_with_a_reason", code != 0 and cause, reason))


@ALLOW_FAILED_START
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C15")
def test_a_name_with_another_brokers_address_is_refused_with_a_reason(observe):
    seen = observe(a_broker_starts_with_a_cookie_file_that_others_may_read)

    require(seen.admitted == 0, f"rabbitmqctl with the correct address exited with {seen.admitted}")
    code, text = seen.misdirected
    reason = f"rabbitmqctl with a wrong address must fail and say why; it exited with {code}: {' '.join(text.split())}"
    judge(observed("a_wrong_address_in_hosts_is_refused_with_a_reason", code != 0 and REFUSED in text, reason))


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("C10")
@pytest.mark.rmq_requires("three_nodes", "links", "mnesia", "all_disc")
def test_a_reset_takes_what_only_that_broker_had_from_the_whole_cluster(observe):
    seen = observe(a_broker_is_reset)

    require_confirmed(seen.confirmed, MESSAGES)
    before, after = seen.queues_on_it
    require(before >= len(seen.confirmed), f"{seen.leaver} had only {format_count(before, 'queue')} before its reset")
    gone = seen.left[ALONE] is None and seen.left_after[ALONE] is None
    counts = f"after the reset: {format_remaining(seen.left)}; after the rejoin: {format_remaining(seen.left_after)}"
    intact = f"{REPLICATED} must keep {MESSAGES} messages; {counts}"
    if after is not None:
        blank = f"{seen.leaver} had {format_count(before, 'queue')} before its reset and {after} after; expected 0"
        judge(observed("the_broker_is_blank", after == 0, blank))
    judge(
        observed("what_only_it_had_is_lost", gone, f"{ALONE} must be gone; {counts}"),
        observed("what_others_had_is_kept", seen.left[REPLICATED] == seen.left_after[REPLICATED] == MESSAGES, intact),
    )


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("C11")
def test_what_happens_in_one_vhost_does_not_reach_the_load_in_another(observe, budget, blamed):
    seen = observe(the_vhost_next_door_is_struck)

    require(seen.doomed_attempted and seen.doomed_cut_off, "the other vhost had no publisher when it was deleted")
    assert "refused for user" in seen.refused.lower() or "access_refused" in seen.refused.lower(), (
        f"a user without permissions must be refused, but the response was: {seen.refused}"
    )
    assert seen.misrouted == 0, f"{seen.misrouted} of {seen.parked} messages reached the wrong vhost"
    assert seen.arrived == seen.parked, f"the other vhost delivered {seen.arrived} of {seen.parked} messages"
    reason = f"changes in another vhost must disconnect no client; disconnected: {format_names(seen.disturbed)}"
    judge(check("other_vhosts_stay_connected", not seen.disturbed, reason, timed=True))
    verify(seen.history, *build_checkers(budget, FAULT_ELSEWHERE, blamed))
