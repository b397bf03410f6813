"""Lets the brokers that still run confirm messages which a stopped broker lacks, and must not discard on its return."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.probes.queues.user_backlog import UserBacklog
from pytest_rmqha.scenarios.backlog import LeaderBacklog

LATE_MESSAGES = 25  # in each of the test's queues
CONFIRMED_WITHIN = seconds(30)


@dataclass
class LateMessages:
    """The messages that are added to both backlogs while their victim is down."""

    backlog: LeaderBacklog
    user_backlog: UserBacklog
    are_confirmed: bool = False
    """Whether each of the test's queues has confirmed them."""

    def await_confirms(self) -> None:
        self.are_confirmed = self.backlog.await_further_messages(LATE_MESSAGES, CONFIRMED_WITHIN)
        if self.are_confirmed:
            self.user_backlog.await_further_messages(CONFIRMED_WITHIN)
