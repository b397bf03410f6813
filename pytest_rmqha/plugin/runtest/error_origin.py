"""Names the statement that has raised an error, so that a known failure can tell it from the others of its test.

A message would not do: it has times, counts and hosts, which vary from run to run.
"""

from __future__ import annotations

import inspect
import linecache
import traceback
from types import FrameType

from pytest_rmqha.base import waiting
from pytest_rmqha.base.masking.known import clean

MAX_STATEMENT = 100


def name_origin(error: BaseException) -> str:
    """Return the function and the start of the statement, or "" for an error that was never raised."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    summaries = traceback.extract_tb(error.__traceback__, limit=len(frames))
    for frame, summary in reversed(list(zip(frames, summaries, strict=True))):
        if not _fails_for_caller(frame):
            statement = _read_statement(summary)
            return f"{summary.name}: {statement}" if statement else summary.name
    return ""


def _fails_for_caller(frame: FrameType) -> bool:
    """Return whether the function only reports its caller's condition, as a wait with the argument ``what`` does."""
    module = frame.f_globals.get("__name__", "")
    if module == waiting.__name__ or module.startswith("_pytest."):
        return True
    return "what" in inspect.getargs(frame.f_code).args


def _read_statement(summary: traceback.FrameSummary) -> str:
    first = summary.lineno or 0
    last = summary.end_lineno or first
    lines = [linecache.getline(summary.filename, number) for number in range(first, last + 1)]
    statement = " ".join(clean("".join(lines)).split())
    return statement[:MAX_STATEMENT].rstrip()
