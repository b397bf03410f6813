"""Finds the causes that break the same promise. Their changes are one step, because one alone may not repair it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterable
from typing import TypeVar

from pytest_rmqha.formats.findings import START
from pytest_rmqha.rules.catalogue import RULES_BY_ID

_Cause = TypeVar("_Cause")


def find_step(rule_id: str, broken_promises: Collection[str]) -> str:
    """Return the promise under which a cause shares its step, or "".

    That is the one which its rule predicts. A change to the definitions repairs its own queues, and needs no other.
    """
    rule = RULES_BY_ID.get(rule_id)
    if rule is None or rule.predicts is None or rule.program == "definitions":
        return ""
    promise = rule.predicts.promise
    return promise if promise in broken_promises and promise != START else ""


def keep_steps_together(causes: Iterable[_Cause], get_step: Callable[[_Cause], Hashable]) -> list[_Cause]:
    """Move each cause up to the first one of its step. A cause whose step is empty keeps its place."""
    groups: dict[Hashable, list[_Cause]] = {}
    for number, cause in enumerate(causes):
        groups.setdefault(get_step(cause) or number, []).append(cause)
    return [cause for group in groups.values() for cause in group]
