"""Keeps the reports of a run on servers private, and those of the previous run if this one is refused."""

from __future__ import annotations

import os
from collections.abc import Generator
from pathlib import Path

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.plugin.stash import ACCEPTED, find_junit_report, is_dry_run
from pytest_rmqha.report.allure import files as allure_files

ALLURE_FILES = (
    "*-result.json",
    "*-container.json",
    "*-globals.json",
    "*-attachment*",
    "*-perf.json",
    "categories.json",
    "environment.properties",
)
CACHE_PLUGINS = ("lfplugin", "nfplugin", "stepwiseplugin")
FOREIGN_RESULTS: pytest.StashKey[set[Path]] = pytest.StashKey()
"""What other programs had in Allure's folder before the run."""


def pytest_configure(config: pytest.Config) -> None:
    previous_umask = os.umask(0o077)
    config.add_cleanup(lambda: _end_private_session(config, previous_umask))


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Generator[None, object, object]:
    """Write no report if the run is refused or interrupted before it starts."""
    try:
        return (yield)
    finally:
        if not _has_started(session.config):
            _keep_previous(session.config)


def pytest_collection_finish(session: pytest.Session) -> None:
    """pytest calls this before the core's hook, which starts the run, because this plugin is registered later."""
    if _has_started(session.config):
        _require_private(session.config)


def _has_started(config: pytest.Config) -> bool:
    return ACCEPTED in config.stash and not is_dry_run(config)


def _end_private_session(config: pytest.Config, previous_umask: int) -> None:
    try:
        if _has_started(config):
            _make_reports_private(config)  # Allure copies an attached file with its mode
    finally:
        os.umask(previous_umask)


def _require_private(config: pytest.Config) -> None:
    """Make the existing reports private, or refuse the run with a UsageError."""
    try:
        _make_reports_private(config)
    except OSError as error:
        del config.stash[ACCEPTED]
        got = f"{error.filename}, which cannot be made private ({error.strerror})"
        refusal = UserInputError("reports", got, "files of this user", "remove it, or name another place")
        raise pytest.UsageError(str(refusal)) from None


def _make_reports_private(config: pytest.Config) -> None:
    """Restrict what the umask does not cover: the reports that exist already, and that the run writes again.

    Allure's folder keeps its mode if it also has other files, because it may be the user's working directory.
    """
    files = []
    if junit := find_junit_report(config):
        files.append(junit)
    if results := config.getoption("allure_report_dir", None):
        folder = config.invocation_params.dir / results
        if FOREIGN_RESULTS not in config.stash:
            config.stash[FOREIGN_RESULTS] = allure_files.list_foreign(folder)
        foreign_files = config.stash[FOREIGN_RESULTS]
        for pattern in ALLURE_FILES:
            files += [file for file in folder.glob(pattern) if file not in foreign_files]
        if folder.is_dir() and set(folder.iterdir()) <= set(files):
            folder.chmod(0o700)
    for file in files:
        if file.is_file():
            file.chmod(0o600)


def _keep_previous(config: pytest.Config) -> None:
    """Keep pytest from replacing junit.xml and its cache with those of a session that has tested nothing."""
    manager = config.pluginmanager
    for name in CACHE_PLUGINS:
        if manager.hasplugin(name):
            manager.unregister(name=name)
    if junit := manager.get_plugin("junitxml"):
        junit.pytest_unconfigure(config)  # this unregisters its writer, and may be called twice
