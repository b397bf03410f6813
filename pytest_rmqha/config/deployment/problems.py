"""Collects everything that keeps a deployment from being tested, so that the user sees it in one pass."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from pytest_rmqha.errors import UserInputError

MAX_SHOWN = 10


class Problems:
    """The problems found so far. A decisive one makes the others moot, and is reported first."""

    def __init__(self) -> None:
        self._found: list[UserInputError] = []

    def add(self, error: UserInputError, *, decisive: bool = False) -> None:
        if str(error) not in map(str, self._found):
            self._found.insert(0 if decisive else len(self._found), error)

    @contextlib.contextmanager
    def collecting(self) -> Iterator[None]:
        """Record a UserInputError of the block instead of raising it."""
        try:
            yield
        except UserInputError as error:
            self.add(error)

    def raise_if_any(self) -> None:
        """Raise the first problem, with the others appended to its remedy."""
        if not self._found:
            return
        first, *others = self._found
        if not others:
            raise first
        lines = [f"  - {error}" for error in others[:MAX_SHOWN]]
        lines += [f"  - and {len(others) - MAX_SHOWN} more"] * (len(others) > MAX_SHOWN)
        remedy = "\n".join([f"{first.remedy}.", "Also:", *lines]).removesuffix(".")
        raise UserInputError(first.what, first.got, first.allowed, remedy)
