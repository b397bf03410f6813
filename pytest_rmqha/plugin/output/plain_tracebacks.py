"""Shortens the failure of a test without a scenario id to the user's line and this package's message.

``--full-trace`` shows everything, as it does for pytest's own code.
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from types import CodeType, TracebackType

import pytest

from pytest_rmqha.errors import DiagnosedError, UserInputError
from pytest_rmqha.plugin.markers import is_scenario

PACKAGE = Path(__file__).resolve().parents[2]
CONTEXT_MANAGERS = Path(contextlib.__file__).resolve()
ASYNC_LIBRARIES = (CONTEXT_MANAGERS.parent / "asyncio", CONTEXT_MANAGERS.parent / "concurrent")
FRAMEWORK_FOLDERS = frozenset({"_pytest", "pluggy", "pytest_asyncio"})
OUR_ERRORS = (DiagnosedError, UserInputError)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> None:
    raised = call.excinfo
    if raised is None or not isinstance(raised.value, OUR_ERRORS):
        return
    if is_scenario(item) or item.config.getoption("fulltrace", False):
        return
    _keep_users_entries(raised)

    # Our message quotes its own causes. An error that the test had raised before stays.
    cause = raised.value.__cause__ or raised.value.__context__
    if cause is not None and (raised.value.__cause__ or isinstance(cause, OUR_ERRORS)):
        raised.value.__cause__ = None
        raised.value.__suppress_context__ = True
        _adopt_line_of_test(item, raised, cause)


def _adopt_line_of_test(item: pytest.Item, raised: pytest.ExceptionInfo[BaseException], cause: BaseException) -> None:
    """Show where the test has failed if the lease has replaced that error, as it does on a busy machine."""
    test_name = getattr(item, "originalname", None)
    if cause.__traceback__ is None or any(entry.name == test_name for entry in raised.traceback):
        return
    original = pytest.ExceptionInfo.from_exception(cause)
    if any(entry.name == test_name for entry in original.traceback):
        _keep_users_entries(original)
        raised.traceback = original.traceback


def _keep_users_entries(raised: pytest.ExceptionInfo[BaseException]) -> None:
    _end_at_users_line(raised.tb)
    raised.traceback = raised.traceback.filter(lambda entry: _is_users(entry.frame.code.raw))


def _end_at_users_line(traceback: TracebackType | None) -> None:
    """End the traceback at the user's last frame. Filtering is not enough, because pytest rebuilds the entries."""
    last = None
    while traceback is not None:
        if _is_users(traceback.tb_frame.f_code):
            last = traceback
        traceback = traceback.tb_next
    if last is not None:
        last.tb_next = None


def _is_users(code: CodeType) -> bool:
    path = Path(code.co_filename).resolve()
    is_framework = path == CONTEXT_MANAGERS or not FRAMEWORK_FOLDERS.isdisjoint(path.parts)
    is_library = any(path.is_relative_to(folder) for folder in (PACKAGE, *ASYNC_LIBRARIES))
    return not is_framework and not is_library
