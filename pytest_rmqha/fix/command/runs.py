"""Runs ``rmqha verify`` on the private copy of ``rmqha fix``, and reads each result as a ``Trial``."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from pytest_rmqha.agreement.harms import DECISIONS
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.fix.trials import Failure, OpenTest, Trial
from pytest_rmqha.model.findings.finding import START
from pytest_rmqha.model.findings.known_failures import NO_DEFECT_IS_PROVEN
from pytest_rmqha.model.findings.notes import format_count, format_list
from pytest_rmqha.results.model import FAILED, PASSED, SUCCESSFUL, WAIT_CHECKS, Check, Error, Manifest, ScenarioRecord
from pytest_rmqha.results.runs.folder import MANIFEST
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.exit_code import INTERRUPTED
from pytest_rmqha.results.verdict.ranking import list_problems
from pytest_rmqha.scenarios.catalogue import PROMISE, order

OUTPUT = "output.txt"
MAX_IDS = 12
QUOTED_LINES = 12


class NoResult(HarnessError):
    """A run ended without writing a result, as when there is no engine."""

    def __init__(self, message: str, exit_code: int) -> None:
        super().__init__(message)
        self.exit_code = exit_code


@dataclass
class Runner:
    """Gives each run a numbered folder in ``reports``. ``arguments`` are those that all runs share."""

    arguments: Sequence[str]
    reports: Path
    say: Callable[[str], None]
    manifests: dict[Path, Manifest] = field(default_factory=dict)
    """By the ``folder`` of each trial."""
    exit_codes: dict[Path, int] = field(default_factory=dict)

    def __call__(self, ids: Sequence[str], subject: str) -> Trial:
        number = len(self.manifests) + 1
        reports = self.reports / str(number)
        reports.mkdir(parents=True)
        ordered_ids = sorted(ids, key=order)
        selection = format_list(ordered_ids, MAX_IDS) if ids else "the gate"
        self.say(f"run {number}: {selection}, {subject} (output in {reports / OUTPUT})")

        arguments = [*self.arguments, f"--rmq-reports={reports}"]
        if ids:
            arguments.append(f"--rmq-scenario={','.join(ids)}")
        exit_code = _verify(arguments, reports / OUTPUT)
        if exit_code == INTERRUPTED:
            raise KeyboardInterrupt
        files = list(reports.glob(f"*/{MANIFEST}"))
        if not files:
            last_lines = (reports / OUTPUT).read_text(errors="replace").strip().splitlines()[-QUOTED_LINES:]
            raise NoResult("\n".join([f"run {number} has no result. Its output ends with:", *last_lines]), exit_code)

        folder = files[0].parent
        self.manifests[folder] = read_manifest(folder, asked_by=f"run {number}")
        self.exit_codes[folder] = exit_code
        trial = read_trial(self.manifests[folder], folder)
        self.say(f"run {number}: {_summarise(trial)}")
        return trial


def _verify(arguments: Sequence[str], output: Path) -> int:
    """Run the command in a process of its own, which is given the time to remove its stack if this one is stopped."""
    command = [sys.executable, "-P", "-m", "pytest_rmqha.cli", "verify", *arguments]
    with output.open("wb") as log:
        # In a group of its own, it does not get Ctrl-C from the terminal as well, which would abort its clean-up.
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, process_group=0)
    is_interrupted = False
    while process.poll() is None:
        try:
            process.wait()
        except KeyboardInterrupt:
            is_interrupted = True
            process.send_signal(signal.SIGINT)
    return INTERRUPTED if is_interrupted else process.returncode


def _summarise(trial: Trial) -> str:
    if trial.has_failed_to_start:
        return "the stack does not start"
    parts = [f"{format_count(len(trial.passed_tests), 'test')} passed"]
    if trial.failures:
        labels = list(dict.fromkeys(failure.label for failure in trial.failures))
        parts.append(f"failed: {format_list(labels, MAX_IDS)}")
    if trial.undecided:
        undecided = [", ".join(test.ids) for test in trial.undecided]
        parts.append(f"undecided: {format_list(undecided, MAX_IDS)}")
    return "; ".join(parts)


def read_trial(manifest: Manifest, folder: Path) -> Trial:
    """Return the results of a run's promises."""
    promises = [record for record in manifest.scenarios if record.kind == PROMISE]
    failures = []
    passed_checks = set()
    for record in promises:
        if record.outcome == FAILED:
            failures += [failure for failure in _list_failures(record) if not _is_left_to_agreement(failure)]
        names_with_problems = {check.name for check in record.checks if check.outcome != PASSED}
        passed_checks |= {
            (record.nodeid, check.name) for check in record.checks if check.name not in names_with_problems
        }
    if manifest.refused:
        rules = tuple(location.rule for location in manifest.refused_locations if location.rule)
        failures.append(Failure(test="", ids=tuple(manifest.promises[:1]), check=START, rules=rules))

    undecided = [record for record in promises if record.outcome not in (FAILED, *SUCCESSFUL)]
    unstarted = {failure.test for failure in failures if failure.check == START}
    decided = [record for record in promises if record not in undecided and record.nodeid not in unstarted]
    is_cut_short = bool(manifest.not_reached) and not unstarted  # a failed start is the result of every test
    return Trial(
        folder=folder,
        failures=tuple(failures),
        undecided=tuple(OpenTest(record.nodeid, record.ids) for record in undecided),
        passed_tests=frozenset(record.nodeid for record in promises if record.outcome in SUCCESSFUL),
        passed_checks=frozenset(passed_checks),
        decided_ids=frozenset(name for record in decided for name in record.ids),
        has_started=manifest.bring_up_seconds > 0,
        is_finished=not is_cut_short and not manifest.unfinished and manifest.exit_status is not None,
        keepalived_checks=manifest.keepalived_checks,
    )


def _list_failures(record: ScenarioRecord) -> list[Failure]:
    lasting_waits = frozenset(check.name for check in record.checks if _is_lasting_wait(check))
    failures = []
    for problem in list_problems(record):
        if isinstance(problem, Check) and problem.outcome != FAILED:
            continue
        has_own_remedy = isinstance(problem, Check) and bool(problem.fix)
        locations = problem.locations if problem.locations or has_own_remedy else record.locations
        failures.append(
            Failure(
                test=record.nodeid,
                ids=record.ids,
                check=_name_problem(problem),
                rules=tuple(dict.fromkeys(location.rule for location in locations if location.rule)),
                is_safety_failure=problem in record.safety_failures,
                lasting_waits=lasting_waits if _is_lasting_wait(problem) else frozenset(),
            )
        )
    return failures or [Failure(test=record.nodeid, ids=record.ids, check="")]


def _is_left_to_agreement(failure: Failure) -> bool:
    """Return whether it is a loss that RabbitMQ is known for. No edit removes that, and mirrors beat a single copy."""
    return failure.check in {f"{NO_DEFECT_IS_PROVEN}({cause})" for cause in DECISIONS}


def _is_lasting_wait(problem: Check | Error) -> bool:
    """Return whether a client has waited until the fault was repaired."""
    if not isinstance(problem, Check):
        return False
    return problem.name in WAIT_CHECKS and problem.outcome == FAILED and problem.needed_repair


def _name_problem(problem: Check | Error) -> str:
    if isinstance(problem, Check):
        return problem.checker if problem.name == NO_DEFECT_IS_PROVEN else problem.name  # one check for each cause
    return START if problem.stack_not_up else problem.type
