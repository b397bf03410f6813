"""Keeps a variable that the copy lacks from counting against the user; ``variable_gaps`` says what depends on it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from pytest_rmqha.deployment.copy.variable_gaps import VariableGap, find_blamed_variable
from pytest_rmqha.errors import GapInCopy, StackNotUp
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.difference import Difference, DifferenceKind, make_missing_part
from pytest_rmqha.model.findings.finding import ERROR, UNCHECKED, Finding
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.topology import BalancerSpec
from pytest_rmqha.rules.preflight.checker_output import is_about_syntax

WITHOUT_VARIABLE = "haproxy -c, without a variable"
"""The source of an error that an unset variable may have caused."""


def excuse_error(finding: Finding, balancer: BalancerSpec, files: Sequence[ConfigFile]) -> Finding:
    """Return an error of HAProxy as "not checked" if an unset variable may explain it, and any other finding as is."""
    if finding.severity != ERROR or finding.source != "haproxy -c":
        return finding
    variable = find_blamed_variable(finding.place, balancer, files)
    if variable is None:
        return finding
    if is_about_syntax(finding) and finding.place != variable.file.where(variable.line):
        return finding
    text = f"the folder does not set the variable {variable.name}, and HAProxy reports: {finding.text}"
    return replace(finding, severity=UNCHECKED, text=text, source=WITHOUT_VARIABLE)


def require_variables(gaps: Sequence[VariableGap], findings: Sequence[Finding]) -> None:
    """Raise GapInCopy if the test clients depend on an unset variable, or if HAProxy does not start without one."""
    if stopping := [gap for gap in gaps if gap.stops_run]:
        raise _make_error("HAProxy's route to the brokers depends on a variable that the folder does not set", stopping)
    for finding in findings:
        if finding.source == WITHOUT_VARIABLE:
            raise _make_error(finding.text, gaps)


@contextmanager
def excusing_start(gaps: Sequence[VariableGap]) -> Iterator[None]:
    """Raise GapInCopy if only HAProxy's process or the VIP is lacking, and an unset variable may be the reason.

    keepalived's check can ask HAProxy for any page or backend, also for one that no promise uses.
    """
    try:
        yield
    except StackNotUp as error:
        suspects = [gap for gap in gaps if not gap.is_informative]
        if suspects and error.symptoms == (Symptom.HAPROXY,):
            reason = f"the balancers do not come up, perhaps for want of a variable: {error.args[0]}"
            raise _make_error(reason, suspects) from error
        raise


def list_missing_variables(gaps: Iterable[VariableGap]) -> list[Difference]:
    """Return the variables on which a promise depends."""
    parts = []
    for gap in gaps:
        if gap.affects_promises:
            parts.append(make_missing_part(DifferenceKind.VARIABLE, gap.variable.name, gap.location))
    return list(dict.fromkeys(parts))


def _make_error(message: str, gaps: Iterable[VariableGap]) -> GapInCopy:
    return GapInCopy(message, dict.fromkeys(gap.location for gap in gaps))
