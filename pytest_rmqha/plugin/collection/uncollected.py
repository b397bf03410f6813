"""Detects that tests were not collected at all, which pytest does not report as a deselection."""

from __future__ import annotations

import pytest

from pytest_rmqha.deployment import shipped
from pytest_rmqha.model.findings.notes import format_list

NARROWING = {"lf": "--last-failed", "ignore": "--ignore", "ignore_glob": "--ignore-glob"}


def narrowed(config: pytest.Config) -> list[str]:
    """Return a clause for files or tests named on the command line, and one for each option that skips files.

    A folder argument is assumed to contain the complete suite. Beside the shipped one, a whole file only adds tests.
    """
    stated = config.args if config.args_source is pytest.Config.ArgsSource.ARGS else []
    paths = {word: (config.invocation_params.dir / word).resolve() for word in stated}
    has_shipped_suite = shipped.suites_folder().resolve() in paths.values()
    named = [word for word, path in paths.items() if "::" in word or (path.is_file() and not has_shipped_suite)]

    clauses = []
    if named:
        clauses.append(f"the run was limited to {format_list(named, separator=' ')}")
    for name, option in NARROWING.items():
        if config.getoption(name, None):
            clauses.append(f"{option} excluded files")
    return clauses


def list_collection_errors(config: pytest.Config) -> list[str]:
    """Return the node ids that have collection errors."""
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    errors = reporter.stats.get("error", ()) if reporter is not None else ()
    return [report.nodeid for report in errors if isinstance(report, pytest.CollectReport)]
