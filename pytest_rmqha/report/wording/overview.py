"""Words what every report says first: the result of the four main faults, the known risks, and what to do next."""

from __future__ import annotations

import re
from dataclasses import dataclass

from pytest_rmqha.model.findings import known_risks
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note
from pytest_rmqha.model.releases import known_hangs
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.experiments import Impact
from pytest_rmqha.results.verdict.assessment import Assessment, RunVerdict
from pytest_rmqha.results.verdict.fault_groups import GroupResult, GroupSummary, is_zero_doubtful, summarise_groups
from pytest_rmqha.results.verdict.untested import collect_notes

MAX_NAMES = 2
NO_FIGURE = "-"
END_OF_SENTENCE = re.compile(r"\. (?=[A-Z])|。")
"""Matches the full stop in ``it is lost. Set a limit``."""
RISK_KEYS = {
    known_risks.MIRRORED_RACE: "risk_mirrored_race",
    known_risks.COLD_START_RACE: "risk_cold_start_race",
    known_risks.MISSED_MIRRORS: "risk_missed_mirrors",
    known_risks.UNNOTICED_CONNECTION_LOSS: "risk_unnoticed_loss",
    known_risks.HELD_MESSAGES: "risk_held_messages",
    known_risks.SILENTLY_DELETED_QUEUE: "risk_deleted_queue",
    known_risks.NO_REPLICATION: "risk_no_replication",
    known_risks.DATA_NOT_KEPT: "risk_data_not_kept",
    known_risks.CHANGING_NODE_NAME: "risk_changing_name",
    known_hangs.STALE_LEADER.risk: "risk_stale_leader",
    known_hangs.SILENT_LEADER.risk: "risk_silent_leader",
    known_hangs.UNANNOUNCED_LEADER.risk: "risk_unannounced_leader",
    known_hangs.NOT_SENT_AGAIN.risk: "risk_not_sent_again",
    known_hangs.NO_DELIVERIES_AFTER_RESTART.risk: "risk_no_deliveries",
}
"""The key of the one line that stands for each known risk."""


@dataclass(frozen=True, kw_only=True)
class FaultRow:
    """The cells for one group of faults."""

    fault: str
    at_risk: str
    lost: str
    outage: str
    result_text: str
    result: GroupResult

    @property
    def has_figures(self) -> bool:
        return any(cell != NO_FIGURE for cell in (self.at_risk, self.lost, self.outage))


def list_fault_rows(words: Words, assessment: Assessment) -> list[FaultRow]:
    return [_build_row(words, summary) for summary in summarise_groups(assessment)]


def _build_row(words: Words, summary: GroupSummary) -> FaultRow:
    return FaultRow(
        fault=words(f"faults_{summary.group}"),
        at_risk=_format_count(summary.impact.at_risk),
        lost=_format_lost(words, summary.impact),
        outage=_format_outage(words, summary),
        result_text=words(f"group_result_{summary.result}"),
        result=summary.result,
    )


def _format_count(count: int | None) -> str:
    return NO_FIGURE if count is None else f"{count:,}"


def _format_lost(words: Words, impact: Impact) -> str:
    """Return the loss. Beside a loss without a count, or messages that could not be verified, 0 claims too much."""
    if is_zero_doubtful(impact):
        return words("not_counted")
    lost = _format_count(impact.lost)
    if impact.lost and all(experiment.why_intended for experiment in impact.experiments if experiment.lost):
        lost = words("n_intended", n=lost)
    if not impact.unverified:
        return lost
    unverified = words("n_unverified", n=f"{impact.unverified:,}")
    return lost + words("comma") + unverified if impact.lost else unverified


def _format_outage(words: Words, summary: GroupSummary) -> str:
    if summary.needed_repair:
        return words("outage_without_end")
    if summary.outage is None:
        return NO_FIGURE
    return words.outage(summary.outage, is_lower_limit=summary.is_lower_limit)


def describe_row(words: Words, row: FaultRow) -> str:
    """Return a row as one sentence, for a report that has no room for a table."""
    key = "fault_row" if row.has_figures else "fault_row_without_figures"
    return words(key, fault=row.fault, result=row.result_text, lost=row.lost, at_risk=row.at_risk, outage=row.outage)


def warn_of_mirrors(words: Words, assessment: Assessment) -> list[str]:
    """Return the sentence that qualifies a stored run which was SAFE although nobody had accepted its mirrors."""
    if assessment.verdict not in (RunVerdict.SAFE, RunVerdict.CONDITIONS):
        return []
    risks = {note.text for note in collect_notes(assessment.manifest) if note.kind == KNOWN_RISK}
    return [words("mirrors_can_lose")] if risks.intersection(known_risks.RACES_OF_MIRRORS) else []


def advise(words: Words, assessment: Assessment) -> str:
    """Return what the reader should do next."""
    if assessment.manifest.refused:
        return words("next_refused")
    if warn_of_mirrors(words, assessment) and assessment.verdict is RunVerdict.SAFE:
        return words("next_safe_with_mirrors")
    return words(f"next_{assessment.verdict}")


def summarise_risk(words: Words, note: Note) -> str:
    """Return the line for a known risk. For one that a test or a deployment has worded, it is the first sentence."""
    if key := RISK_KEYS.get(note.text):
        return words(key)
    sentence = END_OF_SENTENCE.split(words.note(note.text), maxsplit=1)[0]
    names = words.format_list(note.names, MAX_NAMES)
    return f"{names}: {sentence}" if names else sentence
