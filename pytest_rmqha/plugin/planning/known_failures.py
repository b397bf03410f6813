"""Applies the agreement's known failures to a session: to its plan, or to the manifest of its run."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

import pytest

from pytest_rmqha.agreement.baseline import build_baseline
from pytest_rmqha.base.text.text_layout import get_width, wrap, wrap_all
from pytest_rmqha.formats.findings import Finding, FindingKind
from pytest_rmqha.model.findings.known_failures import Baseline
from pytest_rmqha.plugin.planning import plan, redundancy
from pytest_rmqha.plugin.planning.agreement import compares_failures, get_day
from pytest_rmqha.plugin.planning.deployed import (
    get_deployed,
    list_formerly_bound_routes,
    list_new_assumptions,
    list_queue_changes,
)
from pytest_rmqha.plugin.runtest.recorder import to_check
from pytest_rmqha.plugin.stash import AGREEMENT, CHOSEN, CONFIGURATION, DEFECTS, RUN, SETTINGS, is_dry_run
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.answer import format_answer, format_assumptions, format_queue_changes
from pytest_rmqha.report.terminal.summary import join_blocks
from pytest_rmqha.report.wording.answer import answer_plan
from pytest_rmqha.report.wording.assumptions import describe_assumptions
from pytest_rmqha.report.wording.known_draft import format_draft
from pytest_rmqha.report.wording.known_failures import format_items, state_result
from pytest_rmqha.report.wording.queue_changes import describe_queue_changes
from pytest_rmqha.results.known.comparison import compare, has_new
from pytest_rmqha.results.known.defects import Defects
from pytest_rmqha.results.known.entries import FAILING, ComparedFailure, Entries, Standing
from pytest_rmqha.results.model import Check, ScenarioRecord, worst
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE, UNSAFE
from pytest_rmqha.scenarios.catalogue import PROMISE, find_only_id

PLAN_BASELINE: pytest.StashKey[Baseline] = pytest.StashKey()
MAX_DRAFT_LINES = 150
APPEND_DRAFT = "--json | jq -r .draft >> agreement.yaml"


def record_baseline(config: pytest.Config) -> None:
    """Store the entries and the defects in the manifest, so that a merge needs neither the agreement nor the files."""
    if compares_failures(config) and not is_dry_run(config):
        findings = plan.check_files(config.stash[CONFIGURATION], config.stash[SETTINGS])
        chosen = config.stash.get(CHOSEN, [])
        config.stash[RUN].facts["baseline"] = _build_baseline(config, plan.list_defects(config, findings, chosen))


def _build_baseline(config: pytest.Config, findings: Sequence[Finding]) -> Baseline:
    stash = config.stash
    day = get_day(config)
    routes = list_formerly_bound_routes(config)
    files = stash[CONFIGURATION]
    series = stash[SETTINGS].series
    baseline = build_baseline(files, series, findings, stash[AGREEMENT], day, routes, get_deployed(config))
    return replace(baseline, queue_changes=list_queue_changes(config), new_assumptions=list_new_assumptions(config))


def get_plan_baseline(config: pytest.Config) -> Baseline:
    if PLAN_BASELINE not in config.stash:
        findings = config.stash[DEFECTS]
        config.stash[PLAN_BASELINE] = _build_baseline(config, findings)
    return config.stash[PLAN_BASELINE]


def make_is_new(config: pytest.Config) -> Callable[[Finding], bool]:
    """Return a function that says whether a finding of the plan fails ``--fail-on-new``."""
    if not compares_failures(config):
        return lambda finding: finding.kind is FindingKind.DEFECT and not finding.is_accepted
    baseline = get_plan_baseline(config)
    defects = Defects(baseline, Entries(baseline))
    failing = set()
    for defect in baseline.defects:
        item = defects.compare_defect(defect)
        if item and item.standing in FAILING:
            failing.add((defect.rule, defect.subject, defect.file, defect.line))
    return lambda finding: (finding.rule, finding.subject, finding.file, finding.line) in failing


def compare_plan(config: pytest.Config) -> list[ComparedFailure]:
    """Compare the plan's defects, and the promises that the files alone decide. Other entries are left to the run."""
    checks_by_id: dict[str, list[Check]] = {}
    for trait, verdict in redundancy.check_files(config):
        checks_by_id.setdefault(find_only_id(trait), []).append(to_check(verdict))

    records = []
    for name, checks in checks_by_id.items():
        outcome = worst(check.outcome for check in checks)
        record = ScenarioRecord(
            ids=(name,), nodeid=name, kind=PROMISE, outcome=outcome, seconds=0, checks=tuple(checks)
        )
        records.append(record)
    items = compare(get_plan_baseline(config), records)
    return [item for item in items if item.key.rule or item.standing not in (Standing.UNCHECKED, Standing.UNDECIDED)]


def judge_plan(config: pytest.Config) -> int:
    """Return the exit code that ``--fail-on-new`` gives a plan. Any other session gets SAFE."""
    if DEFECTS not in config.stash:
        return SAFE
    settings = config.stash[SETTINGS]
    if not (settings.plan and settings.fail_on_new):
        return SAFE
    if has_new(compare_plan(config)):
        return UNSAFE
    return NO_VERDICT if get_plan_baseline(config).unconfirmed else SAFE


def fails_plan(config: pytest.Config) -> bool:
    """Return whether the session is a plan that has something new or worse."""
    return judge_plan(config) == UNSAFE


def draft_plan(config: pytest.Config) -> str:
    return format_draft(get_plan_baseline(config), compare_plan(config))


def format_plan_comparison(config: pytest.Config) -> list[str]:
    """Return the last lines of a plan: the comparison, the draft and the result."""
    if not compares_failures(config):
        return []
    items = compare_plan(config)
    baseline = get_plan_baseline(config)
    lines = ["", *format_items(baseline, items, get_width())]
    lines += format_assumptions(describe_assumptions(ENGLISH, baseline.new_assumptions), get_width())
    lines += format_queue_changes(describe_queue_changes(ENGLISH, baseline.queue_changes), get_width())
    if draft := _format_plan_draft(baseline, items):
        if lines[-1]:
            lines.append("")
        lines += [*draft, ""]

    exit_code = judge_plan(config) if config.stash[SETTINGS].fail_on_new else None
    return lines + wrap(state_result(ENGLISH, items, exit_code, baseline.new_assumptions), get_width())


def format_plan_answer(config: pytest.Config, remarks: Sequence[str]) -> list[str]:
    """Return a whole plan for a pull request. It ends with the ``remarks``."""
    items = compare_plan(config)
    baseline = get_plan_baseline(config)
    answer = answer_plan(ENGLISH, items, judge_plan(config), baseline.queue_changes, baseline.new_assumptions)
    blocks = format_answer(answer, get_width())
    blocks.append(_format_plan_draft(baseline, items))
    blocks.append(wrap_all([answer.result, *remarks], get_width()))
    return join_blocks(blocks)


def _format_plan_draft(baseline: Baseline, items: Sequence[ComparedFailure]) -> list[str]:
    draft = format_draft(baseline, items).splitlines()
    if len(draft) > MAX_DRAFT_LINES:
        return [*wrap(ENGLISH("known_long_draft", n=len(draft)), get_width()), "", f"  {APPEND_DRAFT}"]
    return [*wrap(ENGLISH("known_draft"), get_width()), "", *draft] if draft else []
