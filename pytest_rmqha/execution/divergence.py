"""Attributes lost and repeated messages to a quorum queue whose members have diverged, which is a bug of RabbitMQ."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.checkers.delivery import is_loss_in_quorum_queues
from pytest_rmqha.checkers.logs import DIVERGED_QUEUE, BrokerBugs
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.model.expectations.series import Series
from pytest_rmqha.model.notes import format_list

FIX = "If your brokers are older than 4.0.7, upgrade them. Otherwise, test an image of their own version with --image."
"""The shipped image of a release series can be older than the user's brokers."""


@dataclass(frozen=True)
class Divergence:
    """The brokers whose logs prove the bug in one experiment."""

    brokers: tuple[str, ...]
    has_mirrors: bool

    @property
    def finding(self) -> str:
        return f"a bug of RabbitMQ in the log of {format_list(self.brokers)}: {DIVERGED_QUEUE.description}"

    def explains(self, verdict: Verdict) -> bool:
        """Return whether this is a failed check of messages that has no other explanation."""
        if verdict.outcome is not Outcome.BROKEN or verdict.locations or verdict.fix:
            return False
        if self.has_mirrors:  # only a loss says which queues it concerns
            return is_loss_in_quorum_queues(verdict)
        return verdict.unit == "messages"

    def annotate(self, verdict: Verdict) -> Verdict:
        """Return the verdict with the bug and its remedy, if the bug explains it."""
        if not self.explains(verdict):
            return verdict
        return replace(verdict, findings=(*verdict.findings, self.finding), fix=FIX)


def find_divergence(known_bugs: Sequence[BrokerBugs], series: Series) -> Divergence | None:
    brokers = tuple(broker_bugs.broker for broker_bugs in known_bugs if DIVERGED_QUEUE in broker_bugs.bugs)
    return Divergence(brokers, series.has_mirrors) if brokers else None
