"""Judges what the files alone decide. The plan makes the same checks, to predict a failure."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_rmqha.session.redundancy import check_pods, check_session
from pytest_rmqha.session.stash import TOPOLOGY
from pytest_rmqha.testing import NOT_TESTED, Note, judge

NO_MAJORITY = (
    "network partitions and the other scenarios that need three brokers. Of two brokers, neither has a majority, "
    "so in a partition both may confirm messages that one of them later discards"
)


def judge_brokers(config: pytest.Config, note: Callable[..., None]) -> None:
    """Check that enough brokers remain when one is lost, and note what a pair of brokers leaves untested."""
    judge(check_session(config))

    if len(config.stash[TOPOLOGY].brokers) == 2:
        note(Note(NOT_TESTED, NO_MAJORITY))


def judge_pods(config: pytest.Config) -> None:
    """Check the volumes and the start order of the pods."""
    judge(*check_pods(config))
