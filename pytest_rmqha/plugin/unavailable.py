"""The error of a plain test that cannot have the stack. It ends that test alone, and the session goes on."""

from __future__ import annotations

import pytest

MARKER = "rmqha"
"""The marker that every plain test gets if it has one of the plugin's fixtures or markers."""
MARKER_HELP = f'{MARKER}: set on each plain test that uses the rmqha plugin, so that -m "not {MARKER}" deselects them.'
DESELECT = f'deselect such tests with -m "not {MARKER}"'
MARK_AND_DESELECT = f"mark this test with @pytest.mark.{MARKER} and {DESELECT}"


class StackUnavailable(pytest.fail.Exception):  # type: ignore[misc, name-defined]
    """pytest shows its message without a traceback. ``problem`` says what is wrong, and ends with what to do."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem, pytrace=False)
        self.problem = problem.removesuffix(".")

    def advise_for(self, item: pytest.Item) -> None:
        """Add how to do without this test. A session's fixture raises the same error for every test that needs it."""
        is_marked = item.get_closest_marker(MARKER) is not None  # not so if it requests the fixture while it runs
        deselect = DESELECT if is_marked else MARK_AND_DESELECT
        self.msg = f"{self.problem}; or {deselect}, or skip them with @pytest.mark.skip."
