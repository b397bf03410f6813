"""Tells new failures from known ones while a run goes on, so that ``-x`` stops only at a new one."""

from __future__ import annotations

import pytest

from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.plugin import pytest_internals
from pytest_rmqha.plugin.stash import RUN, SETTINGS
from pytest_rmqha.results.model import FAILED, ScenarioRecord
from pytest_rmqha.results.runs import manifest
from pytest_rmqha.results.verdict.assessment import Assessment, assess
from pytest_rmqha.results.verdict.problems import collect_test_problems

IS_NEW = "rmqha_is_new"
"""An attribute of the report of a scenario that has not passed. It also travels from a pytest-xdist worker."""
IS_KNOWN = "rmqha_is_known"
"""Another such attribute. A test that is undecided is neither new nor known."""


def mark_report(config: pytest.Config, report: pytest.TestReport, record: ScenarioRecord) -> None:
    """Say on the report how the test compares, given the tests that have run so far."""
    if not _is_compared(config):
        return
    assessment = _assess_with(config, record)
    problems = collect_test_problems(record)
    setattr(report, IS_NEW, any(assessment.is_new(problem) for problem in problems))
    setattr(report, IS_KNOWN, record.outcome == FAILED and all(assessment.is_known(problem) for problem in problems))


def has_new_problem(config: pytest.Config, record: ScenarioRecord) -> bool:
    """Return whether a failed test has a problem that no known failure covers."""
    if not _is_compared(config):
        return True
    assessment = _assess_with(config, record)
    return any(assessment.is_new(problem) for problem in collect_test_problems(record))


def _is_compared(config: pytest.Config) -> bool:
    return config.stash[SETTINGS].fail_on_new and "baseline" in config.stash[RUN].facts


def _assess_with(config: pytest.Config, record: ScenarioRecord) -> Assessment:
    run = config.stash[RUN]
    records = [*(other for other in run.records if other.nodeid != record.nodeid), record]
    return assess(manifest.build(run, config.stash[SETTINGS], records, run.deselected, (), exit_status=None))


def take_over_maxfail(config: pytest.Config) -> None:
    """Count the failures for ``-x`` and ``--maxfail`` in pytest's place, which would count the known ones too."""
    maxfail = config.getoption("maxfail", 0)
    if not maxfail or not config.stash[SETTINGS].fail_on_new:
        return
    config.option.maxfail = 0
    pytest_internals.disable_xdist_maxfail(config)
    config.pluginmanager.register(_NewFailureCounter(config, maxfail), "rmqha-maxfail")


class _NewFailureCounter:
    def __init__(self, config: pytest.Config, maxfail: int) -> None:
        self._config = config
        self._maxfail = maxfail
        self._failed_tests: set[str] = set()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not getattr(report, IS_NEW, report.failed):  # any failure of an ordinary test counts
            return
        self._failed_tests.add(report.nodeid)
        session = self._config.pluginmanager.get_plugin("session")
        if isinstance(session, pytest.Session) and len(self._failed_tests) >= self._maxfail:
            session.shouldfail = f"stopping after {format_count(len(self._failed_tests), 'new failure')}"
