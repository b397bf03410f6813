"""The pytest plugin of ``rmqha verify``: it sets that command's exit codes and its command line for repeating the run."""

from __future__ import annotations

from collections.abc import Generator

import pytest

from pytest_rmqha.results.exit_code import NO_VERDICT, get_exit_code, get_exit_code_without_run
from pytest_rmqha.session.stash import MANIFEST, RUN, SETTINGS
from pytest_rmqha.session.uncollected import not_collected


@pytest.hookimpl(trylast=True)
def pytest_configure(config: pytest.Config) -> None:
    words = [str(argument) for argument in config.invocation_params.args]
    own = words[words.index(__name__) + 1 :] if __name__ in words else words
    config.stash[RUN].rerun = config.stash[SETTINGS].rerun_command(own, "rmqha verify")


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
    return NO_VERDICT if not_collected(config) else get_exit_code_without_run(status)
