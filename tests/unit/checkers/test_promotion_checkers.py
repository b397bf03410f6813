"""The checks of mirror promotion and leader election."""

from __future__ import annotations

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.messages.promotion import election, promoted
from pytest_rmqha.model.findings.verdict import Outcome

A, B, C = "rabbit@rmq1", "rabbit@rmq2", "rabbit@rmq3"


@pytest.mark.parametrize(
    ("before", "after", "synced", "outcome", "reason"),
    [
        (A, B, {A, B}, Outcome.HELD, f"synchronised mirror {B} replaced {A} as leader"),
        (A, C, {A, B}, Outcome.BROKEN, f"unsynchronised mirror {C} replaced {A} as leader (synchronised mirrors: {B})"),
        (A, None, {A, B, C}, Outcome.BROKEN, f"no leader replaced {A} (synchronised mirrors: {B}, {C})"),
        (A, None, {A}, Outcome.UNDECIDED, f"there was no synchronised mirror to promote when {A} was lost"),
        (A, C, {A}, Outcome.BROKEN, f"unsynchronised mirror {C} replaced {A} as leader (synchronised mirrors: none)"),
        (A, A, {A, B}, Outcome.UNDECIDED, f"the leader did not change: it is still {A}"),
        (None, B, {B}, Outcome.UNDECIDED, "the queue had no leader before the fault"),
    ],
)
def test_promotion_is_judged_by_the_new_leader(
    before: str | None, after: str | None, synced: set[str], outcome: Outcome, reason: str
) -> None:
    verdict = promoted(before, after, frozenset(synced))

    assert (verdict.outcome, verdict.reason) == (outcome, reason)


@pytest.mark.parametrize(
    ("after", "duration", "outcome"),
    [
        (B, 1.2, Outcome.HELD),
        (B, 11.0, Outcome.BROKEN),
        (B, None, Outcome.UNDECIDED),
        (None, 1.0, Outcome.BROKEN),
        (A, 1.0, Outcome.UNDECIDED),
        ("rabbit@rmq9", 1.0, Outcome.BROKEN),
    ],
)
def test_election_is_judged_by_the_new_leader_and_its_time(
    after: str | None, duration: float | None, outcome: Outcome
) -> None:
    assert election(A, after, frozenset({A, B, C}), took=duration, within=seconds(10)).outcome is outcome


def test_an_election_without_a_budget_needs_no_time() -> None:
    verdict = election(A, B, frozenset({A, B, C}))

    assert (verdict.outcome, verdict.reason) == (Outcome.HELD, f"{B} was elected to replace {A}")
