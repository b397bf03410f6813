"""Drafts the entries with which the agreement can accept what no edit repairs, and what the edits take from clients.

``rmqha fix`` never adds them.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from pytest_rmqha.agreement.harms import draft_deviations, format_deviation_decision, mark_accepted
from pytest_rmqha.agreement.losses import confirm_losses
from pytest_rmqha.agreement.stream_loss import format_stream_decision, list_unaccepted_streams
from pytest_rmqha.cli.commands.fix.request import Request, read_terms
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.fix.patch.repairs import Repair
from pytest_rmqha.model.findings.loss import Loss, format_confirmation, select_unconfirmed
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.write_back import format_recovery_point
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.answer import format_losses
from pytest_rmqha.report.wording.losses import LossList, describe_loss
from pytest_rmqha.rules.changes.losses import list_losses
from pytest_rmqha.rules.changes.revision import Revision
from pytest_rmqha.rules.engine.stack_findings import list_findings


@dataclass(frozen=True, kw_only=True)
class AgreementDrafts:
    streams: list[Queue]
    """Those whose loss in a power cut the user has yet to accept."""
    deviations: list[str]
    patch_losses: list[Loss]
    """What the patch takes from today's clients. Its pull request needs their confirmations."""
    decision_losses: list[Loss]
    """What the decisions take besides."""

    def format(self, width: int) -> list[str]:
        return [
            *format_stream_decision(self.streams, width),
            *format_deviation_decision(self.deviations, width),
            *_format_losses("What the edits take from today's clients", self.patch_losses, width),
            *_format_losses("What the decisions take from today's clients", self.decision_losses, width),
        ]

    def describe(self) -> dict[str, object]:
        """Return the keys of the JSON object, with each entry as a line of YAML."""
        return {
            "recovery_points": [format_recovery_point(queue) for queue in self.streams],
            "deviations": self.deviations,
            "confirmations": [format_confirmation(loss) for loss in self.patch_losses],
            "confirmations_of_decisions": [format_confirmation(loss) for loss in self.decision_losses],
        }


def draft_agreement(request: Request, patched: Configuration, decisions: Sequence[Repair]) -> AgreementDrafts:
    """Return the drafts for the edited files, because an edit can introduce mirrors or quorum queues."""
    terms = read_terms(request)
    series = request.settings.series
    today = datetime.now().astimezone().date()
    edited = decisions[-1].files_after if decisions else patched
    findings = mark_accepted(list_findings(edited, series, lossy=terms.lossy_queues), terms, today)

    deployed = Revision(request.files, series)
    patch_losses = list_losses(deployed, Revision(patched, series))
    subjects = {loss.subject for loss in patch_losses}
    all_losses = list_losses(deployed, Revision(edited, series)) if decisions else []
    decision_losses = [loss for loss in all_losses if loss.subject not in subjects]
    return AgreementDrafts(
        streams=list_unaccepted_streams(request.files, series, terms),
        deviations=draft_deviations(findings, today),
        patch_losses=select_unconfirmed(confirm_losses(patch_losses, terms, today)),
        decision_losses=select_unconfirmed(confirm_losses(decision_losses, terms, today)),
    )


def _format_losses(heading: str, losses: Sequence[Loss], width: int) -> list[str]:
    if not losses:
        return []
    listed = LossList(
        heading=heading,
        items=[describe_loss(ENGLISH, loss) for loss in losses],
        advice=f"A pull request is checked for that. {ENGLISH('losses_advice')}",
        confirmations=[format_confirmation(loss) for loss in losses],
    )
    return [*format_losses(listed, width), ""]
