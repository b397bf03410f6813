"""Builds the lines with which a session ends: its plan, or the summary of its run."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import pytest

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.text_layout import get_width
from pytest_rmqha.model.queues.limit import describe_excess
from pytest_rmqha.plan.output import outlook
from pytest_rmqha.plan.output.experiments import advise_workers, format_experiments
from pytest_rmqha.plan.output.faults import format_short_plan
from pytest_rmqha.plan.plan import Plan
from pytest_rmqha.plugin.collection import resumed_run
from pytest_rmqha.plugin.inputs import wants_only_answer
from pytest_rmqha.plugin.parallel import sizing
from pytest_rmqha.plugin.stash import (
    ACCEPTED,
    ASSESSMENT,
    PLAN,
    RUN,
    SETTINGS,
    get_forecast,
    get_verbosity,
    is_command_output,
    is_dry_run,
    list_scenario_tests,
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
    """Return whether any test was planned or deselected. After a refusal, the usage error says all."""
    plan = config.stash.get(PLAN, None)
    if plan is None or (plan.scenario_tests and ACCEPTED not in config.stash):
        return False
    return bool(plan.tests or config.stash[RUN].deselected)


def has_plan(config: pytest.Config) -> bool:
    """Return whether the session was asked for a plan, and has tests that need a stack."""
    return get_forecast(config) is not None and config.stash[SETTINGS].plan


def format_short_answer(config: pytest.Config) -> list[str]:
    """Return the whole output of a plan that prints only its answer to a pull request. Any other session gets none."""
    forecast = get_forecast(config)
    if forecast is None or not has_plan(config) or not forecast.inputs.files.own:
        return []
    is_short = wants_only_answer(config) and config.stash[PLAN].can_run
    return outlook.format_short_answer(forecast) if is_short else []


def build_summary(config: pytest.Config) -> Summary:
    """Return the summary of the run, or else the plan."""
    assessment = config.stash.get(ASSESSMENT, None)
    if assessment is None:
        return _summarise_plan(config, config.stash[PLAN])
    body = resumed_run.format_earlier_problems(config) + _format_run(config, assessment)
    conclusion = [body.pop()] if format_final_lines(assessment) else []
    return Summary(body, conclusion, COLOURS[assessment.verdict])


def write_lines(reporter: pytest.TerminalReporter, lines: Sequence[str], colour: str | None = None) -> None:
    """Write the lines with secrets masked."""
    markup = {"bold": True, colour: True} if colour else {}
    for line in lines:
        reporter.write_line(clean(line), **markup)


def _summarise_plan(config: pytest.Config, plan: Plan) -> Summary:
    earlier_problems = resumed_run.format_earlier_problems(config)
    if not is_dry_run(config):  # no scenario was left to run
        excess = describe_excess(plan.inputs.files.queue_count) if plan.inputs else []
        return Summary([*earlier_problems, *format_deselected(plan.deselected)], excess, "red")

    verbose = get_verbosity(config) > 0
    advice = _advise_workers(config, plan)
    if plan.forecast and is_command_output(config) and not verbose:
        body = [*format_short_plan(plan, plan.forecast, get_width()), *advice, *earlier_problems]
    else:
        findings = plan.forecast.findings if plan.forecast else ()
        replacements = plan.forecast.replacements if plan.forecast else ()
        body = format_problems(findings, verbose=verbose, folder=plan.settings.own_files, replacements=replacements)
        body += [*format_experiments(plan, verbose=verbose), *advice, *earlier_problems]
        body += format_deselected(plan.deselected) if verbose or not plan.tests else count_deselected(plan.deselected)
    return Summary(body, [*outlook.format_blockers(plan), *outlook.list_obstacles(plan)], "red")


def _advise_workers(config: pytest.Config, plan: Plan) -> list[str]:
    """Return a line with the ``-n`` to use. The engine is asked for its size only if the run could use workers."""
    settings = plan.settings
    if not settings.plan or plan.most_shards == 1 or not sizing.accepts_workers(config, settings):
        return []
    return advise_workers(plan, sizing.count_advisable_stacks(settings))


def _format_run(config: pytest.Config, assessment: Assessment) -> list[str]:
    manifest = assessment.manifest
    lines = [f"ENDED: {manifest.ended_by}"] if manifest.ended_by else []
    unreached_ids: list[str] = []
    for test in list_scenario_tests(config):
        if test.nodeid in manifest.not_reached:
            unreached_ids += test.marks.ids
    if unreached_ids and not wants_only_answer(config):  # the answer comes first, and the final line counts them
        lines.append(f"not reached: {' '.join(dict.fromkeys(unreached_ids))}")

    document = config.stash[RUN].folder / DOCUMENT
    here = config.invocation_params.dir
    short_path = document.relative_to(here) if document.is_relative_to(here) else document
    verbose = get_verbosity(config) > 0
    return lines + format_summary(assessment, short_path if document.is_file() else None, get_width(), verbose=verbose)
