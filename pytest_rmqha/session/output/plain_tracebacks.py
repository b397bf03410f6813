"""Shortens the failure of a test without a scenario id to the user's line and this package's message.

``--full-trace`` shows everything, as it does for pytest's own code.
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from types import CodeType, TracebackType

import pytest

from pytest_rmqha.errors import DiagnosedError, UserInputError
from pytest_rmqha.session.runtest.recorder import is_scenario

PACKAGE = Path(__file__).resolve().parents[2]
CONTEXT_MANAGERS = Path(contextlib.__file__).resolve()
FRAMEWORK_FOLDERS = frozenset({"_pytest", "pluggy"})
OUR_ERRORS = (DiagnosedError, UserInputError)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> None:
    raised = call.excinfo
    if raised is None or not isinstance(raised.value, OUR_ERRORS):
        return
    if is_scenario(item) or item.config.getoption("fulltrace", False):
        return
    _end_at_users_line(raised.tb)
    raised.traceback = raised.traceback.filter(lambda entry: _is_users(entry.frame.code.raw))

    # Our message quotes its own causes. An error that the test had raised before stays.
    cause = raised.value.__cause__ or raised.value.__context__
    if raised.value.__cause__ or isinstance(cause, OUR_ERRORS):
        raised.value.__cause__ = None
        raised.value.__suppress_context__ = True


def _end_at_users_line(traceback: TracebackType | None) -> None:
    """Unlink the entries after the user's last, because pytest reads them anew from the test function on."""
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
    return not is_framework and not path.is_relative_to(PACKAGE)
