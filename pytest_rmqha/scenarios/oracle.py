"""The universal oracle: the checks that apply to every scenario with a workload, whatever its fault."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from typing import Any

from pytest_rmqha.base.waiting import Budget, to_budget
from pytest_rmqha.checkers.availability.availability import (
    delivery_stalls_for_at_most,
    new_connections_are_served_within,
    publishing_stalls_for_at_most,
    quiet_clients_are_served_within,
)
from pytest_rmqha.checkers.messages.delivery import (
    nothing_comes_from_nowhere,
    nothing_confirmed_is_lost,
    redeliveries_are_flagged,
)
from pytest_rmqha.checkers.messages.ordering import order_is_kept
from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.checkers.verdict import Checker, verify
from pytest_rmqha.errors import HarnessError, NoVerdict, UnsupportedSetting
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model import objectives
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.scenarios.checks import Diagnoser, attach_diagnosis, report_tick_time_cost, skip_diagnosis
from pytest_rmqha.workload.history import History, Stream

INTEGRITY_CHECKERS: tuple[Checker, ...] = (nothing_comes_from_nowhere, redeliveries_are_flagged, order_is_kept)
"""The safety checkers that apply even where a loss is expected."""

_STOPPED_BROKER = (Symptom.DEAD_BROKER, Symptom.NOT_RETRIED, Symptom.NO_LEADER)  # it closes its sessions itself
STALL_SYMPTOMS: Mapping[str, tuple[Symptom, ...]] = {
    objectives.BROKER_KILL: _STOPPED_BROKER,
    objectives.BROKER_FREEZE: (Symptom.FROZEN_BROKER, Symptom.KEPT_SESSIONS),
    objectives.BALANCER_FAILOVER: (Symptom.TAKE_OVER,),
    objectives.BALANCER_HANDOVER: (Symptom.TAKE_OVER,),
    objectives.BALANCER_CUT_OFF: (Symptom.CUT_OFF_PROXY, Symptom.DEAD_PROXY, Symptom.DEAD_BROKER),
    objectives.CLEAN_PARTITION: (Symptom.WRONG_PAUSE, Symptom.SLOW_PAUSE, *_STOPPED_BROKER),
    objectives.SILENT_PARTITION: (Symptom.PARTITION, *_STOPPED_BROKER),
    objectives.ISOLATED_BROKER: (Symptom.ISOLATED_BROKER, Symptom.KEPT_SESSIONS, Symptom.DEAD_BROKER),
    objectives.COLD_START: (Symptom.CLUSTER_FORMATION, Symptom.NOT_MARKED_UP, Symptom.NO_LEADER),
    objectives.FAULT_ELSEWHERE: (),
}
"""The mechanisms that can keep clients waiting, by situation."""
_PARTITIONS = (objectives.CLEAN_PARTITION, objectives.SILENT_PARTITION, objectives.ISOLATED_BROKER)


class Oracle(ABC):
    """Derives time limits and standard checks from the faults of an experiment.

    A test has one as ``rmq_stage`` if it injects the faults itself, and as ``rmq_observe`` if it observes them.
    """

    @property
    @abstractmethod
    def faults(self) -> Sequence[Fault]:
        """The faults that have taken effect."""

    @property
    @abstractmethod
    def budget(self) -> Budgets:
        """The time limits of every situation."""

    @property
    @abstractmethod
    def diagnose(self) -> Diagnoser:
        """A function that finds the configuration lines which can cause a symptom."""

    @property
    def situation(self) -> str:
        """The situation of the faults that have taken effect. Raise HarnessError unless they agree on one."""
        situations = {fault.situation for fault in self.faults}
        if len(situations) != 1 or "" in situations:
            faults = ", ".join(f"“{fault}”" for fault in self.faults) or "none"
            raise HarnessError(
                f"the faults so far ({faults}) do not name one situation, whose time limits would apply; "
                "pass situation= to verify_service, or use budget.of"
            )
        return situations.pop()

    def limit(self, metric: str) -> Budget:
        """Return a time limit for the fault that has taken effect, such as that on ``"publishing"``."""
        return self.budget.of(self.situation, metric)

    def verify_service(
        self,
        history: History,
        *,
        situation: str = "",
        symptoms: Sequence[Symptom] | None = None,
        every_connection: bool = False,
        **options: Any,
    ) -> None:
        """Verify that no message was harmed, and that clients were served within the limits of the fault's situation.

        ``every_connection`` limits the time that each client takes to connect. See ``build_checkers`` for the rest.
        """
        situation = situation or self.situation
        checkers = build_checkers(self.budget, situation, self.diagnose, symptoms=symptoms, **options)
        if every_connection:
            checkers += (build_connection_checker(self.budget, situation, self.diagnose, symptoms=symptoms),)
        verify(history, *checkers)

    def verify_safety(self, history: History, *, is_partition: bool = False) -> None:
        """Verify only that no message was lost, invented or reordered, for a workload that is allowed to stall."""
        verify(history, *build_safety_checkers(self.diagnose, is_partition=is_partition))


def build_checkers(
    budget: Budgets,
    situation: str,
    blamed: Diagnoser = skip_diagnosis,
    *,
    prober: bool = True,
    stall: Budget | float | None = None,
    tick_time: float = 0.0,
    symptoms: Sequence[Symptom] | None = None,
) -> tuple[Checker, ...]:
    """Return the safety checkers, and limits on the longest gaps between confirms, deliveries and connections.

    ``prober`` says whether the workload had a prober. ``stall`` overrides the publishers' limit where the scenario
    itself prolongs the outage. ``tick_time`` is the brokers' ``net_ticktime``, where it determined the outage.
    ``symptoms`` explain a stall, where the fault only borrows the limits of ``situation``.
    """
    availability = build_availability_checkers(budget, situation, prober=prober, stall=stall, tick_time=tick_time)
    safety = build_safety_checkers(blamed, is_partition=situation in _PARTITIONS)
    diagnosed = [attach_diagnosis(checker, blamed, _choose_symptoms(situation, symptoms)) for checker in availability]
    return (*safety, *diagnosed)


def build_connection_checker(
    budget: Budgets, situation: str, blamed: Diagnoser, *, symptoms: Sequence[Symptom] | None = None
) -> Checker:
    """Return the limit on every client's time to connect. The arguments are those of ``build_checkers``."""
    checker = new_connections_are_served_within(budget.of(situation, "connecting"))
    return attach_diagnosis(checker, blamed, _choose_symptoms(situation, symptoms))


def _choose_symptoms(situation: str, stated: Sequence[Symptom] | None) -> Sequence[Symptom]:
    if stated is not None:
        return stated
    return STALL_SYMPTOMS.get(situation, (Symptom.STALL,))


def build_availability_checkers(
    budget: Budgets, situation: str, *, prober: bool = True, stall: Budget | float | None = None, tick_time: float = 0.0
) -> list[Checker]:
    """Return only the time limits of ``build_checkers``, without a diagnosis."""
    stall = budget.of(situation, "publishing") if stall is None else to_budget(stall)
    delivery = budget.following(situation, "delivery", stall)
    connecting = budget.following(situation, "connecting", stall)

    checkers = [
        report_tick_time_cost(publishing_stalls_for_at_most(stall), tick_time),
        delivery_stalls_for_at_most(delivery),
    ]
    if prober:
        checkers.append(quiet_clients_are_served_within(connecting))
    return checkers


def build_safety_checkers(blamed: Diagnoser = skip_diagnosis, *, is_partition: bool = False) -> tuple[Checker, ...]:
    """Return only the safety checkers, for a workload that is allowed to stall."""
    symptom = Symptom.LOSS if is_partition else Symptom.FAILOVER_LOSS
    return (attach_diagnosis(nothing_confirmed_is_lost, blamed, symptom), *INTEGRITY_CHECKERS)


def count_lost(stream: Stream) -> int:
    """Count the lost confirmed messages. Raise NoVerdict if they may be in a queue that was not drained."""
    unseen = stream.unseen.count()
    if unseen:
        missing = format_count(unseen, "confirmed message")
        raise NoVerdict(f"{missing} of {stream.name} did not arrive, and {stream.queue} could not be drained")
    return stream.lost.count()


def require(condition: object, reason: str) -> None:
    """Raise NoVerdict unless a precondition of the scenario holds."""
    if not condition:
        raise NoVerdict(f"precondition not met: {reason}")


def require_testable(condition: object, reason: str) -> None:
    """Raise UnsupportedSetting unless the files meet a precondition. Repeating the scenario would not help."""
    if not condition:
        raise UnsupportedSetting(reason)


def require_confirmed(confirmed: Mapping[str, int], sent: int) -> None:
    """Raise NoVerdict unless each queue confirmed exactly the ``sent`` messages."""
    require(set(confirmed.values()) == {sent}, f"expected {sent} confirms per queue, got {format_names(confirmed)}")
