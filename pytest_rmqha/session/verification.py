"""The pytest plugin of ``rmqha verify``: its exit codes, its command for repeating the run, and short paths."""

from __future__ import annotations

import os
from collections.abc import Generator
from pathlib import Path

import pytest

from pytest_rmqha.results.exit_code import NO_VERDICT, get_exit_code, get_exit_code_without_run
from pytest_rmqha.session.stash import ENGINE, MANIFEST, RUN, SETTINGS
from pytest_rmqha.session.uncollected import list_collection_errors


@pytest.hookimpl(trylast=True)
def pytest_configure(config: pytest.Config) -> None:
    words = [str(argument) for argument in config.invocation_params.args]
    own = words[words.index(__name__) + 1 :] if __name__ in words else words
    program = "rmqha verify"
    if own and own[0].startswith("--rmq-servers="):  # this is how rmqha accept passes its folder
        program, own[0] = "rmqha accept", own[0].partition("=")[2]
    config.stash[RUN].rerun = config.stash[SETTINGS].rerun_command(own, program)
    # pytest shows paths relative to the current directory, from which an installed suite is ../../site-packages/...
    config.cwd_relative_nodeid = lambda nodeid: nodeid  # type: ignore[method-assign]
    if reporter := config.pluginmanager.get_plugin("terminalreporter"):
        reporter.startpath = config.rootpath


@pytest.hookimpl(wrapper=True)
def pytest_report_header() -> Generator[None, list[str | list[str]], list[str | list[str]]]:
    """Omit the root directory and the ini file, which are inside the installed package."""
    lines = [line for result in (yield) for line in ([result] if isinstance(result, str) else result)[::-1]]
    return [line for line in lines if not line.startswith(("rootdir:", "configfile:"))]


@pytest.hookimpl(tryfirst=True)
def pytest_report_collectionfinish(config: pytest.Config) -> None:
    """Omit the engine, which the command printed before it prepared the images."""
    if ENGINE in config.stash:
        del config.stash[ENGINE]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Make the paths in a traceback absolute if they lead out of the current directory."""
    report = yield
    for traceback, *_ in getattr(report.longrepr, "chain", ()):
        for entry in traceback.reprentries:
            if (location := getattr(entry, "reprfileloc", None)) and location.path.startswith(os.pardir):
                location.path = str(Path(location.path).resolve())
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_sessionfinish(session: pytest.Session) -> Generator[None, None, None]:
    """Replace the exit code last, so that every other plugin sees pytest's."""
    try:
        yield
        session.exitstatus = _code(session.config, int(session.exitstatus))
    except Exception as error:  # unwritable evidence, for example, is neither a usage error nor an unsafe stack
        raise pytest.exit.Exception(str(error), returncode=NO_VERDICT) from error


def _code(config: pytest.Config, status: int) -> int:
    if config.stash[SETTINGS].plan or config.getoption("collectonly"):
        return status
    manifest = config.stash.get(MANIFEST, None)
    if manifest is not None:
        return get_exit_code(manifest)
    return NO_VERDICT if list_collection_errors(config) else get_exit_code_without_run(status)
