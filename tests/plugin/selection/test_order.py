"""On a user's files, short experiments run first, and those of the balancers before those of the brokers."""

from __future__ import annotations

import pytest

from tests.plugin.conftest import Session
from tests.support.session_results import list_planned_ids
from tests.support.session_scenarios import UNORDERED_SCENARIOS


def test_short_experiments_run_first_and_balancers_before_brokers(session: Session, pytester: pytest.Pytester) -> None:
    pytester.mkdir("theirs").joinpath("haproxy.cfg").write_text("global\n")

    user_order = list_planned_ids(session(UNORDERED_SCENARIOS, "--rmq-config=theirs", "--rmq-plan", "-v"))
    reference = list_planned_ids(session(UNORDERED_SCENARIOS, "--rmq-plan", "-v"))

    assert user_order == ["G10", "G3", "V4 K1", "V1", "N2", "B1", "G11", "G1", "N3"]
    assert reference == ["G3", "G10", "N2", "B1", "V1", "V4 K1", "G11", "G1", "N3"]


def test_the_idle_clients_share_a_shard_with_faults_that_leave_them_connected(session: Session) -> None:
    def plan(shard: str) -> set[str]:
        return set(
            list_planned_ids(session(UNORDERED_SCENARIOS, "--rmq-plan", "-v", "--rmq-seed=1", f"--rmq-shard={shard}"))
        )

    assert plan("1/4") - {"G10", "G11"} == {"G1", "G3", "N2"}
    assert plan("7/7") - {"G10", "G11"}
