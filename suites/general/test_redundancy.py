"""The promises that the files alone decide. A stack that is too small fails, instead of only deselecting others."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_rmqha.probes.redundancy import check_brokers, check_pods
from pytest_rmqha.testing import NOT_TESTED, Note, judge, scenario
from pytest_rmqha.testing.run import Run

NO_MAJORITY = (
    "network partitions and the other scenarios that need three brokers. Of two brokers, neither has a majority, "
    "so in a partition both may confirm messages that one of them later discards"
)


@scenario(
    "G14",
    title="the deployment survives the loss of one broker",
    situation="brokers and hosts counted",
    traits=["redundancy"],
    on_servers=True,
    seconds=1,
    faults=[],
)
def test_enough_brokers_remain_when_one_is_lost(pytestconfig: pytest.Config, rmq_note: Callable[..., None]) -> None:
    """Only the files are read. Losing any host must leave brokers that do not pause and have any needed majority."""
    run = Run(pytestconfig)

    judge(check_brokers(run))
    if len(run.topology.brokers) == 2:
        rmq_note(Note(NOT_TESTED, NO_MAJORITY))


@scenario(
    "G21",
    title="the pods keep their data, and start again after a full stop",
    situation="volumes and start order read",
    traits=["pods"],
    requires=["kubernetes"],
    seconds=1,
    faults=[],
)
def test_pods_keep_their_data_and_start_again(pytestconfig: pytest.Config) -> None:
    """Only the resources are read. The data must outlive a pod, and no pod may wait for one that waits for it."""
    judge(*check_pods(Run(pytestconfig)))


@scenario(
    "G25",
    title="the files and the release have no defect that loses messages or causes an outage",
    situation="defects of the files counted",
    traits=["proven_defects"],
    on_servers=True,
    seconds=1,
    faults=[],
)
def test_files_prove_no_loss_and_no_outage(pytestconfig: pytest.Config, rmq_note: Callable[..., None]) -> None:
    """Only the files are read. A defect of the plan fails even if no fault shows it, unless a deviation accepts it."""
    verdicts, conditions = Run(pytestconfig).check_defects()

    rmq_note(*conditions)
    judge(*verdicts)
