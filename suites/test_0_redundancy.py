"""The promises that the files alone decide. A stack that is too small fails, instead of only deselecting others."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_rmqha.session.redundancy import check_pods, check_session
from pytest_rmqha.session.stash import TOPOLOGY
from pytest_rmqha.testing import NOT_TESTED, Note, experiment, judge

pytestmark = pytest.mark.rmq_safety_checks

NO_MAJORITY = (
    "network partitions and the other scenarios that need three brokers. Of two brokers, neither has a majority, "
    "so in a partition both may confirm messages that one of them later discards"
)


@pytest.mark.rmq_scenario(
    "G14",
    title="the deployment survives the loss of one broker",
    situation="brokers and hosts counted",
    traits=["redundancy"],
)
@pytest.mark.rmq_on_servers
@experiment(seconds=1)
def test_enough_brokers_remain_when_one_is_lost(pytestconfig: pytest.Config, rmq_note: Callable[..., None]) -> None:
    """Only the files are read. Losing any host must leave brokers that do not pause and have any needed majority."""
    judge(check_session(pytestconfig))

    if len(pytestconfig.stash[TOPOLOGY].brokers) == 2:
        rmq_note(Note(NOT_TESTED, NO_MAJORITY))


@pytest.mark.rmq_scenario(
    "G21",
    title="the pods keep their data, and start again after a full stop",
    situation="volumes and start order read",
    traits=["pods"],
)
@pytest.mark.rmq_requires("kubernetes")
@experiment(seconds=1)
def test_pods_keep_their_data_and_start_again(pytestconfig: pytest.Config) -> None:
    """Only the resources are read. The data must outlive a pod, and no pod may wait for one that waits for it."""
    judge(*check_pods(pytestconfig))
