"""Masks secrets in pytest's reports before the terminal, JUnit or Allure see them."""

from __future__ import annotations

import linecache
import os
import warnings
from collections.abc import Generator
from typing import Any, TypeVar

import pytest

from pytest_rmqha.base.masking.known import clean_log, learn_environment, mask_within, masked
from pytest_rmqha.base.text.plain_text import to_plain
from pytest_rmqha.report.allure import allure

PYTEST_MODULES = "_pytest."
Report = TypeVar("Report", pytest.TestReport, pytest.CollectReport)


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Learn the secrets before any other plugin runs, because a usage error quotes the option."""
    learn_environment(os.environ, [str(argument) for argument in config.invocation_params.args])
    allure.mask_results(config.getoption("allure_report_dir", None))


def pytest_unconfigure() -> None:
    allure.mask_results(None)


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    return _mask_report((yield))


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    return _mask_report((yield))


@pytest.hookimpl(tryfirst=True)
def pytest_internalerror(excrepr: Any) -> None:
    mask_within(excrepr, PYTEST_MODULES)


@pytest.hookimpl(tryfirst=True)
def pytest_keyboard_interrupt(excinfo: pytest.ExceptionInfo[BaseException]) -> None:
    excinfo.value.args = tuple(mask_within(excinfo.value.args, PYTEST_MODULES))


@pytest.hookimpl(tryfirst=True)
def pytest_warning_recorded(warning_message: warnings.WarningMessage) -> None:
    if isinstance(warning_message.message, Warning):
        warning_message.message.args = tuple(mask_within(warning_message.message.args, PYTEST_MODULES))
    line = warning_message.line or linecache.getline(warning_message.filename, warning_message.lineno)
    warning_message.line = masked(line)


def _mask_report(report: Report) -> Report:
    """Mask known values only. A traceback quotes code, in which ``password=`` need not precede a secret."""
    report.longrepr = mask_within(report.longrepr, PYTEST_MODULES)
    report.sections = [(name, _mask_section(name, text)) for name, text in report.sections]
    if isinstance(report, pytest.TestReport):
        properties = [(name, mask_within(value, PYTEST_MODULES)) for name, value in report.user_properties]
        report.user_properties = to_plain(properties)
    return report


def _mask_section(name: str, text: str) -> str:
    """A log has messages and no code, so a library's own secrets are found by their keywords too."""
    return clean_log(masked(text)) if name.startswith("Captured log") else masked(text)
