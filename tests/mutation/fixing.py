"""Lets ``rmqha fix`` repair a detected mistake, or leave a sound configuration alone.

The case's scenarios stand in for the whole gate.
"""

from __future__ import annotations

import tempfile
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.commands.fix import request as fix_request
from pytest_rmqha.commands.fix.runs import NoResult, Runner
from pytest_rmqha.procedures.fix.search import Search
from tests.mutation.judging import PASSED_GATE, Result

# The outcomes, as stored in results.json.
PASSES = "passes"
PASSES_AFTER_DECISION = "passes after a decision"
STILL_FAILS = "still fails"
WORSE = "worse"
UNDECIDED = "undecided"
EMPTY_PATCH = "empty patch"
NEEDLESS_PATCH = "needless patch"


class CaseScenarios:
    """Runs all scenarios of a case, whichever are asked for, and only once on the same files."""

    def __init__(self, runner, workspace, ids):
        self.runner = runner
        self.workspace = workspace
        self.ids = ids
        self.trials = []

    def __call__(self, _ids, subject):
        for revision, trial in self.trials:
            if revision == self.workspace.revision:
                return trial
        trial = self.runner(self.ids, subject)
        self.trials.append((self.workspace.revision, trial))
        return trial


def try_fix(change, result: Result, folder: Path, reports: Path, budget_scale: str) -> Result:
    """Return the result with what the fix has achieved. ``reports`` holds the run that gave ``result``."""
    words = [f"--config={folder}", f"--version={change.line}", f"--budget-scale={budget_scale}"]
    words += [f"--from={manifest.parent}" for manifest in reports.glob("*/manifest.json")]
    request = fix_request.read_request(fix_request.build_parser().parse_args(words))
    earlier = fix_request.read_earlier_run(request)

    with tempfile.TemporaryDirectory(prefix="rmqha-fix-") as scratch:
        workspace, settings = fix_request.make_copy(request, Path(scratch))
        runner = Runner(fix_request.list_run_arguments(request, settings), reports.with_name("fix"), lambda _: None)
        scenarios = CaseScenarios(runner, workspace, change.scenarios)
        if earlier is not None:
            scenarios.trials.append(({}, earlier))
        try:
            found = Search(workspace, request.settings.series, scenarios).run(earlier)
            if result.outcome == PASSED_GATE:
                outcome = NEEDLESS_PATCH if found.revision else EMPTY_PATCH
            else:
                outcome = _judge(found, workspace, scenarios)
        except NoResult:
            return replace(result, fix=UNDECIDED)

    repairs = [*(judged.repair for judged in found.repairs), *found.decisions]
    return replace(result, fix=outcome, fix_rules=" ".join(repair.rule.id for repair in repairs))


def _judge(found, workspace, scenarios):
    if found.comparison.worse:
        return WORSE
    if _has_passed(found.gate):
        return PASSES
    if not found.gate.failures:
        return UNDECIDED
    if not found.decisions:
        return STILL_FAILS

    workspace.check_out(found.decisions[-1].after)
    trial = scenarios((), "with the decisions")
    if _has_passed(trial):
        return PASSES_AFTER_DECISION
    return STILL_FAILS if trial.failures else UNDECIDED


def _has_passed(trial):
    return bool(trial.passed_tests) and trial.is_finished and not trial.failures and not trial.undecided
