"""Chapter 6, planned maintenance: the brokers are upgraded one after the other, and the application goes on."""

from __future__ import annotations

import limits
import pytest
from experiments.maintenance.rolling_upgrade import MESSAGES, PARKED, UpgradeResult, every_broker_is_upgraded_in_turn
from limits import kept
from oracle import tried, universal

from pytest_rmqha.checkers.verdict import Verdict, judge, verify
from pytest_rmqha.expectations.line import find_series
from pytest_rmqha.objectives import BROKER_KILL

blamed = limits.blamed

pytestmark = pytest.mark.rmq_requires("upgrade", "majority", "vip", "quorum", "all_disc")


@pytest.mark.rmq_fresh_cluster()
@pytest.mark.rmq_scenario("R9")
def test_a_rolling_upgrade_loses_nothing_and_ends_with_every_broker_on_the_new_version(observe, budget, blamed):
    seen = observe(every_broker_is_upgraded_in_turn)

    judge(*upgraded_whole(seen))
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


def upgraded_whole(seen: UpgradeResult) -> tuple[Verdict, ...]:
    """Every broker tells the new version, a queue with a single copy has come along on its disk, and the VIP stayed."""
    confirmed = {stream.name: stream.confirmed.count() for stream in seen.history.streams}.get(PARKED, 0)
    tried(confirmed == MESSAGES, f"{confirmed} of {MESSAGES} messages were confirmed before the upgrade")
    told = ", ".join(f"{name} {before} -> {after}" for name, (before, after) in seen.versions.items())
    after = {after for _, after in seen.versions.values()}
    are_new = all(before != after for before, after in seen.versions.values())
    is_wished = len(after) == 1 and find_series(min(after)) == seen.target
    left = f"{seen.parked} of {MESSAGES} messages were left in a queue with a single copy when its broker was upgraded"
    stayed = f"the VIP was at {seen.holders[0]} at first and at {seen.holders[1]} at last, interrupted {seen.vip_moves} times"
    return (
        kept("every_broker_runs_the_new_version", are_new and is_wished, f"{told}; asked for was {seen.target}"),
        kept("the_data_comes_along", seen.parked == MESSAGES, left),
        kept("the_vip_stays", seen.holders[0] == seen.holders[1] and not seen.vip_moves, stayed),
    )
