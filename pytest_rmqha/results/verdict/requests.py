"""Finds the scenarios that the options ask for, but that a session does not run."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from pytest_rmqha.results.model import Deselected
from pytest_rmqha.scenarios.catalogue import Trait, find_ids, place

RUN_ELSEWHERE = ("shard", "passed_earlier", "failed_earlier")
"""The reasons for deselecting a test that another run has, or will have."""


class UnmetRequest(NamedTuple):
    """A scenario that was asked for, and why none of its tests runs."""

    id: str
    reason: str


def parse_named_ids(option_value: object) -> set[str]:
    """Return the ids in the value of ``--rmq-scenario``, in upper case."""
    if not option_value:
        return set()
    return {name.strip().upper() for name in str(option_value).split(",")}


def list_requested_ids(*, scenario: object, upgrade_to: object) -> set[str]:
    """Return the ids that these two options ask for."""
    upgrade_ids = find_ids(Trait.REHEARSAL) if upgrade_to else ()
    return {*parse_named_ids(scenario), *upgrade_ids}


def list_unmet_requests(
    requested_ids: Collection[str], selected_ids: Collection[str], deselected: Sequence[Deselected]
) -> list[UnmetRequest]:
    """Return each requested scenario without a selected test, with the reason of its first deselected one."""
    met_ids = set(selected_ids)
    for test in deselected:
        if test.code in RUN_ELSEWHERE:
            met_ids.update(test.ids)

    reasons: dict[str, str] = {}
    for test in deselected:
        for name in test.ids:
            if name.upper() in requested_ids and name not in met_ids:
                reasons.setdefault(name, test.reason)
    return [UnmetRequest(name, reasons[name]) for name in sorted(reasons, key=place)]
