"""Applies the agreement's known failures to a session: to its plan, or to the manifest of its run."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime

import pytest

from pytest_rmqha.base.text_layout import get_width, wrap
from pytest_rmqha.config.agreement.baseline import to_defect
from pytest_rmqha.config.source.findings import Finding, FindingKind
from pytest_rmqha.model.known_failures import Baseline
from pytest_rmqha.report.known_failures import format_draft, format_items, state_result
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.results.exit_code import SAFE, UNSAFE
from pytest_rmqha.results.known.comparison import FAILING, ComparedFailure, Entries, Standing, compare, has_new
from pytest_rmqha.results.model import Check, ScenarioRecord, worst
from pytest_rmqha.scenarios.catalogue import PROMISE, find_only_id
from pytest_rmqha.session import redundancy
from pytest_rmqha.session.agreement import compares_failures
from pytest_rmqha.session.output import plan
from pytest_rmqha.session.runtest.recorder import to_check
from pytest_rmqha.session.stash import AGREEMENT, CONFIGURATION, DEFECTS, RUN, SETTINGS, is_dry_run


def record_baseline(config: pytest.Config) -> None:
    """Store the entries and the defects in the manifest, so that a merge needs neither the agreement nor the files."""
    if compares_failures(config) and not is_dry_run(config):
        findings = plan.check_files(config.stash[CONFIGURATION], config.stash[SETTINGS])
        config.stash[RUN].facts["baseline"] = _build_baseline(config, plan.list_defects(config, findings))


def _build_baseline(config: pytest.Config, findings: Sequence[Finding] = ()) -> Baseline:
    return Baseline(
        day=datetime.fromtimestamp(config.stash[RUN].started).date().isoformat(),
        entries=config.stash[AGREEMENT].known_failures,
        defects=tuple(to_defect(finding) for finding in findings if finding.rule),
    )


def make_is_new(config: pytest.Config) -> Callable[[Finding], bool]:
    """Return a function that says whether a finding fails ``--fail-on-new``. A risk or a warning never does."""
    entries = Entries(_build_baseline(config))

    def is_new(finding: Finding) -> bool:
        return finding.kind is FindingKind.DEFECT and entries.compare_defect(to_defect(finding)).standing in FAILING

    return is_new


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
    findings = config.stash[DEFECTS]
    items = compare(_build_baseline(config, findings), records)
    return [item for item in items if item.key.rule or item.standing not in (Standing.UNCHECKED, Standing.UNDECIDED)]


def fails_plan(config: pytest.Config) -> bool:
    """Return whether the session is a plan that ``--fail-on-new`` rejects."""
    if DEFECTS not in config.stash:
        return False
    settings = config.stash[SETTINGS]
    return settings.plan and settings.fail_on_new and has_new(compare_plan(config))


def draft_plan(config: pytest.Config) -> str:
    return format_draft(_build_baseline(config), compare_plan(config))


def format_plan_comparison(config: pytest.Config) -> list[str]:
    """Return the last lines of a plan: the comparison, the draft and the result."""
    if not compares_failures(config):
        return []
    items = compare_plan(config)
    lines = ["", *format_items(items, get_width())]
    if draft := draft_plan(config):
        lines += ["", *wrap(ENGLISH("known_draft"), get_width()), "", *draft.splitlines(), ""]

    exit_code = None
    if config.stash[SETTINGS].fail_on_new:
        exit_code = UNSAFE if has_new(items) else SAFE
    return lines + wrap(state_result(ENGLISH, items, exit_code), get_width())
