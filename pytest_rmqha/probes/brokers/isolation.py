"""Observes and judges a broker that must pause because it is cut off from its peers, and the clients that it had."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace

from pytest_rmqha.base.waiting import Budget, seconds
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.objectives import LATEST
from pytest_rmqha.probes.brokers.pauses import (
    PAUSED_WITHIN,
    await_clients_moved,
    await_clients_without_pause,
    await_pause,
    place_clients_on,
    rule_out_pause,
)
from pytest_rmqha.probes.brokers.split import SplitRepair, check_no_repair, publish_on_each_side
from pytest_rmqha.scenarios.checks import Diagnoser, check, check_time, diagnose_all
from pytest_rmqha.scenarios.oracle import Oracle
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

PAUSE_SYMPTOMS = (Symptom.WRONG_PAUSE, Symptom.SLOW_PAUSE)
MOVED_WITHIN = seconds(15)


@dataclass(frozen=True, kw_only=True)
class MinorityPause:
    """How the brokers reacted to the isolation of one of them."""

    after: float  # seconds from the cut until that one paused, or infinity
    others_answered: bool
    repair: str = ""  # why the run had to restart a broker afterwards, if it had to
    tick_time: float = 0.0  # the longest that a broker reported, if the cut was silent

    @property
    def has_happened(self) -> bool:
        return math.isfinite(self.after)


class IsolationWatch:
    """Gives the workload clients on the ``victim``, and observes both during a clean cut.

    If the stack's brokers do not pause, it also shows what the split loses, and has the cluster repaired afterwards.
    """

    def __init__(self, stage: Stage, workload: Workload, victim: Node) -> None:
        self._stage = stage
        self._workload = workload
        self._victim = victim
        self._repair = SplitRepair.install(stage)
        self._clients: Sequence[str] = ()
        self._unread_queue: str | None = None
        self._paused_after = math.inf
        self._others_answered = False
        workload.additions.append(self._with_clients)

    @contextmanager
    def _with_clients(self) -> Iterator[None]:
        self._clients = place_clients_on(self._stage, self._workload, self._victim)
        # A sound stack gets no such queue, because each mirrored queue exposes it to the races of a pause.
        if self._repair.may_split and self._stage.series.has_mirrors:
            self._unread_queue = self._stage.mirrored("ha.unread", home=self._victim)
        yield
        if self._unread_queue:
            self._workload.consume(self._unread_queue, timed=False)

    def await_pause(self) -> None:
        """Wait until the victim closes its listeners, or is known not to."""
        no_pause = rule_out_pause(self._stage.cluster, self._victim)
        self._paused_after = await_pause(self._stage, self._victim, PAUSED_WITHIN, no_pause)

    def await_service_from_majority(self) -> None:
        """Wait until the other brokers serve every client, and then ask each of them whether it still runs."""
        if math.isfinite(self._paused_after):
            await_clients_moved(self._stage, self._workload, self._clients, within=MOVED_WITHIN)
        else:
            await_clients_without_pause(self._stage, self._workload)

        others = self._stage.cluster.others(self._victim)
        self._others_answered = all(node.answers() for node in others)
        if self._unread_queue:
            publish_on_each_side(self._workload, self._unread_queue, (self._victim, others[0]))

    @property
    def pause(self) -> MinorityPause:
        """The observations, once the cut has been healed."""
        return MinorityPause(
            after=self._paused_after, others_answered=self._others_answered, repair=self._repair.reason
        )


def check_minority_pause(pause: MinorityPause, limit: Budget, diagnose: Diagnoser) -> list[Verdict]:
    """Check that only the isolated broker paused, that it did so in time, and that the cluster needed no repair."""
    symptoms: list[Symptom] = [*PAUSE_SYMPTOMS]
    if pause.tick_time and (pause.has_happened or LATEST * pause.tick_time >= limit.seconds):
        symptoms.append(Symptom.SILENT_PEER)
    diagnosis = diagnose_all(diagnose, symptoms)
    pauses = check_time("an_isolated_broker_pauses", pause.after, limit, "the isolated broker", "pause", diagnosis)
    if not pause.has_happened:  # the wait may have ended before the limit
        pauses = replace(pauses, reason=f"the isolated broker did not pause during the cut (limit {limit})")

    how_many = "every" if pause.others_answered else "not every"
    answered = f"{how_many} broker in the majority responded; all must"
    return [
        pauses,
        check("majority_keeps_serving", pause.others_answered, answered, diagnose(Symptom.WRONG_PAUSE), timed=True),
        *check_no_repair(pause.repair, diagnose),
    ]


def verify_clients(oracle: Oracle, history: History, pause: MinorityPause, *, every_connection: bool = False) -> None:
    """Do what ``verify_service`` does if the broker has paused, and otherwise make only the safety checks.

    The scenario has then failed already. Chance decides which clients reach the broker, and they wait for the heal.
    """
    if pause.has_happened:
        oracle.verify_service(history, tick_time=pause.tick_time, every_connection=every_connection)
    else:
        oracle.verify_safety(history, is_partition=True)
