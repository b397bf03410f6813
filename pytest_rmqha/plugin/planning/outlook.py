"""The last lines of a plan: the counts of its items, the verdict that it expects, and the next command."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import pytest

from pytest_rmqha.agreement.harms import format_deviation_decision
from pytest_rmqha.agreement.stream_loss import format_stream_decision, list_unaccepted_streams
from pytest_rmqha.backends.choice import is_disposable
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.text.text_layout import get_width, wrap_all
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.variable_gaps import list_variable_gaps
from pytest_rmqha.fix.patch.outside_files import advise_enclosing_folder
from pytest_rmqha.formats.findings import WARNING, Finding, FindingKind
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.queues.limit import MAX_QUEUES, describe_excess
from pytest_rmqha.plugin.collection.uncollected import list_collection_errors
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.planning import harms, redundancy
from pytest_rmqha.plugin.planning.agreement import wants_only_answer
from pytest_rmqha.plugin.planning.deployed import select_old_findings
from pytest_rmqha.plugin.planning.inventions import format_inventions, list_inventions
from pytest_rmqha.plugin.planning.known_failures import format_plan_answer, format_plan_comparison
from pytest_rmqha.plugin.planning.plan import predict_refusal
from pytest_rmqha.plugin.planning.upgrade_blockers import list_blockers
from pytest_rmqha.plugin.stash import AGREEMENT, CHOSEN, CONFIGURATION, DEFECTS, FINDINGS, SETTINGS
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.findings import PlanItem, group_by_cause
from pytest_rmqha.rules.catalogue import ALL_RULES

NOT_SAFE = "NOT SAFE"
UNDECIDED = "UNDECIDED"
NOTHING_STARTED = "Nothing was started. To test the stack, run the same command without --rmq-plan."
NEEDS_DISKS = (
    "The power cuts need loop devices and free disk ('rmqha doctor' checks). Without those the run is INCOMPLETE, "
    "unless --rmq-disks=off waives them."
)
TRY_FIX = "run 'rmqha fix' on the same files"


def can_run(config: pytest.Config) -> bool:
    findings = config.stash.get(FINDINGS, [])
    is_refused = predict_refusal(findings, config.stash[SETTINGS])
    return not is_refused and not list_collection_errors(config)


def expect_verdict(config: pytest.Config) -> str | None:
    """Return the verdict if the files show it, or else None. Files alone never show that a stack is safe."""
    if not can_run(config):
        return None
    if _lacks_variable_of_clients(config):
        return UNDECIDED
    has_prediction = any(finding.promise for finding in config.stash.get(DEFECTS, []))
    has_harm = harms.is_judged(config) and harms.has_unaccepted_harm(config)
    if has_prediction or has_harm or redundancy.is_failure_certain(config):
        return NOT_SAFE
    return UNDECIDED if any(invention.is_blocking for invention in list_inventions(config)) else None


def _lacks_variable_of_clients(config: pytest.Config) -> bool:
    files = config.stash.get(CONFIGURATION, None)
    if files is None or not is_disposable(config.stash[SETTINGS]):
        return False
    return any(gap.stops_run for gap in list_variable_gaps(files))


def format_outlook(config: pytest.Config) -> list[str]:
    """Return nothing for a plan that cannot be run, because its last line already says what to correct."""
    if not can_run(config):
        return []
    files = config.stash.get(CONFIGURATION, None)
    if files is None or not files.own:
        return [NOTHING_STARTED]

    findings = config.stash.get(DEFECTS, [])
    blocker_count = len(list_blockers(config))
    counts = _format_counts(findings, blocker_count)
    if blocker_count:
        expectation = "The rehearsal is expected to fail."
    else:
        expectation = f"Expected verdict: {expect_verdict(config) or 'unknown until a run'}."
    lines = [*_format_need_of_disks(config), *format_unread(files)]
    lines.append(f"The files show {counts}. {expectation}")
    if files.queue_count > MAX_QUEUES:  # either command would be refused
        return [*wrap_all(lines, get_width()), *format_plan_comparison(config)]
    editable_rules = {rule.id for rule in ALL_RULES if rule.edit}
    if any(finding.kind is FindingKind.DEFECT and finding.rule in editable_rules for finding in findings):
        advice = advise_enclosing_folder(files.deployment) or TRY_FIX
        lines.append(escape(f"For a tested patch, {advice}."))
    streams = list_unaccepted_streams(files, config.stash[SETTINGS].series, config.stash[AGREEMENT])
    decision = format_inventions(config, get_width())
    decision += format_stream_decision(streams, get_width())
    decision += format_deviation_decision(harms.draft_deviations(config), get_width())
    return [*decision, *wrap_all(lines, get_width()), NOTHING_STARTED, *format_plan_comparison(config)]


def _format_need_of_disks(config: pytest.Config) -> list[str]:
    """Say beforehand what the machine must offer. Only a run or ``rmqha doctor`` can find out whether it does."""
    settings = config.stash[SETTINGS]
    if settings.disks == "off" and is_disposable(settings):
        return [ENGLISH("power_cuts_waived")]
    needs_disks = any("disks" in item.stash[MARKS].requires for item in config.stash.get(CHOSEN, []))
    return [NEEDS_DISKS] if needs_disks else []


def is_short_answer(config: pytest.Config) -> bool:
    """Return whether the session is a plan of the user's files that prints only its answer to a pull request."""
    is_plan = DEFECTS in config.stash and config.stash[SETTINGS].plan and bool(config.stash[CONFIGURATION].own)
    return is_plan and wants_only_answer(config) and can_run(config)


def format_short_answer(config: pytest.Config) -> list[str]:
    files = config.stash[CONFIGURATION]
    findings = config.stash[DEFECTS]
    remarks = [*format_unread(files), *describe_excess(files.queue_count)]
    # The agreement does not record risks, so only the deployed files can show that one is old.
    old_findings = select_old_findings(config)
    new_findings = [finding for finding in findings if finding not in old_findings]
    if risks := [_name_risk(item) for item in group_by_cause(new_findings) if item.kind == FindingKind.RISK]:
        remarks.append(escape(f"Risks, which do not fail the check: {'; '.join(risks)}."))
    counts = _format_counts(findings, len(list_blockers(config)))
    remarks.append(f"In all, the files show {counts}; -v lists them, with what was assumed.")
    remarks.append(ENGLISH("plan_only_files"))
    return format_plan_answer(config, remarks)


def _name_risk(item: PlanItem) -> str:
    first = item.findings[0]
    return f"{item.cause.title} ({Path(first.place).name})"


def format_unread(files: Configuration) -> list[str]:
    """Name what may hold further defects, so that a low count does not reassure."""
    sources = dict.fromkeys([*files.deployment.unread_settings.values(), files.unread_definitions])
    unread = [source for source in sources if source]
    if not unread:
        return []
    return [escape(clean(f"The plan has not read {' or '.join(unread)}, so it may miss defects."))]


def _format_counts(findings: Sequence[Finding], blocker_count: int = 0) -> str:
    counts = Counter(item.kind for item in group_by_cause(findings))
    parts = []
    if blocker_count:
        parts.append(format_count(blocker_count, "upgrade blocker"))
    parts.append(format_count(counts[FindingKind.DEFECT], "defect"))
    parts.append(format_count(counts[FindingKind.RISK], "risk"))
    if counts[WARNING]:
        parts.append(format_count(counts[WARNING], "warning"))
    return f"{', '.join(parts[:-1])} and {parts[-1]}"
