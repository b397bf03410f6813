"""The one import for scenario authors: it re-exports the public API, and adds helpers for their assertions."""

from typing import TYPE_CHECKING

import pytest

from pytest_rmqha import features
from pytest_rmqha.base import clock, dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.base.waiting import Budget, await_match, matches_in_time, poll_until, seconds, watch_for, with_grace
from pytest_rmqha.checkers.availability.availability import (
    delivery_stalls_for_at_most,
    measure_stall_after,
    new_connections_are_served_within,
    publishing_stalls_for_at_most,
)
from pytest_rmqha.checkers.availability.vip import TRANSITION as VIP_TRANSITION
from pytest_rmqha.checkers.availability.vip import one_holder_outside_transitions
from pytest_rmqha.checkers.messages.delivery import (
    nothing_comes_from_nowhere,
    nothing_confirmed_is_lost,
    redeliveries_are_flagged,
)
from pytest_rmqha.checkers.messages.ordering import order_is_kept
from pytest_rmqha.checkers.observed import format_groups, format_names, format_remaining, format_seconds, loss_is_seen
from pytest_rmqha.checkers.verdict import Checker, judge, verify
from pytest_rmqha.client.events import ClientEventKind
from pytest_rmqha.errors import (
    BudgetSpent,
    FaultWithheld,
    HarnessError,
    InvariantNotUpheld,
    NoVerdict,
    ToolFailed,
    UnsupportedSetting,
)
from pytest_rmqha.faults.client import client_cut, client_narrowed, client_slowed
from pytest_rmqha.faults.cluster import killed_at_once, killed_whole, start_in_order, stopped_at_once, stopped_whole
from pytest_rmqha.faults.combine import in_turn, together
from pytest_rmqha.faults.disk import disk_filled, disk_stalled, power_cut, power_cut_everywhere
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.faults.listeners import ports_closed
from pytest_rmqha.faults.maintenance import drained, drained_and_stopped, kept_down, proxy_stopped, rebalanced
from pytest_rmqha.faults.membership import another_cookie, grow_replicas, join_by_hand, left_by_reset, running_by_itself
from pytest_rmqha.faults.network import isolated, narrowed, one_way_cut, pair_cut, slowed
from pytest_rmqha.faults.node import app_stopped, frozen, host_killed, killed, restarted, stopped
from pytest_rmqha.faults.node_type import type_changed
from pytest_rmqha.faults.resource import disk_alarm, memory_alarm
from pytest_rmqha.faults.service import crashed, rebooted
from pytest_rmqha.faults.upgrade import changed_for_good, upgraded
from pytest_rmqha.faults.vip import (
    PROXY_CHECKS,
    brokers_unreachable,
    haproxy_frozen,
    haproxy_killed,
    haproxy_reloaded,
    keepalived_killed,
    keepalived_reloaded,
    keepalived_stopped,
    proxy_killed,
    vrrp_dropped,
)
from pytest_rmqha.faults.vip import host_killed as balancer_host_killed
from pytest_rmqha.model.allowed_logs import BOOT_RACE, AllowedLog
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.findings.notes import (
    ASSUMPTION,
    CONDITION,
    KNOWN_RISK,
    NOT_TESTED,
    TESTED,
    Note,
    format_count,
    format_list,
)
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.objectives import (
    BALANCER_CUT_OFF,
    BALANCER_FAILOVER,
    BALANCER_HANDOVER,
    BROKER_FREEZE,
    BROKER_KILL,
    CLEAN_PARTITION,
    COLD_START,
    FAULT_ELSEWHERE,
    HOST_REBOOT,
    ISOLATED_BROKER,
    MEMORY_ALARM,
    REJOIN,
    SERVICE_RESTART,
    SILENT_CLIENT,
    SILENT_PARTITION,
)
from pytest_rmqha.model.protocols import BrokerApi, CommandResult, ServiceState
from pytest_rmqha.model.releases import KHEPRI
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.scenarios.catalogue import Scenario
from pytest_rmqha.scenarios.checks import (
    Count,
    Diagnoser,
    blame,
    check,
    check_time,
    check_vip_stays,
    combine_diagnoses,
    diagnose_all,
    makes_progress,
    mark_time_limit,
    rule_out,
)
from pytest_rmqha.scenarios.experiment import Companion, experiment, observes
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.scenarios.lookups import (
    count_confirmed,
    find_clients,
    find_event,
    find_last_event,
    find_stream,
    list_client_events,
    read_end_time,
)
from pytest_rmqha.scenarios.oracle import (
    INTEGRITY_CHECKERS,
    STALL_SYMPTOMS,
    Oracle,
    build_checkers,
    build_connection_checker,
    build_safety_checkers,
    count_lost,
    require,
    require_confirmed,
    require_testable,
)
from pytest_rmqha.scenarios.stage import LOAD_USER, Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.client_link import ClientLink
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.stack.vip import Vip
from pytest_rmqha.testing.declaration import scenario
from pytest_rmqha.workload.history import PROBER, Connect, History, Stream
from pytest_rmqha.workload.workload import Workload

if TYPE_CHECKING:
    from pytest_rmqha.stack.applications.application import Application
else:  # mypy would accept every misspelt name if it saw this function

    def __getattr__(name: str) -> object:
        """Import a name that belongs to a feature when it is first used."""
        if name in __all__:
            return features.load(name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


ALLOW_FAILED_BOOT = pytest.mark.rmq_allows_log(BOOT_RACE.pattern.pattern, reason=BOOT_RACE.reason)
"""Allows a first failed boot, such as "the broker ended with 1 by itself (boot failed: mnesia_check, time 1)"."""

__all__ = [
    "ALLOW_FAILED_BOOT",
    "ASSUMPTION",
    "BALANCER_CUT_OFF",
    "BALANCER_FAILOVER",
    "BALANCER_HANDOVER",
    "BROKER_FREEZE",
    "BROKER_KILL",
    "CLEAN_PARTITION",
    "COLD_START",
    "CONDITION",
    "FAULT_ELSEWHERE",
    "HOST_REBOOT",
    "INTEGRITY_CHECKERS",
    "ISOLATED_BROKER",
    "KHEPRI",
    "KNOWN_RISK",
    "LOAD_USER",
    "MEMORY_ALARM",
    "NOT_TESTED",
    "PROBER",
    "PROXY_CHECKS",
    "REJOIN",
    "SERVICE_RESTART",
    "SILENT_CLIENT",
    "SILENT_PARTITION",
    "STALL_SYMPTOMS",
    "TESTED",
    "VIP_TRANSITION",
    "AllowedLog",
    "Application",
    "Balancer",
    "BrokerApi",
    "Budget",
    "BudgetSpent",
    "Budgets",
    "Checker",
    "ClientEventKind",
    "ClientLink",
    "Cluster",
    "CommandResult",
    "Companion",
    "Connect",
    "Count",
    "Diagnoser",
    "Diagnosis",
    "Event",
    "EventKind",
    "Fault",
    "FaultKind",
    "FaultWithheld",
    "HarnessError",
    "History",
    "InvariantNotUpheld",
    "LeasedStack",
    "Location",
    "NoVerdict",
    "Node",
    "Note",
    "Oracle",
    "Outcome",
    "PortState",
    "Replicas",
    "Scenario",
    "Series",
    "ServiceState",
    "Severity",
    "Stage",
    "Stream",
    "Symptom",
    "ToolFailed",
    "UnsupportedSetting",
    "Verdict",
    "Vip",
    "Workload",
    "another_cookie",
    "app_stopped",
    "await_match",
    "balancer_host_killed",
    "blame",
    "brokers_unreachable",
    "build_checkers",
    "build_connection_checker",
    "build_safety_checkers",
    "changed_for_good",
    "check",
    "check_time",
    "check_vip_stays",
    "client_cut",
    "client_narrowed",
    "client_slowed",
    "clock",
    "combine_diagnoses",
    "count_confirmed",
    "count_lost",
    "crashed",
    "delivery_stalls_for_at_most",
    "diagnose_all",
    "dialling",
    "disk_alarm",
    "disk_filled",
    "disk_stalled",
    "drained",
    "drained_and_stopped",
    "experiment",
    "find_clients",
    "find_event",
    "find_last_event",
    "find_stream",
    "format_count",
    "format_groups",
    "format_list",
    "format_names",
    "format_remaining",
    "format_seconds",
    "frozen",
    "grow_replicas",
    "haproxy_frozen",
    "haproxy_killed",
    "haproxy_reloaded",
    "host_killed",
    "in_turn",
    "isolated",
    "join_by_hand",
    "judge",
    "keepalived_killed",
    "keepalived_reloaded",
    "keepalived_stopped",
    "kept_down",
    "killed",
    "killed_at_once",
    "killed_whole",
    "left_by_reset",
    "list_client_events",
    "loss_is_seen",
    "makes_progress",
    "mark_time_limit",
    "matches_in_time",
    "measure_stall_after",
    "memory_alarm",
    "narrowed",
    "new_connections_are_served_within",
    "nothing_comes_from_nowhere",
    "nothing_confirmed_is_lost",
    "observes",
    "one_holder_outside_transitions",
    "one_way_cut",
    "order_is_kept",
    "pair_cut",
    "poll_until",
    "ports_closed",
    "power_cut",
    "power_cut_everywhere",
    "proxy_killed",
    "proxy_stopped",
    "publishing_stalls_for_at_most",
    "read_end_time",
    "rebalanced",
    "rebooted",
    "redeliveries_are_flagged",
    "require",
    "require_confirmed",
    "require_testable",
    "restarted",
    "rule_out",
    "running_by_itself",
    "scenario",
    "seconds",
    "slowed",
    "start_in_order",
    "stopped",
    "stopped_at_once",
    "stopped_whole",
    "together",
    "type_changed",
    "upgraded",
    "verify",
    "vrrp_dropped",
    "watch_for",
    "with_grace",
]
