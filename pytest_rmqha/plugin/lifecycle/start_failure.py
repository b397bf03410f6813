"""Decides what is to blame when the stack does not start, and ranks the suspect lines of the user's files."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.checkers.time_limits import explain_overload
from pytest_rmqha.errors import (
    BudgetSpent,
    DefinitionsRejected,
    InvariantNotUpheld,
    NoVerdict,
    StackNotUp,
)
from pytest_rmqha.execution.overload import CpuMonitor, raise_if_out_of_memory
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.rules.engine.stack_check import check_stack
from pytest_rmqha.scenarios.diagnosis import add_diagnosis
from pytest_rmqha.settings.settings import Settings

MAX_LINT_FINDINGS = 2


def explain_start_failure(stack: ManagedStack, settings: Settings, error: StackNotUp, bring_up_cpu: CpuMonitor) -> None:
    """Raise what a failed bring-up means: no verdict on a starved machine, or a failure of the user's files.

    On the reference configuration it remains an error of the harness, which only gets a diagnosis.
    """
    raise_if_out_of_memory(stack.cluster.nodes, error)

    # A program that exits ends bring-up at once, however busy the machine is.
    overload = bring_up_cpu.describe_overload() if _has_timed_out(error) else ""
    if overload:
        raise NoVerdict(explain_overload(overload, error.args[0])) from error
    if settings.is_reference:
        add_diagnosis(stack, error)
        return

    if isinstance(error, DefinitionsRejected):
        raise blame_configuration(error, findings=(), diagnosis=Diagnosis()) from None
    without_vip = replace(stack.topology, vip=None)
    findings = check_stack(without_vip, stack.config_files, settings.version, stack.imported)
    raise blame_configuration(error, findings, stack.diagnose(error.symptoms, error.hosts)) from error


def _has_timed_out(error: StackNotUp) -> bool:
    return isinstance(error.__context__, BudgetSpent)


def blame_configuration(error: StackNotUp, findings: Sequence[Finding], diagnosis: Diagnosis) -> InvariantNotUpheld:
    """Turn a failed bring-up into a failure of the user's configuration.

    ``findings`` come from the linter, which reads only the files. The ``diagnosis`` starts from the observed symptoms.
    """
    lint_findings = [finding for finding in findings if finding.file not in diagnosis.cleared]
    error_positions = {location.position for location in error.locations}
    suspects = [location for location in diagnosis.locations if location.position not in error_positions]

    failure = InvariantNotUpheld(f"this configuration does not come up: {error.args[0]}")
    news = tuple(finding for finding in diagnosis.findings if not (error.reason and error.reason in finding))
    failure.findings = error.findings + news
    if _has_timed_out(error):  # a program that exits gives its own reason, which its symptom does not tell
        failure.symptoms = error.symptoms
    failure.stack_not_up = True
    ranked = _rank_locations(error, suspects, lint_findings)
    failure.locations = tuple(_add_rule(location, diagnosis) for location in ranked)
    return failure


def _add_rule(location: Location, diagnosis: Diagnosis) -> Location:
    """Give a line that a program has named the remedy of a rule that blames it too."""
    for suspect in diagnosis.locations:
        if location.is_reported and suspect.rule and suspect.position == location.position:
            return replace(suspect, is_reported=True)
    return location


def _rank_locations(error: StackNotUp, suspects: Sequence[Location], findings: Sequence[Finding]) -> Iterator[Location]:
    """Yield the lines to look at, the most likely cause first.

    A finding of the linter may be unrelated to the failure, so it only words a line that the diagnosis suspects.
    """
    # First what the program has named itself, and then the lines on which the linter and the diagnosis agree.
    yield from (location for location in error.locations if location.is_reported)
    confirmed: list[Finding] = []
    for finding in findings:
        suspect = _find_suspect_at(finding, suspects)
        if suspect and len(confirmed) < MAX_LINT_FINDINGS:
            confirmed.append(finding)
            yield replace(suspect, text=finding.text, why="", subject="")

    # Then the other lines of the error, and the rest of the diagnosis.
    yield from (location for location in error.locations if not location.is_reported)
    for suspect in suspects:
        if not any(_is_at(finding, suspect) for finding in confirmed):
            yield suspect


def _find_suspect_at(finding: Finding, suspects: Sequence[Location]) -> Location | None:
    for suspect in suspects:
        if _is_at(finding, suspect):
            return suspect
    return None


def _is_at(finding: Finding, location: Location) -> bool:
    """Return whether both name the same line. The location's path begins in the user's folder."""
    is_same_file = f"/{finding.file}".endswith(f"/{location.file}")
    line = location.line or 0  # a finding about a whole file has line 0
    return is_same_file and finding.line == line
