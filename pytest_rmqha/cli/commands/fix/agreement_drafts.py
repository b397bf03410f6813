"""Drafts the entries with which the agreement can accept what no edit repairs. ``rmqha fix`` never adds them."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from pytest_rmqha.agreement.harms import draft_deviations, format_deviation_decision, mark_accepted
from pytest_rmqha.agreement.stream_loss import format_stream_decision, list_unaccepted_streams
from pytest_rmqha.cli.commands.fix.request import Request, read_terms
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.write_back import format_recovery_point
from pytest_rmqha.rules.engine.stack_findings import list_findings


@dataclass(frozen=True)
class AgreementDrafts:
    streams: list[Queue]
    """Those whose loss in a power cut the user has yet to accept."""
    deviations: list[str]

    def format(self, width: int) -> list[str]:
        return [*format_stream_decision(self.streams, width), *format_deviation_decision(self.deviations, width)]

    def describe(self) -> dict[str, object]:
        """Return the keys of the JSON object, with each entry as a line of YAML."""
        recovery_points = [format_recovery_point(queue) for queue in self.streams]
        return {"recovery_points": recovery_points, "deviations": self.deviations}


def draft_agreement(request: Request, edited: Configuration) -> AgreementDrafts:
    """Return the drafts for the ``edited`` files, because an edit can introduce mirrors or quorum queues."""
    terms = read_terms(request)
    series = request.settings.series
    today = datetime.now().astimezone().date()
    findings = mark_accepted(list_findings(edited, series, lossy=terms.lossy_queues), terms, today)
    return AgreementDrafts(list_unaccepted_streams(request.files, series, terms), draft_deviations(findings, today))
