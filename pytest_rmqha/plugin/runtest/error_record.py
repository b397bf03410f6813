"""Turns the exception that has ended a test into its outcome, and into the ``Error`` that the manifest stores."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.waiting import format_error
from pytest_rmqha.errors import (
    DiagnosedError,
    HarnessError,
    InvariantNotUpheld,
    NoVerdict,
    get_further_errors,
)
from pytest_rmqha.model.findings.verdict import CLEANS_UP
from pytest_rmqha.plugin.runtest.error_origin import name_origin
from pytest_rmqha.results.checks import to_check
from pytest_rmqha.results.model import (
    FAILED,
    HARNESS,
    PASSED,
    SKIPPED,
    UNDECIDED,
    Error,
)

MAX_MESSAGE = 2000
"""Characters of an error message that are stored. The first line of an arbitrary exception can be of any length."""


def to_error(error: BaseException) -> Error:
    further = get_further_errors(error)
    record = replace(_describe(error), further_errors=tuple(map(_first_line, further)))
    if not isinstance(error, DiagnosedError):
        return record
    others = [_describe(other) for other in further.values()]
    return replace(
        record,
        further_checks=tuple(map(_name_further_check, further.values())),
        further_locations=tuple(other.locations for other in others),
        further_subjects=tuple(other.subject for other in others),
        further_kinds=tuple(other.kinds for other in others),
    )


def _describe(error: BaseException) -> Error:
    """Return the record of the error itself, without those that were attached to it."""
    name = type(error).__name__
    if not isinstance(error, DiagnosedError):
        message = format_error(error) if str(error) else ""
        return Error(name, _first_line(message), kinds=_list_kinds(error))
    return Error(
        type=name,
        message=_first_line(error.args[0] if error.args else ""),
        locations=tuple(error.locations),
        findings=tuple(clean(finding) for finding in error.findings),
        stack_not_up=error.stack_not_up,
        known_defects=error.known_defects,
        check=to_check(error.verdicts[0]).name if error.verdicts else error.check,
        blames_machine=error.blames_machine,
        is_failed_recovery=error.is_failed_recovery,
        subject=error.subject,
        symptoms=tuple(map(str, error.symptoms)),
        kinds=_list_kinds(error),
    )


def _list_kinds(error: BaseException) -> tuple[str, ...]:
    """Return what identifies a failure of the stack. One that no check names is known by its statement."""
    if isinstance(error, DiagnosedError) and (error.check or error.verdicts):
        return error.kinds
    is_failure = isinstance(error, AssertionError | pytest.fail.Exception)
    origin = name_origin(error) if is_failure else ""
    return (origin,) if origin else ()


def _name_further_check(error: BaseException) -> str:
    """Return "" for an error of the harness, and for failed checks, whose subjects a name cannot hold."""
    if not isinstance(error, InvariantNotUpheld) or error.verdicts:
        return ""
    return error.check or CLEANS_UP


def _first_line(message: object) -> str:
    lines = clean(str(message)).strip().splitlines()
    return lines[0][:MAX_MESSAGE] if lines else ""


def classify(error: BaseException | None) -> str:
    """Return the outcome for an exception. An assertion is a failure of the stack; anything else is a harness error."""
    if error is None:
        return PASSED
    if isinstance(error, NoVerdict):
        return UNDECIDED
    if isinstance(error, pytest.skip.Exception):
        return SKIPPED
    if isinstance(error, AssertionError | pytest.fail.Exception) and not isinstance(error, HarnessError):
        return FAILED
    return HARNESS
