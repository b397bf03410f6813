"""Attributes lost and repeated messages to a quorum queue whose members have diverged, which is a bug of RabbitMQ."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.checkers.audit.logs import DIVERGED_QUEUE, BrokerBugs
from pytest_rmqha.checkers.messages.delivery import is_loss_in_quorum_queues
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.releases import VALIDATED_RAFT_LOG
from pytest_rmqha.model.releases.series import Series

FIX = "If your brokers are older than 4.0.7, upgrade them. Otherwise, test an image of their own version with --image."
"""The shipped image of a release series can be older than the user's brokers."""


@dataclass(frozen=True)
class Divergence:
    """What is known about the bug in one experiment."""

    brokers: tuple[str, ...]
    """Those whose logs prove it. There may be none, because diverged members do not always crash."""
    has_mirrors: bool

    @property
    def finding(self) -> str:
        if not self.brokers:
            return f"a bug of RabbitMQ is likely, although no log proves it: {DIVERGED_QUEUE.description}"
        return f"a bug of RabbitMQ in the log of {format_list(self.brokers)}: {DIVERGED_QUEUE.description}"

    def can_explain(self, verdict: Verdict) -> bool:
        """Return whether this is a failed check of messages that has no other explanation."""
        if verdict.outcome is not Outcome.BROKEN or verdict.locations or verdict.fix:
            return False
        if self.has_mirrors:  # only a loss says which queues it concerns
            return is_loss_in_quorum_queues(verdict)
        return verdict.unit == "messages"

    def annotate(self, verdicts: Sequence[Verdict]) -> tuple[Verdict, ...]:
        """Add the bug and its remedy to a test's verdicts, given a proof, or a loss in a partition."""
        effects = [verdict for verdict in verdicts if self.can_explain(verdict)]
        has_loss_in_partition = any(Symptom.LOSS in verdict.symptoms for verdict in effects)
        if not self.brokers and not has_loss_in_partition:
            return tuple(verdicts)
        return tuple(self._add_cause(verdict) if verdict in effects else verdict for verdict in verdicts)

    def _add_cause(self, verdict: Verdict) -> Verdict:
        return replace(verdict, findings=(*verdict.findings, self.finding), fix=FIX)


def find_divergence(known_bugs: Sequence[BrokerBugs], series: Series) -> Divergence | None:
    """Return None for a release series that never had the bug."""
    if VALIDATED_RAFT_LOG.is_in(series.name):
        return None
    brokers = tuple(broker_bugs.broker for broker_bugs in known_bugs if DIVERGED_QUEUE in broker_bugs.bugs)
    return Divergence(brokers, series.has_mirrors)
