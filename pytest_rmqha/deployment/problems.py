"""Collects everything that keeps a deployment from being tested, so that the user sees it in one pass."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from pytest_rmqha.base.advice import Advice, Step, end_sentence
from pytest_rmqha.errors import UserInputError

MAX_SHOWN = 10


class Problems:
    """The problems found so far. A decisive one makes the others moot, and is reported first."""

    def __init__(self) -> None:
        self._errors: list[UserInputError] = []

    def add(self, error: UserInputError, *, decisive: bool = False) -> None:
        """Record a problem, unless one with the same message is known."""
        message = str(error)
        if any(str(known) == message for known in self._errors):
            return
        if decisive:
            self._errors.insert(0, error)
        else:
            self._errors.append(error)

    @contextlib.contextmanager
    def collecting(self) -> Iterator[None]:
        """Record a UserInputError of the block instead of raising it."""
        try:
            yield
        except UserInputError as error:
            self.add(error)

    def raise_if_any(self) -> None:
        """Raise the first problem, with the others appended to its remedy."""
        if not self._errors:
            return
        first, *others = self._errors
        if not others:
            raise first

        lines = [end_sentence(first.remedy), "Also:"]
        lines += [f"  - {error}" for error in others[:MAX_SHOWN]]
        omitted_count = len(others) - MAX_SHOWN
        if omitted_count > 0:
            lines.append(f"  - and {omitted_count} more")
        remedy = "\n".join(lines).removesuffix(".")  # the error adds the last full stop itself
        overridable = any(error.overridable for error in [first, *others[:MAX_SHOWN]])
        combined = UserInputError(first.what, first.got, first.allowed, remedy, overridable=overridable)
        combined.advice = _combine_advice(self._errors)
        raise combined


def _combine_advice(errors: list[UserInputError]) -> tuple[Advice, ...]:
    """Return the first advice of each error as one, or nothing if any error has only a sentence."""
    steps: list[Step] = []
    for error in errors:
        if not error.advice:
            return ()
        steps += [step for step in error.advice[0].steps if step not in steps]
    return (Advice(tuple(steps)),)
