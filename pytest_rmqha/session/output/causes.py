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
    """Attach each problem's message with its findings and first suspect. Only this process may know the secrets in them."""
    causes = [
        [clean(text) for text in (describe_problem(one), *one.findings, *(f"see {at}" for at in one.locations[:1]))]
        for one in list_problems(record)
    ]
    setattr(report, CAUSES, (" ".join(record.ids), name_outcome(record.outcome), causes))


class CausePrinter:
    """A plugin for the process that owns the terminal. ``hidden`` keeps the status line off it during a block."""

    def __init__(self, config: pytest.Config, hidden: Callable[[], AbstractContextManager[None]]) -> None:
        self._config, self._hidden = config, hidden
        self._first: dict[tuple[str, ...], str] = {}
        self._printed: set[tuple[str, ...]] = set()

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        ids, outcome, causes = getattr(report, CAUSES, ("", "", ()))
        lines: dict[str, str] = {}  # text -> indent
        for message, *details in causes:
            if (report.nodeid, message) in self._printed:  # in an earlier phase of the test
                continue
            self._printed.add((report.nodeid, message))
            if earlier := self._first.get((message, *details)):
                lines[f"{ids} {outcome}: same cause as {earlier}"] = ""
            else:
                self._first[message, *details] = ids
                lines |= {f"{ids} {outcome}: {message}": ""} | dict.fromkeys(details, "  ")
        if lines:
            self._write([line for text, indent in lines.items() for line in wrap(text, get_width(), indent, "    ")])

    def _write(self, lines: list[str]) -> None:
        reporter, writer = self._config.pluginmanager.getplugin("terminalreporter"), self._config.get_terminal_writer()
        with self._hidden():
            reporter.ensure_newline()
            if writer.width_of_current_line:  # progress characters without a file name, as with -q or -n
                writer.line()
            for line in lines:
                writer.line(line)
            writer.flush()
