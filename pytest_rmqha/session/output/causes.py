"""Prints the cause of each failure when it happens. The summary repeats it with all suspect lines."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager

import pytest

from pytest_rmqha.masking.known import clean
from pytest_rmqha.report.terminal.layout import get_width, wrap
from pytest_rmqha.report.terminal.summary import describe_problem
from pytest_rmqha.results.causes import list_problems
from pytest_rmqha.results.model import ScenarioRecord, name_outcome

CAUSES = "rmqha_causes"
"""An attribute of a test's report. It holds only plain values, so that it travels from a pytest-xdist worker."""


def attach_causes(report: pytest.TestReport, record: ScenarioRecord) -> None:
    """Attach each problem's message, findings and first suspect, masked: only this process may know the secrets."""
    causes = []
    for problem in list_problems(record):
        texts = [describe_problem(problem), *problem.findings]
        if problem.locations:
            texts.append(f"see {problem.locations[0]}")
        causes.append([clean(text) for text in texts])
    setattr(report, CAUSES, (" ".join(record.ids), name_outcome(record.outcome), causes))


class CausePrinter:
    """A plugin for the process that owns the terminal. ``hidden`` keeps the status line off it during a block."""

    def __init__(self, config: pytest.Config, hidden: Callable[[], AbstractContextManager[None]]) -> None:
        self._config = config
        self._hidden = hidden
        self._first_ids: dict[tuple[str, ...], str] = {}  # the scenarios for which each cause was printed in full
        self._printed: set[tuple[str, str]] = set()  # node ids and messages

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not hasattr(report, CAUSES):
            return
        ids, outcome, causes = getattr(report, CAUSES)
        indent_by_text: dict[str, str] = {}
        for cause in causes:
            message, *details = cause
            if (report.nodeid, message) in self._printed:  # in an earlier phase of the test
                continue
            self._printed.add((report.nodeid, message))
            if earlier := self._first_ids.get(tuple(cause)):
                indent_by_text[f"{ids} {outcome}: same cause as {earlier}"] = ""
                continue
            self._first_ids[tuple(cause)] = ids
            indent_by_text[f"{ids} {outcome}: {message}"] = ""
            for detail in details:
                indent_by_text[detail] = "  "

        lines: list[str] = []
        for text, indent in indent_by_text.items():
            lines += wrap(text, get_width(), indent, "    ")
        if lines:
            self._write(lines)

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
