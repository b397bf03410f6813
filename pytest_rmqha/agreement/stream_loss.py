"""Which streams an agreement allows to lose messages in a power cut, and the entries that would allow the others."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pytest_rmqha.agreement.terms import RECOVERY_POINTS, AgreementTerms
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.text.text_layout import wrap
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.write_back import (
    SUGGESTED_SECONDS,
    WRITEBACK,
    format_recovery_point,
    is_write_back_accepted,
)
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.definitions.streams import UNSYNCED_STREAM
from pytest_rmqha.rules.engine.stack_check import match_configuration

QUESTION = (
    f"May your streams lose the messages of the last {SUGGESTED_SECONDS} s when all hosts lose power? They rely on "
    f"Linux, which by default writes them to disk within {WRITEBACK:g} s. If not, use quorum queues. If so, put this "
    "in a YAML file in place of any shorter entry, and pass that file with --agreement:"
)


def list_unaccepted_streams(files: Configuration, series: Series, terms: AgreementTerms) -> list[Queue]:
    """Return the declared streams that are not lossy by agreement, and have no sufficient recovery point."""
    streams = {}
    for match in match_configuration([RULES_BY_ID[UNSYNCED_STREAM]], files, series):
        queue = match.context.stack.queues_by_subject[match.subject]
        is_lossy = any(queues.matches(queue.vhost, queue.name) for queues in terms.lossy_queues)
        if not is_lossy and not is_write_back_accepted(terms.recovery_points, queue):
            streams[match.subject] = queue
    return list(streams.values())


def omit_accepted_streams(findings: Iterable[Finding], unaccepted: Iterable[Queue]) -> list[Finding]:
    subjects = {str(queue) for queue in unaccepted}
    return [finding for finding in findings if finding.rule != UNSYNCED_STREAM or finding.subject in subjects]


def format_stream_decision(streams: Sequence[Queue], width: int) -> list[str]:
    """Return the question, and the lines to paste. Those are neither wrapped nor indented."""
    if not streams:
        return []
    entries = [escape(clean(f"  - {format_recovery_point(queue)}")) for queue in streams]
    return [*wrap(f"A decision for the agreement: {QUESTION}", width), "", f"{RECOVERY_POINTS}:", *entries, ""]
