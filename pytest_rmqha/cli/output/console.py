"""The pytest plugin that prints the progress, the plan and the verdict of an ``rmqha`` command.

pytest runs as with ``-qq``, and the verbosity that the user asked for applies to our output. ``-vv`` gives pytest's
output back, and so do its options that list tests or fixtures.
"""

from __future__ import annotations

from collections.abc import Generator, Sequence

import pytest

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.text_layout import get_width, wrap
from pytest_rmqha.cli.command_line import COMMAND_OPTION
from pytest_rmqha.cli.output.spelling import VERIFY, spell_options
from pytest_rmqha.plan.output.outlook import format_outlook
from pytest_rmqha.plugin import pytest_internals
from pytest_rmqha.plugin.inputs import wants_only_answer
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.output import live
from pytest_rmqha.plugin.output.causes import label_test
from pytest_rmqha.plugin.output.summary import build_summary, format_short_answer, has_plan, has_summary, write_lines
from pytest_rmqha.plugin.runtest.recorder import PHASES, build_record
from pytest_rmqha.plugin.stash import (
    COMMAND_VERBOSITY,
    PLAN,
    SETTINGS,
    get_verbosity,
)
from pytest_rmqha.results.model import SUCCESSFUL, name_outcome

"""The option by which the plugin knows which command was typed."""
SILENT = -2
"""The verbosity of ``-qq``, at which pytest prints neither its header nor its counts."""
PYTEST_VERBOSITY = 2
LISTING_OPTIONS = ("collectonly", "showfixtures", "show_fixtures_per_test", "setupplan", "setuponly", "setupshow")
SUCCESS_LINE = "rmqha_success"
"""An attribute of the last report of a successful test. It also travels from a pytest-xdist worker."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(COMMAND_OPTION, default=VERIFY, help="word the messages for this rmqha command")


def get_command(config: pytest.Config) -> str:
    return str(config.getoption(COMMAND_OPTION))


@pytest.hookimpl(wrapper=True)
def pytest_cmdline_main(config: pytest.Config) -> Generator[None, int, int]:
    lists_tests = any(config.getoption(name, False) for name in LISTING_OPTIONS)
    if not lists_tests and config.option.verbose < PYTEST_VERBOSITY:
        config.stash[COMMAND_VERBOSITY] = config.option.verbose
        config.option.verbose = SILENT
        config.option.no_header = True  # or pytest-xdist prints "bringing up nodes..."
        config.pluginmanager.register(Console(config), "rmqha-console")
    return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Attach the line that announces a scenario's success. ``CausePrinter`` announces every other result."""
    report = yield
    if report.when == "teardown" and PHASES in item.stash:
        record = build_record(item)
        if record.outcome in SUCCESSFUL:
            title = item.stash[MARKS].scenarios[0].title or item.name
            setattr(report, SUCCESS_LINE, clean(f"{label_test(record)} {name_outcome(record.outcome)}: {title}"))
    return report


class Console:
    """Prints for a command that has silenced pytest."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._exit_reason = ""

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_report_collectionfinish(self) -> Generator[None, list[list[str]], list[str]]:
        """Begin with the settings that the command line does not show."""
        results = yield
        lines = _describe_settings(self._config)
        for result in reversed(results):  # pytest prints the results in reverse
            lines += [result] if isinstance(result, str) else result
        return [self._spell(line) for line in reversed(lines)]

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_report_teststatus(self) -> Generator[None, pytest.TestShortLogReport, pytest.TestShortLogReport]:
        """Omit pytest's dots and letters."""
        category, _, word = yield
        return pytest.TestShortLogReport(category, "", word)

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        line = getattr(report, SUCCESS_LINE, "")
        if line and get_verbosity(self._config) >= 0:
            with live.hidden(self._config):
                self._write(wrap(line, get_width(), rest="    "))

    def pytest_keyboard_interrupt(self, excinfo: pytest.ExceptionInfo[BaseException]) -> None:
        """Keep the reason of ``pytest.exit``, which pytest would print after the verdict, as an exception."""
        reporter = self._config.pluginmanager.get_plugin("terminalreporter")
        if reporter is not None and isinstance(excinfo.value, pytest.exit.Exception):
            self._exit_reason = excinfo.value.msg
            pytest_internals.hide_interrupt_report(reporter)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_sessionfinish(self) -> Generator[None, None, None]:
        """Print the conclusion after all that pytest has to say, such as where it was interrupted."""
        yield
        config = self._config
        if self._exit_reason:
            self._write([*self._exit_reason.splitlines(), ""])
        if not has_summary(config):
            return
        if answer := format_short_answer(config):
            self._write(answer)
            return
        summary = build_summary(config)
        self._write(summary.body)
        self._write(summary.conclusion, summary.colour)
        if has_plan(config):
            self._write(format_outlook(config.stash[PLAN], verbose=get_verbosity(config) > 0))

    def _spell(self, text: str) -> str:
        return spell_options(text, get_command(self._config))

    def _write(self, lines: Sequence[str], colour: str | None = None) -> None:
        reporter = self._config.pluginmanager.get_plugin("terminalreporter")
        is_worker = hasattr(self._config, "workerinput")
        if reporter is not None and not is_worker:
            write_lines(reporter, [self._spell(line) for line in lines], colour)
            reporter.flush()


def _describe_settings(config: pytest.Config) -> list[str]:
    if SETTINGS not in config.stash or wants_only_answer(config):
        return []
    settings = config.stash[SETTINGS]
    if get_verbosity(config) > 0 or settings.set_by_environment:
        return [clean(line) for line in settings.header()]
    return []
