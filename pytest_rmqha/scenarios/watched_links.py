"""Says which checks of the shipped scenarios watch one link, and what their failure shows of it."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from pytest_rmqha.model.findings.links import FailureMode
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.verdict import RECOVERS

_MODES_OF_CHECKS: Mapping[str, FailureMode] = {
    "the_vip_is_taken_over": FailureMode.VIP_NOT_MOVED,
    "one_holder_outside_transitions": FailureMode.VIP_SHARED,
    "the_return_interrupts_nobody": FailureMode.VIP_MOVED_AGAIN,
    "the_vip_stays": FailureMode.VIP_MOVED_AGAIN,
    "clients_know_the_holder": FailureMode.VIP_NOT_FOUND,
    "clients_are_served_without_the_proxy": FailureMode.PROXY_DOWN,
    "connections_through_the_vip": FailureMode.PROXY_NOT_PASSING,
    "a_killed_broker_is_marked_down": FailureMode.PROXY_KEPT_BROKER,
    "a_frozen_broker_is_marked_down": FailureMode.PROXY_KEPT_BROKER,
    "its_clients_move": FailureMode.PROXY_KEPT_SESSIONS,
    "connections_are_spread": FailureMode.PROXY_UNUSED_BROKER,
    "idle_client_survives": FailureMode.PROXY_DROPPED_CLIENTS,
    "an_isolated_broker_pauses": FailureMode.BROKER_NOT_PAUSED,
    "disconnected_pair_pauses": FailureMode.BROKER_NOT_PAUSED,
    "what_a_minority_confirms_survives": FailureMode.BROKER_NOT_PAUSED,
    "the_first_stopped_waits": FailureMode.BROKER_DID_NOT_WAIT,
    "silent_client_is_noticed": FailureMode.BROKER_KEPT_CLIENT,
    "each_queue_gets_a_new_leader": FailureMode.LEADER_MISSING,
    "each_queue_has_its_replicas": FailureMode.LEADER_FEW_REPLICAS,
    "in_sync_after_the_return": FailureMode.LEADER_NOT_SYNCHRONISED,
}
"""The checks that watch one link."""
_MODES_OF_SYMPTOMS: Mapping[str, FailureMode] = {
    Symptom.HELD_ONCE: FailureMode.VIP_SHARED,
    Symptom.NO_HOLDER: FailureMode.VIP_UNHELD,
    Symptom.CHECKED: FailureMode.PROXY_NO_CHECK,
    Symptom.NOT_MARKED_UP: FailureMode.PROXY_UNUSED_BROKER,
    Symptom.MEMORY: FailureMode.BROKER_BLOCKED,
    Symptom.DISK: FailureMode.BROKER_BLOCKED,
    Symptom.HEALED: FailureMode.BROKER_STAYED_SPLIT,
    Symptom.CLUSTER_FORMATION: FailureMode.BROKER_NOT_JOINED,
    Symptom.LISTENING: FailureMode.BROKER_REFUSED,
    Symptom.REPLICAS: FailureMode.LEADER_FEW_REPLICAS,
    Symptom.SYNCHRONISED: FailureMode.LEADER_NOT_SYNCHRONISED,
}
"""What the check of steady state reports."""
RECOVERY_CHECKS = (RECOVERS, "whole_again")
"""These judge the stack after its fault is over."""
CROWD_CHECKS = frozenset({"survivors_accept_clients", "new_clients_are_served"})
"""These count the new clients that were served during a fault. Any link before the queues can fail them."""


def find_mode_of_check(name: str, symptoms: Collection[str]) -> FailureMode | None:
    """Return what the failure of this check shows, or None if it does not watch one link."""
    if name == "its_clients_move" and Symptom.FROZEN_BROKER in symptoms:  # it was not marked DOWN
        return FailureMode.PROXY_KEPT_BROKER
    if name == "the_vip_moves_once" and symptoms:
        return FailureMode.VIP_MOVED_AGAIN if Symptom.RETURN in symptoms else FailureMode.VIP_NOT_MOVED
    if name in RECOVERY_CHECKS:
        return find_mode_of_symptoms(symptoms)
    return _MODES_OF_CHECKS.get(name)


def find_mode_of_symptoms(symptoms: Collection[str]) -> FailureMode | None:
    """Return the way in which a stack is unhealthy, if there is only one."""
    modes = {_MODES_OF_SYMPTOMS.get(symptom) for symptom in symptoms}
    return modes.pop() if len(modes) == 1 else None
