"""The load and the steps of a restart in the wrong order, which leaves the first broker with stale data."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from pytest_rmqha.probes.brokers.start_alone import PeerWait, start_timed, watch_waiting
from pytest_rmqha.probes.queues.user_backlog import UserBacklog
from pytest_rmqha.probes.waits import note_held
from pytest_rmqha.testing import Cluster, Diagnoser, EventKind, Node, Stage, Symptom, Verdict, check, seconds

from .whole_cluster import RestartLoad

LATE_MESSAGES = 25  # in each of the test's queues
CONFIRMED_WITHIN = seconds(30)


class WrongOrderLoad(RestartLoad):
    """A ``RestartLoad``, and backlogs in the test's and the user's replicated queues, which the first broker leads."""

    def __init__(self, stage: Stage) -> None:
        super().__init__(stage, has_backlog=True)
        self.user_backlog = UserBacklog(stage, stage.cluster.nodes[0], "a restart in the wrong order")
        self.has_late_messages = False
        """Whether each of the test's queues confirmed messages after the first broker had stopped."""

    @contextmanager
    def running(self) -> Iterator[None]:
        self.stage.aim_ordinary_clients(self.stage.cluster.nodes[0])
        with self.user_backlog.at_risk(), super().running():
            yield
            self.backlog.release()  # the healthy queues then drain during the wait for any other

    def confirm_late_messages(self) -> None:
        """Wait until the brokers that still run have confirmed new messages in each queue with a backlog."""
        self.has_late_messages = self.backlog.await_further_messages(LATE_MESSAGES, CONFIRMED_WITHIN)
        if self.has_late_messages:
            self.user_backlog.await_further_messages(CONFIRMED_WITHIN)


def describe_wrong_order(cluster: Cluster) -> str:
    stop_order = ", ".join(str(number) for number in range(1, len(cluster.nodes) + 1))
    last_to_third = ", ".join(str(number) for number in range(len(cluster.nodes), 2, -1))
    return f"wrong order: cluster stopped in the order {stop_order}; node 1 started alone, then {last_to_third} and 2"


def start_without_peers(stage: Stage, node: Node) -> PeerWait:
    """Start a broker while its peers are down, and watch whether it waits for them."""
    wait = watch_waiting(node, start_timed(node), stage.series)
    if wait.waited:
        note_held(stage, wait.lasted)
    if wait.has_stopped_waiting:  # its check is not reached if the cluster then fails to recover
        stage.timeline.add(EventKind.NOTE, node.service, "did not wait for its peers", stopped_waiting=True)
    return wait


def check_waited(wait: PeerWait, diagnose: Diagnoser) -> Verdict:
    reason = f"the broker that was stopped first must wait for its peers; it was {wait}"
    diagnosis = diagnose(Symptom.CLUSTER_FORMATION)
    return check("the_first_stopped_waits", wait.waited, reason, diagnosis, timed=not wait.has_stopped_waiting)
