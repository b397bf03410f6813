"""Classifies a run of the gate on one case, from the run's manifest and output."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

from pytest_rmqha.base.text.location import format_locations
from pytest_rmqha.report.terminal.final_line import format_final_lines, name_result
from pytest_rmqha.results.migrations.chain import parse_manifest
from pytest_rmqha.results.model import FAILED, PASSED, Check, Error, ScenarioRecord
from pytest_rmqha.results.verdict.assessment import RunVerdict, assess
from pytest_rmqha.results.verdict.open_items import OpenReason
from pytest_rmqha.scenarios.catalogue import Trait, find_ids

# The outcomes, as stored in results.json.
CAUGHT = "caught"
OTHER_FAILURE = "red for another reason"
NO_VERDICT = "no verdict"
MISSED = "missed"
REFUSED = "refused by the preflight"
PASSED_GATE = "green"
FALSE_ALARM = "FALSE ALARM"
EXPECTED_OUTCOMES = (CAUGHT, REFUSED, PASSED_GATE)
"""After these, the case also goes to ``rmqha fix``."""
# The outcomes of that command which fail the benchmark. ``fixing`` has the others.
WORSE_AFTER_FIX = "worse"
NEEDLESS_PATCH = "needless patch"

MAX_MESSAGE_LENGTH = 900
_REFUSAL = re.compile(r"(\S+?):(\d+): error: ")  # "haproxy.cfg:21: error: "
"""A configuration that is refused during collection leaves no manifest, only this compiler-style output."""


@dataclass(frozen=True)
class Result:
    """The result of one case, as stored in results.json.

    - ``change`` is the id of the case, and ``ran`` has the ids of the scenarios that ran.
    - ``line`` is the deciding failure message, and ``id`` its scenario.
    - ``blamed`` is the file, line number and text of that failure's first suspect.
    - ``preflight`` is whether the preflight reported anything, or None if the run ended before it.
    - ``preflight_said`` is the preflight's first report.
    - ``commit``, ``commit_note`` and ``files_digest`` say what was measured; see provenance.py.
    - ``fix`` is what the edits of ``rmqha fix`` have achieved on a detected mistake, and ``fix_rules`` has their ids.
    - Only a sound case has a ``verdict``, with the promises that ``failed`` or are ``undecided``.
    - ``shared_stack`` names the stack that such a case has shared with others; see together.py.
    """

    change: str
    outcome: str
    id: str = ""
    measure: str = ""
    value: str = ""
    budget: str = ""
    line: str = ""
    preflight: bool | None = None
    preflight_said: str = ""
    seconds: float = 0.0
    ran: tuple[str, ...] = field(default=())
    commit: str = ""
    commit_note: str = ""
    files_digest: str = ""
    blamed: tuple[str, int | None, str] | None = None
    fix: str = ""
    fix_rules: str = ""
    verdict: str = ""
    failed: Sequence[str] = ()
    undecided: Sequence[str] = ()
    shared_stack: str = ""

    @property
    def is_partial_pass(self) -> bool:
        """Return whether a sound case has passed some scenarios, but has no verdict of a whole gate."""
        return self.outcome == PASSED_GATE and not self.verdict

    def as_dict(self) -> dict[str, Any]:
        fields = asdict(self)
        if not self.verdict:
            del fields["verdict"], fields["failed"], fields["undecided"]
        if not self.shared_stack:
            del fields["shared_stack"]
        return fields


def _list_failures(record: ScenarioRecord) -> Sequence[Check | Error]:
    """Return the failed checks of a test, or else the error that ended it."""
    checks = [check for check in record.checks if check.outcome == FAILED and not check.accepted]
    if not checks and record.exception:
        return [record.exception]
    return checks


def _format_headline(problem: Check | Error) -> str:
    return f"BROKEN {problem.checker}: {problem.summary}" if isinstance(problem, Check) else problem.summary


def _format_quantity(number: float | None, unit: str) -> str:
    if number is None:
        return ""
    return f"{number:g} {unit}".strip()


def _build_result(
    change: str, outcome: str, record: ScenarioRecord, problem: Check | Error, ran: tuple[str, ...]
) -> Result:
    message = _format_headline(problem) + format_locations(problem.locations)
    blamed = None
    if problem.locations:
        suspect = problem.locations[0]
        blamed = (suspect.file, suspect.line, suspect.text)

    result = Result(change, outcome, id=record.ids[0], line=message[:MAX_MESSAGE_LENGTH], ran=ran, blamed=blamed)
    if isinstance(problem, Error):
        return replace(result, measure=problem.type)
    value = _format_quantity(problem.value, problem.unit)
    budget = _format_quantity(problem.limit, problem.unit)
    return replace(result, measure=problem.checker, value=value, budget=budget)


def judge_mutant(change: str, expected_failure: str, manifest: Mapping[str, Any] | None, output: str) -> Result:
    """Classify the run of a mutant.

    It is caught only if a test failed with a message that matches ``expected_failure``. A harness error never counts.
    """
    if manifest is None or not manifest["scenarios"]:
        return _judge_early_exit(change, output)
    # The benchmark counts what faults show, and not the promise that repeats the plan.
    of_plan = find_ids(Trait.PROVEN_DEFECTS)
    records = [record for record in parse_manifest(manifest).scenarios if of_plan.isdisjoint(record.ids)]
    ids: list[str] = []
    failures = []
    for record in records:
        ids += record.ids
        if record.outcome == FAILED:
            failures += [(record, problem) for problem in _list_failures(record)]
    ran = tuple(dict.fromkeys(ids))

    for record, problem in failures:
        if re.search(expected_failure, _format_headline(problem)):
            return _build_result(change, CAUGHT, record, problem, ran)
    if failures:
        record, problem = failures[0]
        return _build_result(change, OTHER_FAILURE, record, problem, ran)
    for record in records:
        if record.outcome not in (PASSED, FAILED):
            problem = record.exception or Error("", record.outcome)
            return _build_result(change, NO_VERDICT, record, problem, ran)

    if manifest.get("unfinished") or manifest.get("not_reached"):
        return Result(change, NO_VERDICT, line=output.strip()[-MAX_MESSAGE_LENGTH:], ran=ran)
    return Result(change, MISSED if ran else NO_VERDICT, ran=ran)


def judge_sound(change: str, manifest: Mapping[str, Any] | None, output: str, required: Iterable[str] = ()) -> Result:
    """Classify a whole gate on a sound stack. It must be SAFE, with or without conditions, and run ``required``."""
    if manifest is None or not manifest["scenarios"]:
        result = _judge_early_exit(change, output)
        return replace(result, outcome=FALSE_ALARM) if result.outcome == REFUSED else result

    run = parse_manifest(manifest)
    assessment = assess(run)
    outcomes = {RunVerdict.SAFE: PASSED_GATE, RunVerdict.CONDITIONS: PASSED_GATE, RunVerdict.NOT_SAFE: FALSE_ALARM}
    undecided = assessment.find_open(OpenReason.UNDECIDED)
    ids: list[str] = []
    for record in run.scenarios:
        ids += record.ids
    result = Result(
        change=change,
        outcome=outcomes.get(assessment.verdict, NO_VERDICT),
        line=" ".join(format_final_lines(assessment))[:MAX_MESSAGE_LENGTH],
        ran=tuple(dict.fromkeys(ids)),
        verdict=name_result(assessment.verdict),
        failed=assessment.failed,
        undecided=undecided.ids if undecided else (),
    )

    not_run = [scenario_id for scenario_id in required if scenario_id not in result.ran]
    if not_run and result.outcome == PASSED_GATE:
        return replace(result, outcome=NO_VERDICT, line=f"did not run: {' '.join(not_run)}")
    return result


def with_preflight(result: Result, manifest: Mapping[str, Any] | None) -> Result:
    """Return the result with the preflight's first report added."""
    if result.outcome == REFUSED:
        return replace(result, preflight=True, preflight_said=result.line)
    if manifest is None or "preflight" not in manifest:
        return result
    for line in manifest["preflight"]:
        if ": warning: " in line:
            return replace(result, preflight=True, preflight_said=line[:MAX_MESSAGE_LENGTH])
    return replace(result, preflight=False, preflight_said="")


def _judge_early_exit(change: str, output: str) -> Result:
    """Classify a session that ended before any scenario ran."""
    message = _find_error_message(output)
    if "before anything was started" not in output:
        return Result(change, NO_VERDICT, line=message)

    blamed = None
    if refusal := _REFUSAL.search(message):
        file, line_number = refusal.groups()
        blamed = (file, int(line_number), "")
    return Result(change, REFUSED, measure="configuration refused", line=message, blamed=blamed)


def _find_error_message(output: str) -> str:
    """Return the first configuration error, or else pytest's first errors, or else the end of the output."""
    lines = output.splitlines()
    for line in lines:
        if ": error: " in line:
            return line.strip()[:MAX_MESSAGE_LENGTH]
    errors = [line for line in lines if line.startswith(("ERROR", "Exit:", "!", "E ")) or "expected" in line]
    if errors:
        return " ".join(errors[:3])[:MAX_MESSAGE_LENGTH]
    return output.strip()[-MAX_MESSAGE_LENGTH:]


def load_manifest(reports: Path, without: str = "") -> Mapping[str, Any] | None:
    """Return the manifest of the run in a reports folder, with the temporary path ``without`` removed."""
    files = sorted(reports.glob("*/manifest.json"))
    if not files:
        return None
    text = files[-1].read_text(encoding="utf-8")
    return json.loads(text.replace(without, ""))
