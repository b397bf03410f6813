"""How long a play will take: what an earlier run here has measured, else the shipped table, else the profile's usual."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.runs.manifest import Manifest, records_of, setting
from pytest_rmqha.runs.records import PASSED

TABLE = "the shipped table"
RECKONING = "reckoned from its waits"
USUAL = "the profile's usual"
BRING_UP = 32.0

# Seconds a play, its tests together, by the manifest of one nightly run (line 3.10, two cores). docs/performance.md says of
# another one where such seconds go.
MEASURED: Mapping[str, float] = {
    "test_everything_that_the_files_declare_is_on_every_node": 1,
    "test_an_idle_client_survives_ninety_seconds": 1,
    "test_a_client_that_falls_silent_is_noticed": 1,
    "test_everything_that_the_files_declare_is_still_on_every_node_at_the_end": 1,
    "nobody_does_any_harm": 6,
    "the_home_of_queues_like_theirs_is_killed": 28,
    "the_leaders_node_is_killed": 34,
    "the_leaders_node_is_stopped": 18,
    "a_followers_node_is_killed": 20,
    "the_leaders_node_is_killed_under_unsettled_messages": 28,
    "the_leaders_node_is_frozen_for_half_the_tick_time": 6,
    "the_leaders_host_is_gone": 19,
    "the_leaders_app_is_stopped": 13,
    "the_home_of_queues_without_copies_is_stopped": 18,
    "two_restarts_of_a_queue_that_synchronises_by_itself": 38,
    "two_restarts_with_and_without_a_sync_between": 29,
    "mirroring_policies_are_set_changed_and_removed": 16,
    "a_broker_is_cut_off_cleanly": 14,
    "a_broker_is_cut_off_silently": 24,
    "new_channels_are_opened_on_a_leader_that_is_cut_off_and_does_not_know": 29,
    "the_link_of_a_pair_is_cut": 15,
    "the_link_between_two_mirrors_is_cut": 15,
    "every_link_gets_200_ms_of_latency": 23,
    "what_one_broker_says_to_another_is_swallowed": 25,
    "the_last_stopped_starts_first": 41,
    "the_first_stopped_starts_and_the_last_one_joins_in_time": 44,
    "everything_is_killed_at_once": 21,
    "everything_stops_and_starts_at_once": 27,
    "everything_is_killed_and_one_starts_alone": 27,
    "a_broker_leaves_by_reset_and_is_joined_again_by_hand": 31,
    "a_broker_comes_back_with_another_cookie": 35,
    "the_vhost_next_door_is_struck": 4,
    "each_balancer_has_its_turn": 29,
    "keepalived_is_stopped_on_the_holder": 14,
    "the_holders_host_is_killed": 8,
    "haproxy_is_killed_on_the_holder": 6,
    "the_balancers_no_longer_hear_each_other": 19,
    "a_broker_is_frozen": 10,
    "keepalived_alone_is_killed": 15,
    "haproxy_freezes_on_the_holder": 18,
    "the_failed_master_returns_and_waits_its_turn": 14,
    "a_broker_and_then_haproxy_die_while_everybody_looks_on": 25,
    "the_clients_broker_is_killed": 25,
    "the_vip_leaves_consumers_behind": 43,
    "unsafe_clients_share_a_broker_that_dies": 22,
    "one_broker_has_a_memory_alarm": 11,
    "haproxy_freezes_behind_a_check_of_the_process_table [killall-check]": 53,
    "the_failed_master_returns_and_takes_over [preempt]": 60,
    "the_failed_master_returns_and_takes_over [preempt-delay]": 73,
}
# Seconds a play as its waits and the measured plays beside it let expect, until a run's manifest tells better.
RECKONED: Mapping[str, float] = {
    "the_first_stopped_starts_alone_and_gives_up [short-wait]": 120,
    "each_start_is_waited_for_in_the_order_of_the_stop": 145,
    "the_first_stopped_is_forced_to_boot": 75,
    "a_broker_is_killed_twice_while_it_boots": 55,
    "the_last_broker_that_was_up_is_lost_for_good": 90,
    "a_broker_is_reset": 45,
    "a_mirrored_queue_is_moved_to_a_quorum_queue": 90,
    "every_broker_is_upgraded_in_turn": 180,
    "the_master_is_killed": 45,
    "the_master_is_stopped": 55,
    "the_master_is_killed_while_it_synchronises": 75,
    "the_broker_cut_off_loses [autoheal]": 90,
    "the_broker_cut_off_wins [autoheal]": 90,
    "both_sides_go_on [ignore]": 90,
    "the_only_listed_broker_is_killed [pause-if-all-down]": 80,
    "a_brokers_connections_to_its_peers_end": 45,
    "a_broker_starts_with_a_cookie_file_that_others_may_read": 85,
    "the_master_of_two_consumers_is_killed": 40,
    "the_leader_is_killed_under_automatic_acknowledgement": 45,
    "a_disc_node_is_killed": 35,
    "everybody_goes_down_after_a_disc_node": 90,
    "a_ram_node_becomes_a_disc_node_and_back": 60,
    "the_ram_node_of_a_queue_restarts": 35,
    "the_last_disc_node_is_asked_to_go_and_a_ram_node_joins_through_another": 60,
}
BY_PROFILE: Mapping[str, float] = {"gate": 40, "nightly": 75, "weekly": 100}


@dataclass(frozen=True)
class Estimate:
    """``source``: "measured in RUN", the shipped table, reckoned from its waits, or the profile's usual."""

    seconds: float
    source: str


def shipped(name: str, profile: str) -> Estimate:
    """What everybody who has this package says, so that shards are cut alike everywhere."""
    known = name.rpartition("::")[2]  # a test that is a play of its own has its node id for a name
    if known in MEASURED:
        return Estimate(MEASURED[known], TABLE)
    if known in RECKONED:
        return Estimate(RECKONED[known], RECKONING)
    return Estimate(BY_PROFILE[profile], USUAL)


class Estimates:
    """``manifests``: newest first. Those of another topology or line say nothing here, nor does a play that was not green."""

    def __init__(self, manifests: Sequence[Manifest], *, topology: str, version: str) -> None:
        self._runs = [m for m in manifests if (setting(m, "topology"), setting(m, "version")) == (topology, version)]

    def of(self, name: str, nodeids: Sequence[str], profile: str) -> Estimate:
        """Of one play. Whichever of its tests came first bore its cost, so the sum of those that ran is the play's."""
        for manifest in self._runs:
            records = records_of(manifest)
            mine = [record for record in records if record.nodeid in nodeids]
            if not mine or any(record.outcome != PASSED for record in mine):
                continue
            spent = sum(record.seconds for record in mine)
            if records[0] in mine:  # the first test of a session waits for the stack
                spent -= float(manifest.get("bring_up_seconds") or 0)
            return Estimate(max(spent, 1.0), f"measured in {manifest['run']}")
        return shipped(name, profile)

    def bring_up(self) -> Estimate:
        for manifest in self._runs:
            if manifest.get("bring_up_seconds"):
                return Estimate(float(manifest["bring_up_seconds"]), f"measured in {manifest['run']}")
        return Estimate(BRING_UP, TABLE)


def minutes(seconds: float) -> str:
    """``0.6 min``; short ones too, so that a column can be read down."""
    return f"{seconds / 60:.1f} min"
