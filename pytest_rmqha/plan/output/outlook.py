"""The last lines of a plan: what will stop the run, the counts of its items, the verdict to expect, and what is new."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from pytest_rmqha.agreement.harms import format_deviation_decision
from pytest_rmqha.agreement.stream_loss import format_stream_decision, list_unaccepted_streams
from pytest_rmqha.agreement.terms import KNOWN_FAILURES
from pytest_rmqha.backends.choice import is_disposable
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.escaping import escape, join_lines
from pytest_rmqha.base.text.location import format_locations
from pytest_rmqha.base.text.text_layout import get_width, wrap, wrap_all
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.edits.outside_files import advise_enclosing_folder
from pytest_rmqha.model.findings.difference import group_differences
from pytest_rmqha.model.findings.finding import Finding, FindingKind
from pytest_rmqha.model.findings.loss import select_unconfirmed
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.queues.limit import MAX_QUEUES, describe_excess
from pytest_rmqha.plan.forecast import Forecast
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plan.plan import Plan
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.answer import (
    format_answer,
    format_assumptions,
    format_differences,
    format_losses,
    format_queue_changes,
)
from pytest_rmqha.report.terminal.summary import join_blocks
from pytest_rmqha.report.wording.answer import answer_plan
from pytest_rmqha.report.wording.assumptions import AssumptionList, describe_assumption, describe_assumptions
from pytest_rmqha.report.wording.known_draft import draft_confirmations, format_draft
from pytest_rmqha.report.wording.known_failures import format_items, state_result
from pytest_rmqha.report.wording.losses import MAX_LOSSES, describe_losses
from pytest_rmqha.report.wording.queue_changes import describe_queue_changes
from pytest_rmqha.results.verdict.causes import Cause, group_by_cause
from pytest_rmqha.rules.catalogue import ALL_RULES, RULES_BY_ID
from pytest_rmqha.scenarios.catalogue import find_only_id

NOTHING_STARTED = "Nothing was started. To test the stack, run the same command without --rmq-plan."
NEEDS_DISKS = (
    "The power cuts need loop devices and free disk ('rmqha doctor' checks). Without those the run is INCOMPLETE, "
    "unless --rmq-disks=off waives them."
)
TRY_FIX = "run 'rmqha fix' on the same files"
BLOCKERS_HEADING = "The upgrade is expected to stop at these lines. The rehearsal may find more:"
CONFIRM = (
    "A run is undecided until your files show these, or an agreement (--rmq-agreement) accepts them. "
    "If each command succeeds, add this to the agreement, with your name as the owner:"
)
MAX_DRAFT_LINES = 150
APPEND_DRAFT = "--json | jq -r .draft >> agreement.yaml"


def format_blockers(plan: Plan) -> list[str]:
    """Return the lines at which the upgrade is expected to stop, if there is one."""
    blockers = plan.inputs.upgrade_blockers if plan.inputs else ()
    if not blockers:
        return []
    texts = [escape(f"{blocker.location.position}: {blocker.id}: {blocker.message}") for blocker in blockers]
    return [BLOCKERS_HEADING, *wrap_all(texts, get_width(), first="  ", rest="    ")]


def list_obstacles(plan: Plan) -> list[str]:
    """Return the lines that say why the run would fail or be refused."""
    lines = _predict_failure(plan.inputs).splitlines() if plan.inputs else []
    if plan.forecast and (errors := plan.forecast.refusing_errors):
        lines.append(f"A run would be refused. Correct the {format_count(len(errors), 'preflight error')} above.")
    if plan.inputs:
        lines += describe_excess(plan.inputs.files.queue_count)
    if count := len(plan.collection_errors):
        lines.append(f"This plan is incomplete. Correct the {format_count(count, 'collection error')} above.")
    return lines


def _predict_failure(inputs: Inputs) -> str:
    """Return the lines that say why the stack cannot be SAFE whichever tests are selected, or else ""."""
    lines = []
    for trait, verdict in inputs.file_verdicts:
        if verdict.outcome is Outcome.BROKEN:
            suspects = format_locations(verdict.locations)
            lines.append(f"This stack is NOT SAFE ({find_only_id(trait)}): {verdict.reason}{suspects}. {verdict.fix}")
        elif verdict.outcome is Outcome.UNDECIDED:
            lines.append(f"This stack cannot be SAFE yet ({find_only_id(trait)}): {verdict.reason}. {verdict.fix}")
    return join_lines(lines)


def format_outlook(plan: Plan, *, verbose: bool = False) -> list[str]:
    """Return nothing for a plan that cannot be run, because its last line already says what to correct."""
    if not plan.can_run:
        return []
    forecast = plan.forecast
    if forecast is None or not forecast.inputs.files.own:
        return [NOTHING_STARTED]

    inputs = forecast.inputs
    files = inputs.files
    findings = forecast.findings
    counts = _format_counts(findings, len(inputs.upgrade_blockers))
    if inputs.upgrade_blockers:
        expectation = "The rehearsal is expected to fail."
    else:
        expectation = f"Expected verdict: {plan.expected_verdict or 'unknown until a run'}."
    lines = [*_format_need_of_disks(plan), *format_unread(files)]
    lines.append(f"The files show {counts}. {expectation}")
    if files.queue_count > MAX_QUEUES:  # either command would be refused
        return [*wrap_all(lines, get_width()), *_format_comparison(forecast, verbose=verbose)]
    editable_rules = {rule.id for rule in ALL_RULES if rule.edit}
    if any(finding.kind is FindingKind.DEFECT and finding.rule in editable_rules for finding in findings):
        advice = advise_enclosing_folder(files.deployment) or TRY_FIX
        lines.append(escape(f"For a tested patch, {advice}."))
    streams = list_unaccepted_streams(files, inputs.settings.series, inputs.agreement)
    decision = _format_inventions(inputs)
    decision += format_stream_decision(streams, get_width())
    decision += format_deviation_decision(forecast.draft_deviations(), get_width())
    return [*decision, *wrap_all(lines, get_width()), NOTHING_STARTED, *_format_comparison(forecast, verbose=verbose)]


def _format_inventions(inputs: Inputs) -> list[str]:
    """Return the list of what the copy makes up, with the draft that confirms it."""
    if not inputs.inventions:
        return []
    items = [describe_assumption(ENGLISH, group) for group in group_differences(inputs.inventions)]
    lines = format_assumptions([AssumptionList("What the copy makes up", items)], get_width())
    if entries := draft_confirmations(inputs.unconfirmed_inventions):
        lines += [*wrap(CONFIRM, get_width()), "", f"{KNOWN_FAILURES}:", *"".join(entries).splitlines()]
    return [*lines, ""]


def _format_comparison(forecast: Forecast, *, verbose: bool) -> list[str]:
    """Return the differences, the comparison with the known failures, the draft and the result."""
    deployed = forecast.inputs.deployed
    is_judged = forecast.inputs.settings.fail_on_new
    losses = describe_losses(ENGLISH, deployed.losses, deployed.unused_confirmations, is_judged=is_judged)
    loss_lines = join_blocks([format_losses(listed, get_width()) for listed in losses])
    differences = format_differences(deployed.listed_differences, verbose=verbose)
    if not forecast.inputs.compares_failures:
        lines = join_blocks([differences, loss_lines])
        return ["", *lines] if lines else []
    items = forecast.comparison
    baseline = forecast.baseline
    lines = ["", *differences, ""] if differences else [""]
    lines += format_items(baseline, items, get_width())
    lines += format_assumptions(describe_assumptions(ENGLISH, baseline.new_assumptions), get_width())
    lines += format_queue_changes(describe_queue_changes(ENGLISH, baseline.queue_changes), get_width())
    if loss_lines:
        lines += ["", *loss_lines, ""] if lines[-1] else [*loss_lines, ""]
    if draft := _format_draft(forecast):
        if lines[-1]:
            lines.append("")
        lines += [*draft, ""]

    exit_code = forecast.exit_code if is_judged else None
    result = state_result(ENGLISH, items, exit_code, baseline.new_assumptions, deployed.losses)
    return lines + wrap(result, get_width())


def _format_draft(forecast: Forecast) -> list[str]:
    losses = forecast.inputs.deployed.losses
    has_unprinted_losses = len(select_unconfirmed(losses)) > MAX_LOSSES
    if not has_unprinted_losses and not format_draft(forecast.baseline, forecast.comparison):
        return []
    draft = format_draft(forecast.baseline, forecast.comparison, losses).splitlines()
    if len(draft) > MAX_DRAFT_LINES:
        return [*wrap(ENGLISH("known_long_draft", n=len(draft)), get_width()), "", f"  {APPEND_DRAFT}"]
    return [*wrap(ENGLISH("known_draft"), get_width()), "", *draft]


def _format_need_of_disks(plan: Plan) -> list[str]:
    """Say beforehand what the machine must offer. Only a run or ``rmqha doctor`` can find out whether it does."""
    settings = plan.settings
    if settings.disks == "off" and is_disposable(settings):
        return [ENGLISH("power_cuts_waived")]
    needs_disks = any("disks" in test.marks.requires for test in plan.scenario_tests)
    return [NEEDS_DISKS] if needs_disks else []


def format_short_answer(forecast: Forecast) -> list[str]:
    """Return a whole plan for the check of a pull request, with only what is new or repaired."""
    baseline = forecast.baseline
    deployed = forecast.inputs.deployed
    answer = answer_plan(
        ENGLISH,
        forecast.comparison,
        forecast.exit_code,
        baseline.queue_changes,
        baseline.new_assumptions,
        losses=deployed.losses,
        unused_confirmations=deployed.unused_confirmations,
    )
    blocks = format_answer(answer, deployed.listed_differences, get_width())
    blocks.append(_format_draft(forecast))
    blocks.append(wrap_all([answer.result, *_list_remarks(forecast)], get_width()))
    return join_blocks(blocks)


def _list_remarks(forecast: Forecast) -> list[str]:
    files = forecast.inputs.files
    remarks = [*format_unread(files), *describe_excess(files.queue_count)]
    # The agreement does not record risks, so only the deployed files can show that one is old.
    new_findings = [finding for finding in forecast.findings if finding not in forecast.old_findings]
    if risks := [_name_risk(cause) for cause in group_by_cause(new_findings) if cause.claim is FindingKind.RISK]:
        remarks.append(escape(f"Risks, which do not fail the check: {'; '.join(risks)}."))
    counts = _format_counts(forecast.findings, len(forecast.inputs.upgrade_blockers))
    remarks.append(f"In all, the files show {counts}; -v lists them, with what was assumed.")
    remarks.append(ENGLISH("plan_only_files"))
    return remarks


def _name_risk(cause: Cause) -> str:
    first = cause.findings[0]
    return f"{RULES_BY_ID[cause.rule].title} ({Path(first.place).name})"


def format_unread(files: Configuration) -> list[str]:
    """Name what may hold further defects, so that a low count does not reassure."""
    sources = dict.fromkeys([*files.deployment.unread_settings.values(), files.unread_definitions])
    unread = [source for source in sources if source]
    if not unread:
        return []
    return [escape(clean(f"The plan has not read {' or '.join(unread)}, so it may miss defects."))]


def _format_counts(findings: Sequence[Finding], blocker_count: int = 0) -> str:
    counts = Counter(cause.claim for cause in group_by_cause(findings))
    parts = []
    if blocker_count:
        parts.append(format_count(blocker_count, "upgrade blocker"))
    parts.append(format_count(counts[FindingKind.DEFECT], "defect"))
    parts.append(format_count(counts[FindingKind.RISK], "risk"))
    if warning_count := counts[None]:
        parts.append(format_count(warning_count, "warning"))
    return f"{', '.join(parts[:-1])} and {parts[-1]}"
