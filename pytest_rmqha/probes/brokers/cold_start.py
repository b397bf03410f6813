"""Stops the brokers in turn, starts them in an order that the scenario chooses, and judges how they boot."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace

from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.faults.cluster import start_in_order, stopped_whole
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.objectives import COLD_START
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.probes.brokers.start_alone import PeerWait, SoloStart, start_timed, watch_solo_start, watch_waiting
from pytest_rmqha.probes.waits import note_held
from pytest_rmqha.scenarios.checks import Diagnoser, check, check_time
from pytest_rmqha.scenarios.lookups import find_last_event
from pytest_rmqha.scenarios.oracle import Oracle
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.stack.node import read_partition_strategy


@dataclass(frozen=True)
class StoppedCluster:
    """The ways to start the brokers of a cluster that ``stop_brokers_in_turn`` has stopped."""

    stage: Stage
    stopped_together: int
    """How many brokers were the last to run. They may wait for each other, so they must be started together."""

    def start_alone(self, node: Node) -> PeerWait:
        """Start a broker while its peers are down, and watch whether it waits for them."""
        stage = self.stage
        wait = watch_waiting(node, start_timed(node), stage.series)
        if wait.waited:
            note_held(stage, wait.lasted)
        if wait.has_stopped_waiting:  # its check is not reached if the cluster then fails to recover
            stage.timeline.add(EventKind.NOTE, node.service, "did not wait for its peers", stopped_waiting=True)
        return wait

    def start_in_reverse(self, stop_order: Sequence[Node]) -> SoloStart | None:
        """Start the broker that stopped last, wait for it, and then start the rest. Return how that broker started.

        If the others joined at the same moment, the cluster could load the outdated tables of a broker that stopped
        earlier, whatever the configuration. If the metadata needs a majority, there is no wait, and the result is None.
        """
        backwards = stop_order[::-1]
        started_at = start_timed(*backwards[: self.stopped_together])
        try:
            if self.stage.series.metadata_needs_majority:
                return None
            return watch_solo_start(backwards[0], started_at)
        finally:
            start_in_order(backwards[self.stopped_together :])


@contextmanager
def stop_brokers_in_turn(
    stage: Stage, order: Sequence[Node], title: str | None = None, *, after_first: Callable[[], None] = lambda: None
) -> Iterator[StoppedCluster]:
    """Stop all brokers in this order. The block must start them, and the cluster must then recover.

    If the block fails or is interrupted, the remaining brokers are started in the safe order, which is the reverse.
    ``after_first`` is called while only the first broker is down.
    """
    stop_all = stopped_whole(stage.cluster, stop=order, start=order[::-1])
    stopped = StoppedCluster(stage, _count_last_to_run(stage.cluster))

    def stop_in_turn() -> None:
        stopped_whole(stage.cluster, stop=order[:1], start=()).inject()
        after_first()
        stopped_whole(stage.cluster, stop=order[1:], start=()).inject()

    def restore() -> None:
        if order[-1].state() == ServiceState.RUNNING:  # do not wait for it: it may have paused without its peers
            stop_all.heal()
        else:
            stopped.start_in_reverse(order)

    fault = replace(stop_all, title=title or stop_all.title, inject=stop_in_turn, heal=restore)
    with stage.chaos.inject(fault), stage.chaos.healing(fault):
        yield stopped


def _count_last_to_run(cluster: Cluster) -> int:
    """Return how many brokers will stop last. Of five under ``pause_minority``, two pause at the same moment."""
    minority = len(cluster.nodes) // 2
    if minority > 1 and read_partition_strategy(cluster.nodes[0].evaluate) == "pause_minority":
        return minority
    return 1


def describe_wrong_order(cluster: Cluster) -> str:
    stop_order = ", ".join(str(number) for number in range(1, len(cluster.nodes) + 1))
    last_to_third = ", ".join(str(number) for number in range(len(cluster.nodes), 2, -1))
    return f"wrong order: cluster stopped in the order {stop_order}; node 1 started alone, then {last_to_third} and 2"


def measure_recovery(events: Sequence[Event]) -> float:
    """Return the seconds from the end of the last heal until its fault was gone."""
    healed_at = find_last_event(events, EventKind.FAULT_HEALED).ended
    return find_last_event(events, EventKind.FAULT_GONE).at - healed_at


def check_healthy(oracle: Oracle, healthy_after: float) -> Verdict:
    """Check that the cluster became healthy within the limit for a cold start."""
    limit = oracle.budget.of(COLD_START, "boot")
    diagnosis = oracle.diagnose(Symptom.CLUSTER_FORMATION)
    return check_time("whole_again", healthy_after, limit, "the cluster", "become healthy", diagnosis=diagnosis)


def check_solo_start(start: SoloStart, diagnose: Diagnoser) -> Verdict:
    """Check that the broker that was stopped last did not need the brokers that were still down."""
    diagnosis = diagnose(Symptom.CLUSTER_FORMATION)
    return check("the_last_stopped_starts_alone", start.as_documented, str(start), diagnosis, timed=True)


def check_waited(wait: PeerWait, diagnose: Diagnoser) -> Verdict:
    reason = f"the broker that was stopped first must wait for its peers; it was {wait}"
    diagnosis = diagnose(Symptom.CLUSTER_FORMATION)
    return check("the_first_stopped_waits", wait.waited, reason, diagnosis, timed=not wait.has_stopped_waiting)
