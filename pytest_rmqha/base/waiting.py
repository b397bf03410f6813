"""The polling loop that all waits use, and its time budgets.

It follows RabbitMQ's ``?awaitMatch`` (deps/rabbitmq_ct_helpers): poll on a monotonic clock and report the last value.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Collection, Mapping, Set
from dataclasses import dataclass, field, fields, is_dataclass
from numbers import Number
from typing import Any, Generic, TypeVar

from pytest_rmqha.base.clock import now
from pytest_rmqha.errors import BudgetSpent, HarnessError, UserInputError

T = TypeVar("T")

# How much of a value an error message shows
MAX_CHARACTERS = 600
MAX_ITEMS = 8

EXTENSION_STEP = 30.0  # seconds
MAX_EXTENDED_FACTOR = 3
"""With all of its extensions, a wait lasts at most this many times its budget."""

EARLY_END_INTERVAL = 2.0  # seconds between two searches for a reason to end a wait early
EARLY_END_CONFIRMATIONS = 3


class _Process:
    """Settings that apply to every wait in this process."""

    check: Callable[[], None] | None = None
    scale = 1.0
    grace = 0.0


def set_interrupt_check(check: Callable[[], None] | None) -> None:
    """Call ``check`` before each poll, where it can safely raise to interrupt the session. None removes it."""
    _Process.check = check


def scale_budgets(factor: float) -> None:
    """Multiply every budget, including existing ones, by ``factor`` (``--rmq-budget-scale``)."""
    _Process.scale = factor


@dataclass(frozen=True, order=True)
class Budget:
    """A finite, non-negative duration, passed as ``within=``.

    ``stated`` is the value as written, and ``seconds`` the value after ``--rmq-budget-scale``. ``measure`` names the
    service level that it limits, if any.
    """

    stated: float
    measure: str = field(default="", compare=False)

    def __post_init__(self) -> None:
        is_number = isinstance(self.stated, int | float) and not isinstance(self.stated, bool)
        if not is_number or not math.isfinite(self.stated) or self.stated < 0:
            raise UserInputError(
                "a budget", repr(self.stated), "a finite number of seconds, 0 or more", "write it as seconds(15)"
            )

    @property
    def seconds(self) -> float:
        return self.stated * _Process.scale

    def minus(self, spent: float) -> Budget:
        """Return what is left after ``spent`` seconds of the clock."""
        return Budget(max(0.0, self.stated - spent / _Process.scale), self.measure)

    def __str__(self) -> str:
        return f"{self.seconds:g} s"


def seconds(n: float) -> Budget:
    return Budget(n)


def to_budget(limit: Budget | float) -> Budget:
    """Return a time limit, which users may give as a number of seconds."""
    return limit if isinstance(limit, Budget) else Budget(limit)


def grant_grace(more: float) -> None:
    """Set the most seconds by which the session's agreement exceeds a default service level."""
    _Process.grace = more


def with_grace(budget: Budget | float) -> Budget:
    """Extend a budget by the agreement's grace, so that a wait does not end before an agreed limit does."""
    budget = to_budget(budget)
    return Budget(budget.stated + _Process.grace, budget.measure)


@dataclass(frozen=True)
class ExtensionRequest:
    """The request of a wait that has reached its deadline for ``seconds`` more."""

    what: str
    began: float
    seconds: float


Extender = Callable[[ExtensionRequest], bool]
"""Returns whether the request is granted."""


@dataclass(eq=False)
class EarlyEnd(Generic[T]):
    """Ends one wait before its deadline, when the stack has shown that it cannot succeed.

    ``explain`` receives an answer that did not match. It returns why no later one can, or an empty string if that is
    not certain. A failed query in it is no evidence. It is first called after 2 s, so a short wait does not pay for it.
    """

    explain: Callable[[T], str]
    confirmations: int = EARLY_END_CONFIRMATIONS
    """How many searches in a row must give the same reason. One is enough for a reason that cannot be transient."""
    reason: str = field(default="", init=False)
    """Why the wait ended early. It is empty unless it did."""
    _searched_after: float = field(default=0.0, init=False)
    _candidate: str = field(default="", init=False)
    _repetitions: int = field(default=0, init=False)

    def observe(self, answer: T, waited: float) -> None:
        """Search for a reason if that is due, and set ``reason`` once it is confirmed."""
        if waited - self._searched_after < seconds(EARLY_END_INTERVAL).seconds:
            return
        self._searched_after = waited
        try:
            candidate = self.explain(answer)
        except (HarnessError, KeyError, ValueError):
            candidate = ""

        if candidate != self._candidate:
            self._candidate = candidate
            self._repetitions = 0
        self._repetitions += 1
        if self._repetitions >= self.confirmations:
            self.reason = candidate

    def describe(self) -> str:
        """Return a clause for the failure's message. Call it only if there is a ``reason``."""
        return f"the wait ended after {self._searched_after:.0f} s, because {self.reason}"


@dataclass(eq=False)
class ActiveWait:
    """A wait in progress."""

    what: str
    deadline: float
    clock: Callable[[], float]

    @property
    def left(self) -> float:
        return max(0.0, self.deadline - self.clock())


_ACTIVE_WAITS: list[ActiveWait] = []
_TIMED_OUT = "rmqha_timed_out"  # the attribute that marks an error of any class as a time-out


def get_current_wait() -> ActiveWait | None:
    """Return the most recently started wait that is still in progress. This is safe to call from any thread."""
    try:
        return _ACTIVE_WAITS[-1]
    except IndexError:  # a check beforehand would race with the end of the wait
        return None


def await_match(
    ask: Callable[[], T],
    matches: Callable[[T], bool],
    *,
    what: str,
    within: Budget | float,
    every: float | Callable[[float], float] = 0.2,
    error: type[Exception] = BudgetSpent,
    ignore: tuple[type[Exception], ...] = (),
    clock: Callable[[], float] = now,
    sleep: Callable[[float], None] = time.sleep,
    extend: Extender | None = None,
    early_end: EarlyEnd[Any] | None = None,
) -> T:
    """Poll ``ask`` until its result satisfies ``matches``, and return that result.

    ``ask`` is called at least once, and a last time at the deadline. It is not interrupted, so it needs its own
    time-out. An exception listed in ``ignore`` counts as no match. On time-out, ``error`` is raised with the last
    result or exception. ``what`` completes the message "timed out after 10 s waiting for ...".

    ``every`` is the pause between polls, or a function from the seconds waited to that pause. ``extend`` is asked for
    more time at each deadline, unless ``within`` is a service level. ``early_end`` may end the wait before its
    deadline, which counts as a time-out in every respect.
    """
    within = to_budget(within)
    began = clock()
    extended_by = 0.0
    wait = ActiveWait(what, began + within.seconds, clock)
    _ACTIVE_WAITS.append(wait)
    try:
        while True:
            if _Process.check is not None:
                _Process.check()
            is_last_attempt = clock() >= wait.deadline
            result: object = None
            cause: Exception | None = None
            try:
                value = ask()
                result = value
                if matches(value):
                    return value
            except ignore as caught:
                cause = caught

            if early_end is not None and cause is None and not is_last_attempt:
                early_end.observe(value, clock() - began)
                if early_end.reason:
                    message = f"gave up waiting for {what} (limit {within}): {early_end.describe()}"
                    raise _mark_as_timeout(error(message + _format_last_attempt(result, cause)))

            if is_last_attempt:
                more = _compute_next_extension(within, extended_by)
                is_extended = extend is not None and more > 0 and extend(ExtensionRequest(what, began, more))
                if not is_extended:
                    waited = f"{within} and an extension of {extended_by:g} s" if extended_by else str(within)
                    timeout = error(f"timed out after {waited} waiting for {what}{_format_last_attempt(result, cause)}")
                    raise _mark_as_timeout(timeout) from cause
                extended_by += more
                wait.deadline += more
            remaining = wait.deadline - clock()
            if remaining > 0:
                pause = every(clock() - began) if callable(every) else every
                sleep(min(pause, remaining))
    finally:
        _ACTIVE_WAITS.remove(wait)


def _mark_as_timeout(error: Exception) -> Exception:
    setattr(error, _TIMED_OUT, True)
    return error


def _compute_next_extension(budget: Budget, extended_by: float) -> float:
    """Return the seconds that a wait may ask for. A service level gets none."""
    if budget.measure:
        return 0.0
    left = budget.seconds * (MAX_EXTENDED_FACTOR - 1) - extended_by
    return min(EXTENSION_STEP, left)


def poll_until(ask: Callable[[], T], matches: Callable[[T], bool], **options: Any) -> T:
    """Wait like ``await_match``, where a timeout is an observation: then ask once more, and return that answer."""
    try:
        return await_match(ask, matches, **options)
    except BudgetSpent:
        return ask()


def matches_in_time(ask: Callable[[], T], matches: Callable[[T], bool], **options: Any) -> bool:
    """Wait like ``await_match``, and return whether an answer matched before the timeout."""
    try:
        await_match(ask, matches, **options)
    except BudgetSpent:
        return False
    return True


def watch_for(duration: float, what: str) -> None:
    """Let ``duration`` seconds pass, where the observation is that something does not happen."""
    until = now() + duration
    await_match(now, lambda at: at >= until, what=what, within=seconds(duration + 30))


def is_timeout(error: BaseException | None) -> bool:
    """Return whether the error is the time-out of a wait, or was raised because of one."""
    if error is None:
        return False
    return hasattr(error, _TIMED_OUT) or is_timeout(error.__cause__ or error.__context__)


def _format_last_attempt(result: object, error: Exception | None) -> str:
    if error is not None:
        return f"; the last attempt failed: {truncate(format_error(error))}"
    if result is None or isinstance(result, bool):
        return ""
    return f"; last seen: {truncate(format_value(result))}"


def format_error(error: BaseException) -> str:
    """Return an exception's message. ``str()`` of a KeyError would be the ``repr`` of its key."""
    if isinstance(error, KeyError) and error.args:
        return f"not found: {format_value(error.args[0])}"
    return str(error) or type(error).__name__


def format_value(value: object, *, nested: bool = False) -> str:
    """Describe any value in words, without Python syntax: ``{"a": [1, 2], "b": None}`` is "a: (1 and 2), b: none"."""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, float):
        return f"{round(value, 3):.15g}"
    if isinstance(value, bytes):
        value = value.decode(errors="replace")
    if isinstance(value, BaseException):
        return format_error(value)
    if value is None or (isinstance(value, Collection) and not value):
        return "none"
    has_own_str = type(value).__str__ is not object.__str__
    if isinstance(value, Number) or has_own_str:
        return " ".join(str(value).split())

    if is_dataclass(value):
        names = [attribute.name for attribute in fields(value) if attribute.repr]
        value = {name.replace("_", " "): getattr(value, name) for name in names}
    if isinstance(value, Mapping):
        return _format_mapping(value, nested=nested)
    if isinstance(value, Collection):
        return _format_collection(value, nested=nested)
    return f"an object of type {type(value).__name__}"


def _format_mapping(mapping: Mapping[object, object], *, nested: bool) -> str:
    items = [f"{format_value(key)}: {format_value(value, nested=True)}" for key, value in mapping.items()]
    text = ", ".join(_limit_items(items))
    return f"({text})" if nested else text


def _format_collection(collection: Collection[object], *, nested: bool) -> str:
    items = [format_value(item, nested=True) for item in collection]
    if len(items) <= 1:
        return "".join(items)
    if isinstance(collection, Set):
        items.sort()
    *leading, last = _limit_items(items)
    text = ", ".join(leading) + f" and {last}"
    return f"({text})" if nested else text


def _limit_items(items: list[str]) -> list[str]:
    """Replace the items beyond ``MAX_ITEMS`` with their number."""
    if len(items) <= MAX_ITEMS:
        return items
    return [*items[:MAX_ITEMS], f"{len(items) - MAX_ITEMS} more"]


def truncate(text: str, longest: int = MAX_CHARACTERS) -> str:
    """Limit a text to ``longest`` characters, and state its full length if it was cut."""
    return text if len(text) <= longest else f"{text[:longest]} [truncated, {len(text)} characters in total]"
