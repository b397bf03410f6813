"""Chapter 6, planned maintenance: a rolling upgrade of the brokers under load."""

from __future__ import annotations

import pytest
from experiments.maintenance.rolling_upgrade import MESSAGES, PARKED, UpgradeResult, every_broker_is_upgraded_in_turn
from limits import check, check_vip_stays
from oracle import build_checkers, require

from pytest_rmqha.checkers.verdict import Verdict, judge, verify
from pytest_rmqha.expectations.line import find_series
from pytest_rmqha.objectives import BROKER_KILL

pytestmark = pytest.mark.rmq_requires("upgrade", "majority", "quorum", "all_disc")


@pytest.mark.rmq_fresh_cluster()
@pytest.mark.rmq_scenario("R9")
def test_a_rolling_upgrade_loses_nothing_and_ends_with_every_broker_on_the_new_version(observe, budget, blamed):
    seen = observe(every_broker_is_upgraded_in_turn)

    judge(*check_upgrade(seen))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


def check_upgrade(seen: UpgradeResult) -> tuple[Verdict, ...]:
    """Check that every broker runs the new version, an unreplicated queue kept its messages, and the VIP did not move."""
    confirmed = {stream.name: stream.confirmed.count() for stream in seen.history.streams}.get(PARKED, 0)
    require(confirmed == MESSAGES, f"{confirmed} of {MESSAGES} messages were confirmed before the upgrade")
    versions = ", ".join(f"{name} went from {before} to {after}" for name, (before, after) in seen.versions.items())
    after = {after for _, after in seen.versions.values()}
    are_new = all(before != after for before, after in seen.versions.values())
    is_target = len(after) == 1 and find_series(min(after)) == seen.target
    left = f"{seen.parked} of {MESSAGES} messages in an unreplicated queue survived the upgrade; all are required"
    return (
        check("every_broker_runs_the_new_version", are_new and is_target, f"{versions}; expected {seen.target}"),
        check("the_data_comes_along", seen.parked == MESSAGES, left),
        *check_vip_stays(seen.holders, seen.vip_moves),
    )
