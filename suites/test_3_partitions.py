"""Chapter 3, partitions: links between brokers are cut, cleanly (closed) and silently (swallowed)."""

from __future__ import annotations

import math

import limits
import pytest
from expected import in_words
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
from limits import kept, within
from oracle import keeping, lost_of, tried, universal

from pytest_rmqha.checkers.availability import new_connections_are_served_within
from pytest_rmqha.checkers.observed import format_names, loss_is_seen, observed
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.expectations import PartitionOutcome, expect_partial_partition
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.objectives import BROKER_KILL, CLEAN_PARTITION, ISOLATED_BROKER, SILENT_PARTITION

pytestmark = [pytest.mark.rmq_requires("majority", "vip", "links")]
blamed = limits.blamed
ENOUGH_ATTEMPTS = 200
SERVED_AGAIN = "after the cut was mended the last client was served again"
SLOWED = 0.35  # seconds: a confirm waits for a peer, there and back at 200 ms each


def pauses_while_the_others_serve(seen, in_time, blamed):
    lines = blamed(Symptom.PARTITION)
    answered = f"the brokers on the other side {'answered' if seen.others_answered else 'did not answer, all have to'}"
    judge(
        within("an_isolated_broker_pauses", seen.paused_after, in_time, "the isolated broker paused", lines),
        kept("the_others_serve", seen.others_answered, answered, lines),
    )


@pytest.mark.rmq_requires("mnesia")
@pytest.mark.rmq_scenario("P2")
def test_a_cleanly_isolated_broker_pauses_and_its_clients_go_on_elsewhere(observe, budget, blamed):
    seen = observe(a_broker_is_cut_off_cleanly)

    pauses_while_the_others_serve(seen, budget.of(CLEAN_PARTITION, "noticed"), blamed)
    verify(
        seen.history,
        *universal(budget, CLEAN_PARTITION, blamed),
        new_connections_are_served_within(budget.of(CLEAN_PARTITION, "connecting")),
    )


@pytest.mark.rmq_requires("mnesia")
@pytest.mark.rmq_scenario("P2")
def test_a_silently_isolated_broker_pauses_and_its_clients_go_on_elsewhere(observe, budget, blamed):
    seen = observe(a_broker_is_cut_off_silently)

    pauses_while_the_others_serve(seen, budget.of(SILENT_PARTITION, "noticed"), blamed)
    verify(
        seen.through_the_vip,
        *universal(budget, SILENT_PARTITION, blamed, tick_time=seen.tick_time),
        new_connections_are_served_within(budget.of(SILENT_PARTITION, "connecting")),
    )


def what_a_minority_confirms_survives(seen, blamed):
    """Of a publisher that stays on the isolated broker, which leads its queue, until that broker pauses or the cut is over."""
    pinned = next(s for s in seen.history.streams if s.name == "pinned")
    tried(
        seen.attempted_while_cut >= ENOUGH_ATTEMPTS,
        f"{seen.attempted_while_cut} messages were attempted on the isolated broker, {ENOUGH_ATTEMPTS} are needed",
    )
    tried(pinned.confirmed.count(), "the pinned publisher had no confirm at all")
    lost = lost_of(pinned)
    return kept(
        "what_a_minority_confirms_survives",
        not lost,
        f"{seen.confirmed_while_cut} of {seen.attempted_while_cut} messages were confirmed by the isolated leader; {lost} of all its "
        "confirmed messages are lost, budget 0",
        blamed(Symptom.PARTITION),
    )


@pytest.mark.rmq_requires("mnesia")
@pytest.mark.rmq_scenario("P3")
def test_what_a_minority_confirms_while_it_is_cut_off_survives(observe, budget, blamed):
    seen = observe(a_broker_is_cut_off_silently)

    judge(what_a_minority_confirms_survives(seen, blamed))
    verify(seen.through_the_vip, *universal(budget, SILENT_PARTITION, blamed, tick_time=seen.tick_time))


@pytest.mark.rmq_scenario("P3", kind="demonstration")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("mirrors")
def test_a_channel_that_is_opened_on_an_isolated_mirrored_leader_gets_confirms_that_are_lost(observe):
    seen = observe(new_channels_are_opened_on_a_leader_that_is_cut_off_and_does_not_know)

    tried(math.isfinite(seen.paused_after), "the isolated broker did not pause")
    tried(
        seen.opened_after < seen.paused_after,
        f"the channels were opened {seen.opened_after:.1f} s after the cut, the broker paused after {seen.paused_after:.1f} s",
    )
    for stream in (seen.fresh, seen.fresh_quorum):
        tried(
            stream.attempted >= ENOUGH,
            f"{stream.attempted} messages were attempted by {stream.name}, {ENOUGH} are needed",
        )
    tried(seen.confirmed_before_the_cut, "the channel that was open before the cut had no confirm before it")
    known, quorum = lost_of(seen.known), lost_of(seen.fresh_quorum)
    judge(
        loss_is_seen(seen.fresh, ENOUGH),
        observed(
            "a_known_channel_loses_nothing", not known, f"{known} of {seen.known.confirmed.count()} lost, budget 0"
        ),
        observed(
            "a_quorum_queue_loses_nothing",
            not quorum,
            f"through a channel opened in the cut {seen.fresh_quorum.attempted} were tried, "
            f"{seen.fresh_quorum.confirmed.count()} confirmed, {quorum} of these lost, budget 0",
        ),
    )


@pytest.mark.rmq_scenario("P7")
def test_after_a_partial_partition_everybody_is_served_again(observe, budget, blamed, line):
    judge_partial_partition(observe(the_link_of_a_pair_is_cut), budget, blamed, line, blamed(Symptom.PARTITION))


@pytest.mark.rmq_scenario("P7")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("mirrors")
def test_a_mirrored_queue_loses_no_confirmed_message_in_a_partial_partition(observe, budget, blamed, line):
    judge_partial_partition(
        observe(the_link_between_two_mirrors_is_cut), budget, blamed, line, blamed(Symptom.PARTITION)
    )


def judge_partial_partition(seen, budget, blamed, line, lines):
    expected = expect_partial_partition(line, seen.strategy)
    goes_on = expected.outcome == PartitionOutcome.SERVES
    paused = f"paused: {format_names(seen.paused, 'nobody')}, cut from each other: {format_names(seen.cut)}"
    said = paused + in_words(expected, line)
    judge(
        kept("a_cut_pair_goes_on", not seen.paused, said, lines)
        if goes_on
        else kept("both_of_a_cut_pair_pause", seen.paused == {*seen.cut}, said, lines),
        within("served_again", seen.served_again_after, budget.of(CLEAN_PARTITION, "recovery"), SERVED_AGAIN, lines),
    )
    verify(seen.history, *(universal(budget, CLEAN_PARTITION, blamed) if goes_on else keeping(blamed)))


@pytest.mark.rmq_scenario("P14")
@pytest.mark.rmq_profile("nightly")
def test_200_ms_of_latency_on_every_link_is_no_partition_and_no_election_storm(observe, budget, blamed):
    seen = observe(every_link_gets_200_ms_of_latency)

    tried(seen.held_for > seen.tick_time * TICK_TIME_FACTOR, f"slow for {seen.held_for:.1f} s only")
    tried(0 < seen.confirm_before < SLOWED, f"the median confirm took {seen.confirm_before:.3f} s before the latency")
    tried(seen.confirm_during > SLOWED, f"the median confirm took {seen.confirm_during:.3f} s with the latency")
    tried(seen.polls >= 6, f"{seen.polls} views were answered, {seen.unanswered} were not")
    lines, moved = blamed(Symptom.PARTITION), (seen.leaders_before["ha.load"], seen.leaders_after["ha.load"])
    missed = f"{len(seen.missed)} times somebody was missed, budget 0: {seen.missed[:5]}"
    elections = f"{seen.elections} Raft terms passed in {seen.held_for:.0f} s, budget 1"
    judge(
        kept("latency_is_no_partition", not seen.missed, missed, lines),
        kept("the_leader_stays", moved[0] == moved[1], f"ha.load was led by {moved[0]}, then by {moved[1]}", lines),
        kept("no_election_storm", seen.elections <= 1, elections, lines),
    )
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("P14")
@pytest.mark.rmq_profile("nightly")
def test_when_one_broker_hears_another_no_more_the_third_stays_and_everybody_is_served_again(
    observe, budget, blamed, line
):
    seen = observe(what_one_broker_says_to_another_is_swallowed)

    for link, toxics in seen.toxics.items():
        tried(toxics and len(set(toxics)) == 1, f"{link} was to swallow one direction and has {toxics}")
    tried(len(set(seen.toxics.values())) == 2, f"both links swallow the same stream: {seen.toxics}")
    lines, said = (
        blamed(Symptom.PARTITION),
        f"paused: {format_names(seen.paused, 'nobody')}, {seen.third} was not cut off",
    )
    if line.has_partition_strategies:
        in_time = budget.of(SILENT_PARTITION, "noticed")
        judge(within("a_one_way_cut_is_noticed", seen.noticed_after, in_time, "the cut was noticed", lines))
    judge(
        kept("the_third_stays", seen.paused <= {seen.sender, seen.receiver}, said, lines),
        within("served_again", seen.served_again_after, budget.of(SILENT_PARTITION, "recovery"), SERVED_AGAIN, lines),
    )
    verify(seen.history, *keeping(blamed))


HANG = (
    "clients that the balancers deal to the isolated broker wait for ever, though it is shown as UP: check brokers by a write to "
    "the metadata store, as docs/draining-an-isolated-node.md shows"
)


def nobody_waits_on_an_isolated_broker(seen, budget, blamed):
    lines = blamed(Symptom.ISOLATED_BROKER)
    who = f"{seen.victim}{', which led the metadata store,' if seen.led_the_metadata else ''}"
    tried(seen.held, f"no client was connected to {seen.victim} when it was cut off")
    served = NEWCOMERS - len(seen.waiting)
    drained = f"was DOWN after {seen.drained_after:.1f} s" if seen.drained_after is not None else "was never DOWN"
    new = f"{served} of {NEWCOMERS} new clients were served while {who} was cut off from its peers; it {drained}"
    judge(
        kept("new_clients_are_served", not seen.waiting, new if not seen.waiting else f"{new}; {HANG}", lines),
        kept(
            "nobody_else_is_drained", not seen.others, f"healthy brokers that were DOWN: {seen.others or 'none'}", lines
        ),
    )
    verify(seen.through_the_vip, *universal(budget, ISOLATED_BROKER, blamed))


@pytest.mark.rmq_requires("khepri")
@pytest.mark.rmq_scenario("P3")
def test_what_is_confirmed_by_a_broker_without_a_majority_survives(observe, blamed):
    seen = observe(the_metadata_leader_is_silently_cut_off)

    judge(what_a_minority_confirms_survives(seen, blamed))


@pytest.mark.rmq_requires("khepri", "vip_amqp")
@pytest.mark.rmq_scenario("P16")
def test_clients_are_served_while_the_metadata_leader_is_silently_cut_off(observe, budget, blamed):
    nobody_waits_on_an_isolated_broker(observe(the_metadata_leader_is_silently_cut_off), budget, blamed)


@pytest.mark.rmq_requires("khepri", "vip_amqp")
@pytest.mark.rmq_scenario("P16")
def test_clients_are_served_while_a_metadata_follower_is_cleanly_cut_off(observe, budget, blamed):
    nobody_waits_on_an_isolated_broker(observe(a_metadata_follower_is_cleanly_cut_off), budget, blamed)


@pytest.mark.rmq_requires("khepri", "vip_amqp")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("P16")
def test_clients_are_served_while_the_metadata_leader_is_cleanly_cut_off(observe, budget, blamed):
    nobody_waits_on_an_isolated_broker(observe(the_metadata_leader_is_cleanly_cut_off), budget, blamed)


@pytest.mark.rmq_requires("khepri", "vip_amqp")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("P16")
def test_clients_are_served_while_a_metadata_follower_is_silently_cut_off(observe, budget, blamed):
    nobody_waits_on_an_isolated_broker(observe(a_metadata_follower_is_silently_cut_off), budget, blamed)


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_requires("quorum")
@pytest.mark.rmq_scenario("P17")
def test_after_a_blink_between_a_broker_and_its_peers_the_cluster_is_whole_by_itself(observe, budget, blamed):
    history = observe(a_brokers_connections_to_its_peers_end)

    served = new_connections_are_served_within(budget.of(CLEAN_PARTITION, "connecting"))
    verify(history, *universal(budget, CLEAN_PARTITION, blamed), served)
