"""Builds the lines with which a session ends: its plan, or the summary of its run."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import pytest

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.text_layout import get_width
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.queues.limit import describe_excess
from pytest_rmqha.plugin.collection import resumed_run
from pytest_rmqha.plugin.collection.experiments import group_by_experiment
from pytest_rmqha.plugin.collection.uncollected import list_collection_errors
from pytest_rmqha.plugin.lifecycle import ending
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.planning import plan, redundancy
from pytest_rmqha.plugin.planning.agreement import wants_only_answer
from pytest_rmqha.plugin.planning.upgrade_blockers import format_blockers, list_blockers
from pytest_rmqha.plugin.stash import (
    ACCEPTED,
    ASSESSMENT,
    CHOSEN,
    CONFIGURATION,
    DEFECTS,
    DESELECTED,
    FINDINGS,
    ORDINARY,
    RUN,
    SETTINGS,
    get_verbosity,
    is_dry_run,
    list_planned_tests,
)
from pytest_rmqha.report.terminal.final_line import format_final_lines
from pytest_rmqha.report.terminal.findings import format_problems
from pytest_rmqha.report.terminal.summary import count_deselected, format_deselected, format_summary
from pytest_rmqha.results.runs.manifest import DOCUMENT
from pytest_rmqha.results.verdict.assessment import Assessment, RunVerdict

COLOURS = {
    RunVerdict.SAFE: "green",
    RunVerdict.CONDITIONS: "green",
    RunVerdict.NOT_SAFE: "red",
    RunVerdict.UNDECIDED: "red",
    RunVerdict.INCOMPLETE: "yellow",
}


class Summary(NamedTuple):
    """The lines of a summary. The ``conclusion`` is the final line of a run or, in a plan, why its run would fail."""

    body: list[str]
    conclusion: list[str]
    colour: str


def has_summary(config: pytest.Config) -> bool:
    chosen = config.stash.get(CHOSEN, [])
    is_refused = bool(chosen) and ACCEPTED not in config.stash  # the usage error says why
    return not is_refused and bool(chosen or config.stash.get(ORDINARY, []) or config.stash.get(DESELECTED, []))


def build_summary(config: pytest.Config) -> Summary:
    """Return the summary of the run, or else the plan."""
    assessment = config.stash.get(ASSESSMENT, None)
    if assessment is None:
        blockers = format_blockers(list_blockers(config)) if is_dry_run(config) else []
        return Summary(_format_plan(config), [*blockers, *predict_problems(config)], "red")
    body = resumed_run.format_earlier_problems(config) + _format_run(config, assessment)
    conclusion = [body.pop()] if format_final_lines(assessment) else []
    return Summary(body, conclusion, COLOURS[assessment.verdict])


def write_lines(reporter: pytest.TerminalReporter, lines: Sequence[str], colour: str | None = None) -> None:
    """Write the lines with secrets masked."""
    markup = {"bold": True, colour: True} if colour else {}
    for line in lines:
        reporter.write_line(clean(line), **markup)


def _format_plan(config: pytest.Config) -> list[str]:
    stash = config.stash
    findings = stash.get(DEFECTS, [])
    deselected = stash[DESELECTED]
    verbose = get_verbosity(config) > 0
    tests = list_planned_tests(config) if is_dry_run(config) else []
    planned = group_by_experiment(tests)

    lines = format_problems(findings, verbose=verbose, folder=stash[SETTINGS].own_files)
    estimates = ending.load_estimates(config, tests)
    lines += plan.format_plan(planned, stash[SETTINGS], estimates, verbose=verbose)
    lines += plan.advise_workers(config, planned, estimates)
    lines += resumed_run.format_earlier_problems(config)
    if verbose or not planned:
        lines += format_deselected(deselected)
    else:
        lines += count_deselected(deselected)
    return lines


def predict_problems(config: pytest.Config) -> list[str]:
    """Return the last lines of a plan whose run would fail or be refused."""
    failure = redundancy.predict_failure(config) if is_dry_run(config) else ""
    findings = config.stash.get(FINDINGS, [])
    refusal = plan.predict_refusal(findings, config.stash[SETTINGS])
    files = config.stash.get(CONFIGURATION, None)
    excess = describe_excess(files.queue_count) if files else []
    return [*failure.splitlines(), *refusal.splitlines(), *excess, *_describe_collection_errors(config)]


def _describe_collection_errors(config: pytest.Config) -> list[str]:
    errors = list_collection_errors(config)
    if not errors or not is_dry_run(config):
        return []
    return [f"This plan is incomplete. Correct the {format_count(len(errors), 'collection error')} above."]


def _format_run(config: pytest.Config, assessment: Assessment) -> list[str]:
    manifest = assessment.manifest
    lines = [f"ENDED: {manifest.ended_by}"] if manifest.ended_by else []
    unreached_ids: list[str] = []
    for item in config.stash[CHOSEN]:
        if item.nodeid in manifest.not_reached:
            unreached_ids += item.stash[MARKS].ids
    if unreached_ids and not wants_only_answer(config):  # the answer comes first, and the final line counts them
        lines.append(f"not reached: {' '.join(dict.fromkeys(unreached_ids))}")

    document = config.stash[RUN].folder / DOCUMENT
    here = config.invocation_params.dir
    short_path = document.relative_to(here) if document.is_relative_to(here) else document
    verbose = get_verbosity(config) > 0
    return lines + format_summary(assessment, short_path if document.is_file() else None, get_width(), verbose=verbose)
