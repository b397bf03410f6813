"""Prints the cause of each failure when it happens. The summary repeats it with all suspect lines."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import TypedDict

import pytest

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.text_layout import get_width, wrap
from pytest_rmqha.errors import RecordedNote
from pytest_rmqha.results.model import FAILED, ScenarioRecord
from pytest_rmqha.results.verdict.problems import collect_test_problems

CAUSES = "rmqha_causes"
"""An attribute of a test's report. It holds only plain values, so that it travels from a pytest-xdist worker."""
NOTES = "rmqha_notes"
"""Another such attribute, with the notes of an error whose traceback is not shown."""

KNOWN = "a known failure"
DETAIL_INDENT = "  "
CONTINUATION_INDENT = "    "


class _ReportedProblem(TypedDict):
    """One problem of a test, in the plain values that its report can carry. ``ids`` is the test's label."""

    ids: str
    outcome: str
    message: str
    details: list[str]


def label_test(record: ScenarioRecord) -> str:
    """Return the scenarios of a test, such as "N1 V11" or "R9 step 2"."""
    ids = " ".join(record.ids)
    return f"{ids} step {record.upgrade.number}" if record.upgrade else ids


def attach_causes(report: pytest.TestReport, record: ScenarioRecord, *, is_known: bool = False) -> None:
    """Attach each problem's message, findings and first suspect, masked: only this process may know the secrets."""
    if is_known:
        known = _ReportedProblem(ids=label_test(record), outcome=FAILED, message=KNOWN, details=[])
        setattr(report, CAUSES, [known])
        return
    causes = []
    for problem in collect_test_problems(record):
        details = list(problem.findings)
        if problem.locations:
            suspect = problem.locations[0]
            is_described = bool(suspect.why) and suspect.why in problem.message
            details.append(f"see {suspect.position if is_described else suspect}")
        cause = _ReportedProblem(
            ids=label_test(record),
            outcome="has an undecided check" if problem.is_undecided_part else problem.result,
            message=clean(problem.message),
            details=[clean(detail) for detail in details],
        )
        causes.append(cause)
    setattr(report, CAUSES, causes)


def list_unrecorded_notes(error: BaseException) -> list[str]:
    return [clean(note) for note in getattr(error, "__notes__", ()) if not isinstance(note, RecordedNote)]


class CausePrinter:
    """A plugin for the process that owns the terminal. ``hidden`` keeps the status line off it during a block."""

    def __init__(self, config: pytest.Config, hidden: Callable[[], AbstractContextManager[None]]) -> None:
        self._config = config
        self._hidden = hidden
        self._first_ids: dict[tuple[str, ...], str] = {}  # the scenarios for which each cause was printed in full
        self._printed: set[tuple[str, str]] = set()  # labels and messages

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Print the causes that no earlier phase or test of the same scenario has reported."""
        causes: list[_ReportedProblem] = getattr(report, CAUSES, [])
        indent_by_text: dict[str, str] = {}  # a text that several causes share is printed once
        for cause in causes:
            key = (cause["ids"], cause["message"])
            if key not in self._printed:
                self._printed.add(key)
                indent_by_text |= self._describe_once(cause)

        for note in getattr(report, NOTES, ()):
            indent_by_text[note] = DETAIL_INDENT

        lines: list[str] = []
        for text, indent in indent_by_text.items():
            lines += wrap(text, get_width(), first=indent, rest=CONTINUATION_INDENT)
        if lines:
            self._write(lines)

    def _describe_once(self, cause: _ReportedProblem) -> dict[str, str]:
        """Return the texts of a cause with their indents. If it was described before, only refer to that."""
        heading = f"{cause['ids']} {cause['outcome']}"
        content = (cause["message"], *cause["details"])
        earlier_ids = self._first_ids.get(content)
        if earlier_ids and cause["message"] != KNOWN:
            return {f"{heading}: same cause as {earlier_ids}": ""}
        self._first_ids[content] = cause["ids"]
        indent_by_text = {f"{heading}: {cause['message']}": ""}
        for detail in cause["details"]:
            indent_by_text[detail] = DETAIL_INDENT
        return indent_by_text

    def _write(self, lines: list[str]) -> None:
        reporter = self._config.pluginmanager.getplugin("terminalreporter")
        writer = self._config.get_terminal_writer()
        with self._hidden():
            reporter.ensure_newline()
            if writer.width_of_current_line:  # progress characters without a file name, as with -q or -n
                writer.line()
            for line in lines:
                writer.line(line)
            writer.flush()
