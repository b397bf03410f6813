"""Lets ``rmqha fix`` repair a detected mistake, or leave a sound configuration alone.

The case's scenarios stand in for the whole gate.
"""

from __future__ import annotations

import os
import tempfile
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.deployment.shipped import reference_agreement
from pytest_rmqha.fix.command import request as fix_request
from pytest_rmqha.fix.command.runs import NoResult, Runner
from pytest_rmqha.fix.decisions import WITH_DECISIONS
from pytest_rmqha.fix.proof import Proof
from pytest_rmqha.fix.search import Search
from tests.mutation.judging import NEEDLESS_PATCH, PASSED_GATE, WORSE_AFTER_FIX, Result
from tests.mutation.mutant import write_reference

# The outcomes, as stored in results.json.
PASSES = "passes"
RESTORES_REFERENCE = "restores the reference"
PASSES_AFTER_DECISION = "passes after a decision"
STILL_FAILS = "still fails"
UNDECIDED = "undecided"
EMPTY_PATCH = "empty patch"


class ReferenceRestored(Exception):
    """The patched files are the reference, on which the control has passed every scenario of the case."""


class CaseScenarios:
    """Runs all scenarios of a case, whichever are asked for, and only once on the same files."""

    def __init__(self, runner, workspace, change):
        self.runner = runner
        self.workspace = workspace
        self.change = change
        self.trials = []

    def __call__(self, _ids, subject):
        # The mutant's run stopped at its first failure, so it cannot show whether a patch has made anything worse.
        has_tested_patch = any(revision for revision, _ in self.trials)
        for revision, trial in reversed(self.trials):
            stopped_early = not revision and not trial.is_finished
            if revision == self.workspace.revision and not (stopped_early and has_tested_patch):
                return trial
        if describe_files(self.workspace.folder) == describe_reference(self.change.series):
            raise ReferenceRestored(subject)
        trial = self.runner(self.change.scenarios, subject)
        self.trials.append((self.workspace.revision, trial))
        return trial


def describe_files(folder):
    """Return the content of each file by name, and whether it is executable."""
    files = [file for file in folder.rglob("*") if file.is_file()]
    return {file.relative_to(folder): (file.read_bytes(), os.access(file, os.X_OK)) for file in files}


def describe_reference(line):
    with tempfile.TemporaryDirectory() as scratch:
        return describe_files(write_reference(line, Path(scratch) / "reference"))


def try_fix(change, result: Result, folder: Path, reports: Path, budget_scale: str) -> Result:
    """Return the result with what the fix has achieved. ``reports`` holds the run that gave ``result``."""
    words = [f"--config={folder}", f"--version={change.series}", f"--budget-scale={budget_scale}"]
    words.append(f"--agreement={reference_agreement()}")
    words += [f"--from={manifest.parent}" for manifest in reports.glob("*/manifest.json")]
    request = fix_request.read_request(fix_request.build_parser().parse_args(words))
    earlier = fix_request.read_earlier_run(request)

    with tempfile.TemporaryDirectory(prefix="rmqha-fix-") as scratch:
        workspace, settings = fix_request.make_copy(request, Path(scratch))
        runner = Runner(fix_request.list_run_arguments(request, settings), reports.with_name("fix"), lambda _: None)
        scenarios = CaseScenarios(runner, workspace, change)
        if earlier is not None:
            scenarios.trials.append(({}, earlier))
        search = Search(workspace, request.settings.series, scenarios, fix_request.list_predicting_rules(request))
        if result.outcome == PASSED_GATE:  # without a failure, only the files or a prediction can justify an edit
            repairs = [judged.repair for judged in search.plan().repairs]
            outcome = NEEDLESS_PATCH if repairs else EMPTY_PATCH
            return replace(result, fix=outcome, fix_rules=_list_rules(repairs))
        try:
            search_result = search.run(earlier)
        except ReferenceRestored as restored:
            outcome = PASSES_AFTER_DECISION if WITH_DECISIONS in restored.args else RESTORES_REFERENCE
            return replace(result, fix=outcome, fix_rules=_list_rules(search.draft.repairs))
        except NoResult:
            return replace(result, fix=UNDECIDED)

    repairs = [*(judged.repair for judged in search_result.repairs), *search_result.decisions]
    return replace(result, fix=_judge(search_result), fix_rules=_list_rules(repairs))


def _list_rules(repairs):
    return " ".join(repair.rule.id for repair in repairs)


def _judge(result):
    if result.comparison.worse or any(judged.proof is Proof.MADE_WORSE for judged in result.dropped):
        return WORSE_AFTER_FIX
    if _has_passed(result.gate):
        return PASSES
    if not result.gate.failures:
        return UNDECIDED
    if not result.decisions:
        return STILL_FAILS

    effect = result.decision_effect
    if effect.remaining or effect.caused:
        return STILL_FAILS
    return UNDECIDED if effect.undecided else PASSES_AFTER_DECISION


def _has_passed(trial):
    return bool(trial.passed_tests) and trial.is_finished and not trial.failures and not trial.undecided
