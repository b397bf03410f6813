"""The universal oracle: what every scenario with a load is held to, whatever its fault."""

from __future__ import annotations

import pytest
from limits import Blamed, costing, nobody, traced

from pytest_rmqha.budgets import Budgets
from pytest_rmqha.checkers.availability import (
    delivery_stalls_for_at_most,
    publishing_stalls_for_at_most,
    quiet_clients_are_served_within,
)
from pytest_rmqha.checkers.delivery import nothing_comes_from_nowhere, nothing_confirmed_is_lost, repeats_say_so
from pytest_rmqha.checkers.ordering import order_is_kept
from pytest_rmqha.checkers.verdict import Checker
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.waiting import Budget
from pytest_rmqha.workload.history import Stream

BOOTED_AGAIN = pytest.mark.rmq_allows_log(
    r"(the broker ended with 1 by itself|Crash dump is being written).*"
    r"\(boot failed: (incompatible_feature_flags|mnesia_check), time 1\)",
    reason="a broker that boots at the same moment as its peers can fail so, once; the unit starts it again",
)

UNIVERSAL: tuple[Checker, ...] = (nothing_confirmed_is_lost, nothing_comes_from_nowhere, repeats_say_so, order_is_kept)


def universal(
    budget: Budgets,
    situation: str,
    blamed: Blamed = nobody,
    *,
    prober: bool = True,
    stall: Budget | None = None,
    tick_time: float = 0.0,
) -> tuple[Checker, ...]:
    """The universal oracle and the longest stretches without a confirm, a delivery and a connection in that situation.

    ``blamed`` names the lines of the judged files that govern a loss or a stall. ``prober``: whether the load had one.
    ``stall``: how long publishers may wait, where a scenario itself adds to it. ``tick_time``: the brokers', where it decided how
    long that was.
    """
    stall = stall or budget.of(situation, "publishing")
    delivery = budget.following(situation, "delivery", stall)
    connecting = budget.following(situation, "connecting", stall)
    publishing = costing(publishing_stalls_for_at_most(stall), tick_time)
    stalls = (publishing, delivery_stalls_for_at_most(delivery))
    connects = (quiet_clients_are_served_within(connecting),) if prober else ()
    return (*keeping(blamed), *(traced(checker, blamed, "stall") for checker in (*stalls, *connects)))


def keeping(blamed: Blamed = nobody) -> tuple[Checker, ...]:
    """The universal oracle of a load that may stand still."""
    return (traced(nothing_confirmed_is_lost, blamed, "loss"), *UNIVERSAL[1:])


def lost_of(stream: Stream) -> int:
    """Confirmed messages that are gone. No verdict where they may be in a queue that was not read to the end."""
    if unseen := stream.unseen.count():
        raise NoVerdict(
            f"{unseen} confirmed messages of {stream.name} did not arrive, and {stream.queue} could not be read to the end"
        )
    return stream.lost.count()


def tried(condition: object, why: str) -> None:
    """What had to be there for the scenario to prove anything; without it there is no verdict, neither green nor red."""
    if not condition:
        raise NoVerdict(f"nothing was tried: {why}")
