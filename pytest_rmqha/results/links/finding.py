"""Names the broken link of each failure of a test. It knows no configuration file and no rule.

Some checks watch one link, and so name it. A wait or a loss can be due to any link. It gets the one that the timeline
shows failing for long enough, or that another check of the same experiment saw fail. Otherwise it stays unknown.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import replace

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.checkers.availability.ordinary import HANG_FIX
from pytest_rmqha.checkers.availability.ordinary_waits import WAIT_FIX
from pytest_rmqha.checkers.messages.delivery import APPLICATION_LOSS
from pytest_rmqha.faults.fault import FaultKind
from pytest_rmqha.model.findings.links import BrokenLink, FailureMode
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.results.links.states import (
    Observations,
    has_split_only_the_vip,
    has_struck_balancer,
    has_victim_run_alone,
    list_failed_periods,
    list_fault_kinds,
)
from pytest_rmqha.results.model import CONNECTION_CHECKS, FAILED, WAIT_CHECKS, Check, Error, ScenarioRecord
from pytest_rmqha.results.verdict.ranking import RatedProblem
from pytest_rmqha.scenarios.watched_links import (
    CROWD_CHECKS,
    RECOVERY_CHECKS,
    find_mode_of_check,
    find_mode_of_symptoms,
)

MIN_SHARE_OF_WAIT = 0.5
"""A link explains a wait only if it failed for this share of it."""
SHORTEST_PERIOD = 2.0
"""In seconds. A shorter failure of a link is a part of any failover."""
SHORTEST_REFUSAL = 8.0
"""In seconds. Until then, the clients of a new holder may only be waiting for their next attempt."""

_CONNECTING_CHECKS = CONNECTION_CHECKS | CROWD_CHECKS
_BLOCKS_EVERY_CLIENT = (
    FailureMode.BROKER_REFUSED,
    FailureMode.PROXY_NO_SERVER,
    FailureMode.VIP_UNHELD,
    FailureMode.VIP_NOT_MOVED,
    FailureMode.VIP_CUT_OFF,
    FailureMode.PROXY_OTHER_ADDRESS,
    FailureMode.VIP_SHARED,
)
"""In the order of cause and effect: a balancer may give up the VIP because it has no server."""
_SERVES_NO_CLIENT = (*_BLOCKS_EVERY_CLIENT, FailureMode.PROXY_NOT_PASSING)
_LEAVES_NO_SERVER = (FailureMode.BROKER_REFUSED, FailureMode.PROXY_NO_SERVER)
_SEEN_THROUGH_THE_VIP = (FailureMode.PROXY_KEPT_SESSIONS, FailureMode.PROXY_NOT_PASSING, FailureMode.VIP_MOVED_AGAIN)
"""Their checks also fail while the VIP has no holder, because no client then learns that its session was closed."""
_BLOCKS_MESSAGES = (FailureMode.BROKER_BLOCKED, FailureMode.LEADER_MISSING)
_KEEPS_CLIENTS = (FailureMode.PROXY_KEPT_BROKER, FailureMode.PROXY_KEPT_SESSIONS)
_DELAYS_CLIENTS = (FailureMode.VIP_NOT_FOUND, FailureMode.VIP_NOT_MOVED, FailureMode.BROKER_NOT_PAUSED, *_KEEPS_CLIENTS)
_SPLITS_CLUSTER = (FailureMode.BROKER_DID_NOT_WAIT, FailureMode.BROKER_NOT_PAUSED, FailureMode.BROKER_STAYED_SPLIT)
_WAITS_FOR_BROKERS = frozenset({Symptom.PARTITION, Symptom.WRONG_PAUSE, Symptom.SLOW_PAUSE, Symptom.SILENT_PEER})
"""With one of these, a broker can stay UP because the brokers are late to react, and not HAProxy."""
_UNKNOWN = BrokenLink(FailureMode.UNKNOWN)


def add_broken_links(
    record: ScenarioRecord, observations: Observations | None, others: Sequence[ScenarioRecord] = ()
) -> ScenarioRecord:
    """Return a failed test's record with its broken links. ``others`` are the records of the run's other tests."""
    experiment = record.measured.experiment
    siblings = [other for other in others if experiment and other.measured.experiment == experiment]
    finder = _LinkFinder(record, observations, siblings)

    checks = []
    for check in record.checks:
        checks.append(_add_link(check, finder.find(check)) if check.outcome == FAILED else check)
    error = record.exception
    if error and not error.repeats_check:
        error = replace(error, broken_link=finder.find(error))
    return replace(record, checks=tuple(checks), exception=error)


def _add_link(check: Check, broken: BrokenLink | None) -> Check:
    """Return the check with its link. No change to a client helps while the stack serves none."""
    if check.fix in (HANG_FIX, WAIT_FIX) and broken and broken.mode in _SERVES_NO_CLIENT:
        return replace(check, broken_link=broken, fix="")
    return replace(check, broken_link=broken)


def _read_watched_mode(problem: Check | Error) -> FailureMode | None:
    """Return the failure that a check has seen for itself, if it watches one link."""
    if isinstance(problem, Check):
        return find_mode_of_check(problem.name, problem.symptoms)
    return find_mode_of_check(problem.check, problem.symptoms) or find_mode_of_symptoms(problem.symptoms)


def _is_failed_recovery(problem: Check | Error) -> bool:
    if isinstance(problem, Check):
        return problem.name in RECOVERY_CHECKS
    return problem.is_failed_recovery or problem.check in RECOVERY_CHECKS


def _has_lost_confirmed(problem: Check | Error) -> bool:
    """Return whether a queue has lost what it had confirmed. An application may log unconfirmed messages as sent."""
    return isinstance(problem, Check) and problem.counts_lost and problem.name != APPLICATION_LOSS


class _LinkFinder:
    def __init__(
        self, record: ScenarioRecord, observations: Observations | None, siblings: Sequence[ScenarioRecord]
    ) -> None:
        self._record = record
        self._observations = observations
        self._events = observations.own_events if observations else []
        self._periods = list_failed_periods(observations) if observations else []
        self._watched_modes: set[FailureMode | None] = set()
        for test in (record, *siblings):
            self._watched_modes.update(_read_watched_mode(check) for check in test.checks if check.outcome == FAILED)
        if any(event.data.get("stopped_waiting") for event in self._events):
            self._watched_modes.add(FailureMode.BROKER_DID_NOT_WAIT)

    def find(self, problem: Check | Error) -> BrokenLink | None:
        """Return None for a failure that is neither an outage nor a loss, and that concerns no single link."""
        if mode := _read_watched_mode(problem):
            abandoned = self._find_abandoned_vip(problem) if mode in _SEEN_THROUGH_THE_VIP else None
            return abandoned or self._add_details(mode, problem)
        severity = RatedProblem(self._record, problem).severity
        if severity is Severity.LOSS:
            return self._explain_loss(problem)
        is_connecting = isinstance(problem, Check) and problem.name in _CONNECTING_CHECKS
        is_failed_recovery = _is_failed_recovery(problem)
        if not self._has_faults:
            return self._find_refusing_holder(problem)
        if not (severity is Severity.OUTAGE or is_connecting or is_failed_recovery):
            return None
        if self._record.campaign:  # a period may belong to another of its faults
            return _UNKNOWN
        if is_failed_recovery:
            return self._explain_failed_recovery(problem)
        return self._explain_wait(problem, is_connecting=is_connecting)

    @property
    def _has_faults(self) -> bool:
        return any(event.kind == EventKind.FAULT_INJECTED for event in self._events)

    @property
    def _has_stopped_cluster(self) -> bool:
        return any(event.data.get("stops_cluster") for event in self._events)

    def _find_period(self, modes: Sequence[FailureMode], problem: Check | Error) -> BrokenLink | None:
        """Return the longest period of the first of these modes that has lasted long enough."""
        return self._find_longest(modes, max(MIN_SHARE_OF_WAIT * self._measure_wait(problem), SHORTEST_PERIOD))

    def _find_longest(self, modes: Sequence[FailureMode], shortest: float) -> BrokenLink | None:
        for mode in modes:
            for period in self._periods:
                if period.mode is mode and period.seconds and period.seconds >= shortest:
                    return replace(period, seconds=round(period.seconds, 1))
        return None

    def _find_abandoned_vip(self, problem: Check | Error) -> BrokenLink | None:
        """Return the period in which all balancers gave up the VIP, although no fault had struck one.

        The proxies remain the link if they had no server for so long that the check would have failed anyway.
        """
        if self._observations is None or self._record.campaign or has_struck_balancer(self._observations):
            return None
        unheld = self._find_longest([FailureMode.VIP_UNHELD], SHORTEST_PERIOD)
        if unheld is None or unheld.seconds is None:
            return None
        limit = problem.limit if isinstance(problem, Check) and problem.unit == "s" else None
        if self._find_longest(_LEAVES_NO_SERVER, limit or unheld.seconds):
            return None
        wait = self._measure_wait(problem)
        is_decisive = limit is None or wait - unheld.seconds <= limit or unheld.seconds >= MIN_SHARE_OF_WAIT * wait
        return unheld if is_decisive else None

    def _find_refusing_holder(self, problem: Check | Error) -> BrokenLink | None:
        """Return the period in which no client got through a holder of the VIP that had a server."""
        is_wait = isinstance(problem, Check) and problem.name in WAIT_CHECKS
        if not is_wait and Symptom.CONNECTIONS_SERVED not in problem.symptoms:
            return None
        wait = self._measure_wait(problem)
        share = MIN_SHARE_OF_WAIT * wait if math.isfinite(wait) else 0.0
        return self._find_longest([FailureMode.PROXY_NOT_PASSING], max(share, SHORTEST_REFUSAL))

    def _measure_wait(self, problem: Check | Error) -> float:
        """Return the seconds that need an explanation. A check that gave up knows only its limit."""
        if isinstance(problem, Check) and problem.unit == "s":
            if problem.value is not None and math.isfinite(problem.value):
                return problem.value
            if problem.limit:
                return problem.limit
        return self._record.measured.outage or math.inf

    def _add_details(self, mode: FailureMode, problem: Check | Error) -> BrokenLink:
        modes = [mode]
        if mode in (FailureMode.VIP_NOT_MOVED, FailureMode.VIP_SHARED):  # their checks also fail without a holder
            modes.append(FailureMode.VIP_UNHELD)
        if mode is FailureMode.PROXY_NOT_PASSING:
            modes = list(_BLOCKS_EVERY_CLIENT)
        if mode is FailureMode.BROKER_NOT_JOINED and isinstance(problem, Check) and self._has_stopped_cluster:
            modes = list(_BLOCKS_EVERY_CLIENT)  # the time until the stack is healthy includes its balancers
        period = self._find_period(modes, problem)
        if period is None and isinstance(problem, Check) and mode is FailureMode.VIP_SHARED:
            period = next((period for period in self._periods if period.mode in modes), _UNKNOWN)
        return period or BrokenLink(mode)

    def _explain_wait(self, problem: Check | Error, *, is_connecting: bool) -> BrokenLink:
        if period := self._find_abandoned_vip(problem) or self._find_period(_BLOCKS_EVERY_CLIENT, problem):
            return period
        if not is_connecting:
            if period := self._find_period(_BLOCKS_MESSAGES, problem):
                return period
            if FailureMode.LEADER_MISSING in self._watched_modes:
                return BrokenLink(FailureMode.LEADER_MISSING)
        for mode in _DELAYS_CLIENTS:
            if mode in self._watched_modes:
                return self._add_details(mode, problem)
        period = self._find_period([FailureMode.PROXY_KEPT_BROKER], problem)
        if period and _WAITS_FOR_BROKERS.isdisjoint(problem.symptoms):
            return period
        if self._observations and has_split_only_the_vip(self._observations):
            return BrokenLink(FailureMode.VIP_NOT_FOUND)
        return self._find_refusing_holder(problem) or _UNKNOWN

    def _explain_failed_recovery(self, problem: Check | Error) -> BrokenLink:
        """No period of the fault explains it. After a stop of the cluster, all periods lie behind the fault."""
        if split := self._find_split_cluster():
            return split
        period = self._find_period(_BLOCKS_EVERY_CLIENT, problem) if self._has_stopped_cluster else None
        return period or _UNKNOWN

    def _find_split_cluster(self) -> BrokenLink | None:
        return next((BrokenLink(mode) for mode in _SPLITS_CLUSTER if mode in self._watched_modes), None)

    def _explain_loss(self, problem: Check | Error) -> BrokenLink | None:
        if split := self._find_split_cluster():
            return split
        if self._observations is None:
            return None
        if not _has_lost_confirmed(problem):
            return _UNKNOWN if self._has_faults else None
        if self._record.campaign:
            return _UNKNOWN
        if self._has_stopped_cluster:
            has_recovered = any(event.kind == EventKind.FAULT_GONE for event in self._events)
            return BrokenLink(FailureMode.DISK_LOST_DATA) if has_recovered else _UNKNOWN
        if FaultKind.LINKS in list_fault_kinds(self._observations):
            return _UNKNOWN
        # Such a broker confirms messages that its peers never get, but only for clients that the proxy left on it.
        if has_victim_run_alone(self._observations):
            kept = [mode for mode in _KEEPS_CLIENTS if mode in self._watched_modes]
            return BrokenLink(kept[0]) if kept else _UNKNOWN
        return BrokenLink(FailureMode.LEADER_LOST_MESSAGES)
