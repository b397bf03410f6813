"""Drafts the entries with which the agreement can accept what no edit repairs, and what the edits take from clients.

``rmqha fix`` never adds them.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date, datetime

from pytest_rmqha.agreement.harms import draft_deviations, format_deviation_decision, mark_accepted
from pytest_rmqha.agreement.losses import confirm_losses
from pytest_rmqha.agreement.stream_loss import format_stream_decision, list_unaccepted_streams
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.base.text.text_layout import wrap
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.edits.repairs import Repair
from pytest_rmqha.fix.command.request import Request, read_terms
from pytest_rmqha.model.findings.difference import Difference, group_differences
from pytest_rmqha.model.findings.loss import Loss, format_confirmation, select_unconfirmed
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.write_back import format_recovery_point
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.answer import format_assumptions, format_losses
from pytest_rmqha.report.wording.assumptions import AssumptionList, describe_assumption
from pytest_rmqha.report.wording.known_draft import draft_confirmations
from pytest_rmqha.report.wording.losses import LossList, describe_loss
from pytest_rmqha.rules.changes.assumptions import AssumedStack, apply_confirmations, select_new_assumptions
from pytest_rmqha.rules.changes.losses import list_losses
from pytest_rmqha.rules.changes.revision import Revision
from pytest_rmqha.rules.engine.stack_findings import list_findings

ADVICE = (
    "A pull request with them needs these lines in the agreement, beneath 'known_failures:'. Add that key if it is "
    "missing, and remove any '[]' after it."
)
OWNER_ADVICE = "Run each command first, and write your name as the owner."


@dataclass(frozen=True)
class Confirmations:
    """What the check of a pull request will ask about some edits."""

    losses: Sequence[Loss] = ()
    assumptions: Sequence[Difference] = ()

    @property
    def lines(self) -> list[str]:
        """The lines for ``known_failures``."""
        entries = "".join(draft_confirmations(self.assumptions))
        return [*map(format_confirmation, self.losses), *entries.splitlines()]

    def without(self, other: Confirmations) -> Confirmations:
        subjects = {loss.subject for loss in other.losses}
        names = {assumption.name for assumption in other.assumptions}
        return Confirmations(
            [loss for loss in self.losses if loss.subject not in subjects],
            [assumption for assumption in self.assumptions if assumption.name not in names],
        )

    def format(self, edits: str, width: int) -> list[str]:
        if not self.lines:
            return []
        lines = []
        if self.losses:
            items = [describe_loss(ENGLISH, loss) for loss in self.losses]
            lines += format_losses(LossList(heading=f"What {edits} take from today's clients", items=items), width)
        if self.assumptions:
            assumed = [describe_assumption(ENGLISH, group) for group in group_differences(self.assumptions)]
            lines += format_assumptions([AssumptionList(f"What {edits} need of your hosts", assumed)], width)
        advice = f"{ADVICE} {OWNER_ADVICE}" if self.assumptions else ADVICE
        return [*lines, *wrap(advice, width), "", *self.lines, ""]


@dataclass(frozen=True, kw_only=True)
class AgreementDrafts:
    streams: list[Queue]
    """Those whose loss in a power cut the user has yet to accept."""
    deviations: list[str]
    for_patch: Confirmations
    for_decisions: Confirmations
    """What the decisions need besides."""

    def format(self, width: int) -> list[str]:
        return [
            *format_stream_decision(self.streams, width),
            *format_deviation_decision(self.deviations, width),
            *self.for_patch.format("the edits", width),
            *self.for_decisions.format("the decisions", width),
        ]

    def describe(self) -> dict[str, object]:
        """Return the keys of the JSON object, each with lines of YAML."""
        return {
            "recovery_points": [format_recovery_point(queue) for queue in self.streams],
            "deviations": self.deviations,
            "confirmations": self.for_patch.lines,
            "confirmations_of_decisions": self.for_decisions.lines,
        }


def draft_agreement(request: Request, patched: Configuration, decisions: Sequence[Repair]) -> AgreementDrafts:
    """Return the drafts for the edited files, because an edit can introduce mirrors or quorum queues."""
    terms = read_terms(request)
    series = request.settings.series
    today = datetime.now().astimezone().date()
    edited = decisions[-1].files_after if decisions else patched
    findings = mark_accepted(list_findings(edited, series, lossy=terms.lossy_queues), terms, today)

    for_patch = _list_confirmations(request, patched, terms, today)
    for_both = _list_confirmations(request, edited, terms, today) if decisions else for_patch
    return AgreementDrafts(
        streams=list_unaccepted_streams(request.files, series, terms),
        deviations=draft_deviations(findings, today),
        for_patch=for_patch,
        for_decisions=for_both.without(for_patch),
    )


def _list_confirmations(request: Request, edited: Configuration, terms: AgreementTerms, day: date) -> Confirmations:
    """Compare the edited files with the user's, as ``--config-base`` will."""
    settings = request.settings
    losses = list_losses(Revision(request.files, settings.series), Revision(edited, settings.series))

    backend = get_backend(settings)
    deployed = AssumedStack(request.files.topology, backend.list_assumptions(request.files, settings))
    tested = AssumedStack(edited.topology, backend.list_assumptions(edited, settings))
    assumptions = apply_confirmations(select_new_assumptions(deployed, tested), terms.confirmations)
    return Confirmations(
        select_unconfirmed(confirm_losses(losses, terms, day)),
        [assumption for assumption in assumptions if assumption.is_blocking],
    )
