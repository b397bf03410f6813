"""The load of a restart in the wrong order, which has messages that the broker stopped first has never seen."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from pytest_rmqha.testing import Stage, seconds

from ..shared.backlog import LeaderBacklog, declare_backlog_queues
from ..shared.user_backlog import UserBacklog, UserTraffic
from .whole_cluster import ClusterRestart, RestartLoad

LATE_MESSAGES = 25  # in each of the test's queues
CONFIRMED_WITHIN = seconds(30)


class WrongOrderLoad:
    """A ``RestartLoad``, and backlogs in the test's and the user's replicated queues, which the first broker leads."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._restart_load = RestartLoad(stage)
        self._user_backlog = UserBacklog(stage, stage.cluster.nodes[0], "a restart in the wrong order")
        self.has_late_messages = False
        """Whether each of the test's queues confirmed messages after the first broker had stopped."""

    @property
    def restart(self) -> ClusterRestart:
        return self._restart_load.restart

    @property
    def user_traffic(self) -> UserTraffic:
        return self._user_backlog.traffic

    @contextmanager
    def running(self) -> Iterator[None]:
        first, *_, last = self._stage.cluster.nodes
        self._stage.aim_ordinary_clients(first)
        with self._user_backlog.at_risk():
            queues = declare_backlog_queues(self._stage, first)
            with self._restart_load.running():
                self._backlog = LeaderBacklog(self._restart_load.workload, queues, victim=first, keeper=last)
                with self._backlog.at_risk():
                    yield

    def confirm_late_messages(self) -> None:
        """Wait until the brokers that still run have confirmed new messages in each queue with a backlog."""
        self.has_late_messages = self._backlog.await_further_messages(LATE_MESSAGES, CONFIRMED_WITHIN)
        if self.has_late_messages:
            self._user_backlog.await_further_messages(CONFIRMED_WITHIN)
