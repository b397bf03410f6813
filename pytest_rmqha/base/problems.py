"""Collects everything that is wrong with an input, so that the user sees it in one pass."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence

from pytest_rmqha.base.text.advice import Advice, end_sentence, merge_advice
from pytest_rmqha.base.text.escaping import Lines, concatenate, join_lines
from pytest_rmqha.errors import UserInputError

MAX_SHOWN = 10


class Problems:
    """The problems found so far. A decisive one makes the others moot, and is reported first."""

    def __init__(self) -> None:
        self._errors: list[UserInputError] = []
        self._messages: set[str] = set()

    def __bool__(self) -> bool:
        return bool(self._errors)

    def add(self, error: UserInputError, *, decisive: bool = False) -> None:
        """Record a problem, unless one with the same message is known."""
        message = str(error)
        if message in self._messages:
            return
        self._messages.add(message)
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
        if self._errors:
            raise self.combine()

    def combine(self) -> UserInputError:
        """Return the first problem, with the others appended to its remedy. There must be at least one."""
        if len(self._errors) == 1:
            return self._errors[0]

        has_advice = all(error.advice for error in self._errors)
        advice = merge_advice([error.advice[0] for error in self._errors]) if has_advice else None
        return SeveralProblems(self._errors, advice)


class SeveralProblems(UserInputError):
    """The first problem, with the others appended to its remedy. ``advice`` corrects all of them, if it is known."""

    def __init__(self, errors: Sequence[UserInputError], advice: Advice | None) -> None:
        first, *others = errors
        lines = [end_sentence(first.remedy), "Also:"]
        lines += [concatenate("  - ", str(error)) for error in others[:MAX_SHOWN]]
        omitted_count = len(others) - MAX_SHOWN
        if omitted_count > 0:
            lines.append(f"  - and {omitted_count} more")
        if advice and not all(str(step) in "\n".join(lines) for step in advice.steps):
            lines.append(concatenate("In one step: ", str(advice)))

        remedy = Lines(join_lines(lines).removesuffix("."))  # the error adds the last full stop itself
        overridable = any(error.overridable for error in [first, *others[:MAX_SHOWN]])
        super().__init__(first.what, first.got, first.allowed, remedy, overridable=overridable, code=first.code)
        self.errors = tuple(errors)
        self.locations = first.locations
        self.advice = (advice,) if advice else ()
