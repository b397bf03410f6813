"""Chapter 3, partitions: links between brokers are cut cleanly (connections close) or silently (traffic is dropped)."""

import math

import pytest
from expected import describe_expectation
from experiments.partitions.cuts import (
    a_broker_is_cut_off_cleanly,
    a_broker_is_cut_off_silently,
    the_link_between_two_mirrors_is_cut,
    the_link_of_a_pair_is_cut,
)
from experiments.partitions.degraded_links import (
    TICK_TIME_FACTOR,
    a_brokers_connections_to_its_peers_end,
    every_link_gets_200_ms_of_latency,
    what_one_broker_says_to_another_is_swallowed,
)
from experiments.partitions.isolated_backend import (
    NEWCOMERS,
    a_metadata_follower_is_cleanly_cut_off,
    a_metadata_follower_is_silently_cut_off,
    the_metadata_leader_is_cleanly_cut_off,
    the_metadata_leader_is_silently_cut_off,
)
from experiments.partitions.new_channels import (
    ENOUGH,
    new_channels_are_opened_on_a_leader_that_is_cut_off_and_does_not_know,
)
from formatting import format_groups
from limits import Count, check, check_time
from oracle import build_checkers, build_safety_checkers, count_lost, require

from pytest_rmqha.checkers.availability import new_connections_are_served_within
from pytest_rmqha.checkers.notes import format_count, format_list
from pytest_rmqha.checkers.observed import format_names, loss_is_seen
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.expectations import PartitionOutcome, expect_partial_partition
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.objectives import BROKER_KILL, CLEAN_PARTITION, ISOLATED_BROKER, SILENT_PARTITION

pytestmark = [pytest.mark.rmq_requires("majority", "links")]
ENOUGH_ATTEMPTS = 200
SLOWED = 0.35  # seconds: a confirm waits for a peer, which takes 200 ms in each direction


def judge_minority_pause(seen, limit, blamed):
    diagnosis = blamed(Symptom.PARTITION)
    answered = f"{'every' if seen.others_answered else 'not every'} broker in the majority responded; all must"
    judge(
        check_time("an_isolated_broker_pauses", seen.paused_after, limit, "the isolated broker", "pause", diagnosis),
        check("the_others_serve", seen.others_answered, answered, diagnosis, timed=True),
    )


@pytest.mark.rmq_requires("mnesia")
@pytest.mark.rmq_scenario("P2")
def test_a_cleanly_isolated_broker_pauses_and_its_clients_go_on_elsewhere(observe, budget, blamed):
    seen = observe(a_broker_is_cut_off_cleanly)

    judge_minority_pause(seen, budget.of(CLEAN_PARTITION, "noticed"), blamed)
    verify(
        seen.history,
        *build_checkers(budget, CLEAN_PARTITION, blamed),
        new_connections_are_served_within(budget.of(CLEAN_PARTITION, "connecting")),
    )


@pytest.mark.rmq_requires("mnesia")
@pytest.mark.rmq_scenario("P2")
def test_a_silently_isolated_broker_pauses_and_its_clients_go_on_elsewhere(observe, budget, blamed):
    seen = observe(a_broker_is_cut_off_silently)

    judge_minority_pause(seen, budget.of(SILENT_PARTITION, "noticed"), blamed)
    verify(
        seen.through_the_vip,
        *build_checkers(budget, SILENT_PARTITION, blamed, tick_time=seen.tick_time),
        new_connections_are_served_within(budget.of(SILENT_PARTITION, "connecting")),
    )


def check_minority_confirms(seen, blamed):
    """Check a publisher that stays on its queue's isolated leader until that broker pauses or the partition ends."""
    pinned = next(s for s in seen.history.streams if s.name == "pinned")
    require(
        seen.attempted_while_cut >= ENOUGH_ATTEMPTS,
        f"only {seen.attempted_while_cut} of {ENOUGH_ATTEMPTS} publishes reached the isolated broker",
    )
    require(pinned.confirmed.count(), "the publisher on the isolated broker received no confirm")
    lost = count_lost(pinned)
    during = f"the isolated leader confirmed {seen.confirmed_while_cut} of {seen.attempted_while_cut} publishes"
    reason = f"{format_count(lost, 'confirmed message')} lost (limit 0); {during}"
    return check(
        "what_a_minority_confirms_survives", not lost, reason, blamed(Symptom.PARTITION), Count(lost, "messages")
    )


@pytest.mark.rmq_requires("mnesia")
@pytest.mark.rmq_scenario("P3")
def test_what_a_minority_confirms_while_it_is_cut_off_survives(observe, budget, blamed):
    seen = observe(a_broker_is_cut_off_silently)

    judge(check_minority_confirms(seen, blamed))
    verify(seen.through_the_vip, *build_checkers(budget, SILENT_PARTITION, blamed, tick_time=seen.tick_time))


@pytest.mark.rmq_scenario("P3", kind="demonstration")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("mirroring_policy")
def test_a_channel_that_is_opened_on_an_isolated_mirrored_leader_gets_confirms_that_are_lost(observe):
    seen = observe(new_channels_are_opened_on_a_leader_that_is_cut_off_and_does_not_know)

    require(math.isfinite(seen.paused_after), "the isolated broker did not pause")
    require(
        seen.opened_after < seen.paused_after,
        f"the channels opened {seen.opened_after:.1f} s after the cut, but the broker paused after {seen.paused_after:.1f} s",
    )
    for stream in (seen.fresh, seen.fresh_quorum):
        require(stream.attempted >= ENOUGH, f"{stream.name} attempted only {stream.attempted} of {ENOUGH} publishes")
    require(seen.confirmed_before_the_cut, "the existing channel received no confirm before the cut")
    known, quorum = count_lost(seen.known), count_lost(seen.fresh_quorum)
    existing = f"an existing channel lost {known} of {seen.known.confirmed.count()} confirmed messages (limit 0)"
    new = f"a new channel to a quorum queue lost {quorum} of {seen.fresh_quorum.confirmed.count()} confirmed messages"
    judge(
        loss_is_seen(seen.fresh, ENOUGH),
        check("a_known_channel_loses_nothing", not known, existing, count=Count(known, "messages")),
        check("a_quorum_queue_loses_nothing", not quorum, f"{new} (limit 0)", count=Count(quorum, "messages")),
    )


@pytest.mark.rmq_scenario("P7")
def test_after_a_partial_partition_everybody_is_served_again(observe, budget, blamed, line):
    judge_partial_partition(observe(the_link_of_a_pair_is_cut), budget, blamed, line)


@pytest.mark.rmq_scenario("P7")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("mirroring_policy")
def test_a_mirrored_queue_loses_no_confirmed_message_in_a_partial_partition(observe, budget, blamed, line):
    judge_partial_partition(observe(the_link_between_two_mirrors_is_cut), budget, blamed, line)


def check_recovery(seen, limit, diagnosis):
    action = "resume after the partition ended"
    return check_time(
        "served_again", seen.served_again_after, limit, "the slowest client", action, diagnosis, history=seen.history
    )


def judge_partial_partition(seen, budget, blamed, line):
    diagnosis = blamed(Symptom.PARTITION)
    expected = expect_partial_partition(line, seen.strategy)
    keeps_serving = expected.outcome == PartitionOutcome.SERVES
    paused = f"the link between {' and '.join(seen.cut)} was cut; paused brokers: {format_names(seen.paused)}"
    reason = paused + describe_expectation(expected, line)
    judge(
        check("a_cut_pair_goes_on", not seen.paused, reason, diagnosis, timed=True)
        if keeps_serving
        else check("both_of_a_cut_pair_pause", seen.paused == {*seen.cut}, reason, diagnosis, timed=True),
        check_recovery(seen, budget.of(CLEAN_PARTITION, "recovery"), diagnosis),
    )
    checkers = build_checkers(budget, CLEAN_PARTITION, blamed) if keeps_serving else build_safety_checkers(blamed)
    verify(seen.history, *checkers)


@pytest.mark.rmq_scenario("P14")
@pytest.mark.rmq_profile("nightly")
def test_200_ms_of_latency_on_every_link_is_no_partition_and_no_election_storm(observe, budget, blamed):
    seen = observe(every_link_gets_200_ms_of_latency)

    require(seen.held_for > seen.tick_time * TICK_TIME_FACTOR, f"the latency lasted only {seen.held_for:.1f} s")
    require(0 < seen.confirm_before < SLOWED, f"the median confirm took {seen.confirm_before:.3f} s before the latency")
    require(seen.confirm_during > SLOWED, f"the median confirm took {seen.confirm_during:.3f} s with the latency")
    require(seen.polls >= 6, f"only {seen.polls} of {seen.polls + seen.unanswered} status queries were answered")
    diagnosis, moved = blamed(Symptom.PARTITION), (seen.leaders_before["ha.load"], seen.leaders_after["ha.load"])
    missed = f"{format_count(len(seen.missed), 'report')} of a missing peer (limit 0)"
    missed += f": {format_list(seen.missed, 5, '; ')}" if seen.missed else ""
    leader = f"ha.load was led by {moved[0] or 'no node'}, then by {moved[1] or 'no node'}; its leader must not change"
    elections = f"{format_count(seen.elections, 'Raft election')} in {seen.held_for:.0f} s (limit 1)"
    judge(
        check(
            "latency_is_no_partition",
            not seen.missed,
            missed,
            diagnosis,
            Count(len(seen.missed), "reports"),
            timed=True,
        ),
        check("the_leader_stays", moved[0] == moved[1], leader, diagnosis, timed=True),
        check(
            "no_election_storm",
            seen.elections <= 1,
            elections,
            diagnosis,
            Count(seen.elections, "elections", 1),
            timed=True,
        ),
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("P14")
@pytest.mark.rmq_profile("nightly")
def test_when_one_broker_hears_another_no_more_the_third_stays_and_everybody_is_served_again(
    observe, budget, blamed, line
):
    seen = observe(what_one_broker_says_to_another_is_swallowed)

    for link, toxics in seen.toxics.items():
        require(toxics and len(set(toxics)) == 1, f"{link} must drop one direction; it drops: {format_names(toxics)}")
    require(len(set(seen.toxics.values())) == 2, f"the links must drop opposite streams: {format_groups(seen.toxics)}")
    diagnosis = blamed(Symptom.PARTITION)
    reason = f"paused brokers: {format_names(seen.paused)}; {seen.third} was not cut off and must not pause"
    if line.has_partition_strategies:
        limit = budget.of(SILENT_PARTITION, "noticed")
        judge(check_time("a_one_way_cut_is_noticed", seen.noticed_after, limit, "brokers", "detect a cut", diagnosis))
    judge(
        check("the_third_stays", seen.paused <= {seen.sender, seen.receiver}, reason, diagnosis, timed=True),
        check_recovery(seen, budget.of(SILENT_PARTITION, "recovery"), diagnosis),
    )
    verify(seen.history, *build_safety_checkers(blamed))


HANG_ADVICE = (
    "the balancers show the isolated broker as UP, so clients that are routed to it hang. Use a health check that writes to "
    "the metadata store (see docs/draining-an-isolated-node.md)"
)


def judge_isolated_broker(seen, budget, blamed):
    diagnosis = blamed(Symptom.ISOLATED_BROKER)
    victim = f"{seen.victim}{', which led the metadata store,' if seen.led_the_metadata else ''}"
    require(seen.held, f"no client was connected to {seen.victim} when it was cut off")
    served = NEWCOMERS - len(seen.waiting)
    down = "was never marked DOWN" if seen.drained_after is None else f"went DOWN after {seen.drained_after:.1f} s"
    new = f"{served} of {NEWCOMERS} new clients were served (all are required) while {victim} was isolated; it {down}"
    others = f"healthy brokers must stay UP; marked DOWN: {format_names(seen.others)}"
    judge(
        check(
            "new_clients_are_served",
            not seen.waiting,
            f"{new}; {HANG_ADVICE}" if seen.waiting else new,
            diagnosis,
            timed=True,
        ),
        check("nobody_else_is_drained", not seen.others, others, diagnosis, timed=True),
    )
    verify(seen.through_the_vip, *build_checkers(budget, ISOLATED_BROKER, blamed))


@pytest.mark.rmq_requires("khepri")
@pytest.mark.rmq_scenario("P3")
def test_what_is_confirmed_by_a_broker_without_a_majority_survives(observe, blamed):
    seen = observe(the_metadata_leader_is_silently_cut_off)

    judge(check_minority_confirms(seen, blamed))


@pytest.mark.rmq_requires("khepri", "haproxy", "proxy_amqp")
@pytest.mark.rmq_scenario("P16")
def test_clients_are_served_while_the_metadata_leader_is_silently_cut_off(observe, budget, blamed):
    judge_isolated_broker(observe(the_metadata_leader_is_silently_cut_off), budget, blamed)


@pytest.mark.rmq_requires("khepri", "haproxy", "proxy_amqp")
@pytest.mark.rmq_scenario("P16")
def test_clients_are_served_while_a_metadata_follower_is_cleanly_cut_off(observe, budget, blamed):
    judge_isolated_broker(observe(a_metadata_follower_is_cleanly_cut_off), budget, blamed)


@pytest.mark.rmq_requires("khepri", "haproxy", "proxy_amqp")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("P16")
def test_clients_are_served_while_the_metadata_leader_is_cleanly_cut_off(observe, budget, blamed):
    judge_isolated_broker(observe(the_metadata_leader_is_cleanly_cut_off), budget, blamed)


@pytest.mark.rmq_requires("khepri", "haproxy", "proxy_amqp")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("P16")
def test_clients_are_served_while_a_metadata_follower_is_silently_cut_off(observe, budget, blamed):
    judge_isolated_broker(observe(a_metadata_follower_is_silently_cut_off), budget, blamed)


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_requires("quorum")
@pytest.mark.rmq_scenario("P17")
def test_after_a_blink_between_a_broker_and_its_peers_the_cluster_is_whole_by_itself(observe, budget, blamed):
    history = observe(a_brokers_connections_to_its_peers_end)

    served = new_connections_are_served_within(budget.of(CLEAN_PARTITION, "connecting"))
    verify(history, *build_checkers(budget, CLEAN_PARTITION, blamed), served)
