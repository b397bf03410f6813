"""Restarts of the entire cluster under load, in three different orders.

Queues without consumers hold a known number of messages, so that the survivors can be counted.
"""

from __future__ import annotations

import base64
import dataclasses
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from experiments.probes.logins import probe_login
from experiments.probes.stored_state import await_written
from experiments.restart.cold_starts import seconds_since_heal
from experiments.restart.start_alone import PeerWait, SoloStart, watch_solo_start, watch_waiting
from experiments.workloads.placement import load_led_by
from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import HarnessError, ToolFailed
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.cluster import killed_whole, start_in_order, stopped_whole
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.lease import Stage
from pytest_rmqha.node import read_partition_strategy
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

PERSISTENT, TRANSIENT = 100, 40
ERLANG_BINARY = re.compile(r'<<(?:"([A-Za-z0-9+/=]*)")?>>')


@dataclass(frozen=True)
class ClusterRestart:
    """Observations of a cluster restart."""

    history: History
    left: dict[str, int]  # messages by parked queue after the restart
    expected: dict[str, int]  # messages that each must have
    healthy_after: float  # seconds from the last start until the cluster was healthy
    alone: SoloStart | None = None  # the broker that was stopped last; None if metadata needs a majority
    peer_wait: PeerWait | None = None
    transient_before: int = 0
    names: tuple[
        str, ...
    ] = ()  # the cluster name set at run time, then each node's, then the entry point's ("" if no login)
    configured_names: frozenset[str] = frozenset()  # from the configuration; RabbitMQ reapplies them at boot
    management_at_the_vip: bool = True
    brokers: int = 3  # how many of the names are from brokers


@experiment(seconds=41, symptoms=[Symptom.FORMED])
def the_last_stopped_starts_first(stage: Stage) -> ClusterRestart:
    """Restart in the documented order. If metadata needs a majority, start the others without waiting for the first."""
    cluster = stage.cluster
    backwards = cluster.nodes[::-1]
    alone: list[SoloStart] = []
    together = _count_stopped_last(cluster)

    def start_the_last_then_the_others() -> None:
        started = clock.now()
        start_in_order(backwards[:together])
        if stage.line.metadata_needs_majority:
            start_in_order(backwards[together:])
            return
        try:
            alone.append(watch_solo_start(backwards[0], started))
        finally:
            start_in_order(backwards[together:])

    stop_all = stopped_whole(cluster, stop=cluster.nodes, start=backwards)
    fault = dataclasses.replace(stop_all, heal=start_the_last_then_the_others)
    with ThreadPoolExecutor(max_workers=len(cluster.nodes)) as pool:
        configured = frozenset(filter(None, pool.map(configured_name, cluster.nodes)))
    name = f"renamed-{stage.started:.0f}"
    with _cluster_renamed(cluster, name):
        workload, expected, left, healthy_after = restart_under_load(stage, fault)

        reported = [str(node.api.get("cluster-name")["name"]) for node in cluster.nodes]
        is_behind = stage.services.management_at_vip is not None
        names = (*reported, *(sorted(probe_login(stage, clock.now()).names or {""}) if is_behind else ()))
    return ClusterRestart(
        workload.history,
        left,
        expected,
        healthy_after,
        alone=alone[0] if alone else None,
        names=(name, *names),
        configured_names=configured,
        management_at_the_vip=is_behind,
        brokers=len(cluster.nodes),
    )


def _count_stopped_last(cluster: Cluster) -> int:
    """Return how many brokers stop last when all are stopped in turn.

    Of five under ``pause_minority``, the last two pause at the same moment and may wait for each other, so they must be
    started together.
    """
    minority = len(cluster.nodes) // 2
    return minority if minority > 1 and read_partition_strategy(cluster.nodes[0].evaluate) == "pause_minority" else 1


@contextmanager
def _cluster_renamed(cluster: Cluster, name: str) -> Iterator[None]:
    """Rename the cluster within the block. A failure to restore the name does not mask the experiment's own error."""
    original = cluster.any_answering().api.get("cluster-name")["name"]

    def rename(what: str) -> None:
        cluster.any_answering().api.ask("PUT", "cluster-name", {"name": what})

    rename(name)
    try:
        yield
    except BaseException:
        with suppress(HarnessError):
            rename(original)
        raise
    rename(original)


@experiment(seconds=44, symptoms=[Symptom.FORMED])
def the_first_stopped_starts_and_the_last_one_joins_in_time(stage: Stage) -> ClusterRestart:
    first, *others = stage.cluster.nodes
    waits: list[PeerWait] = []
    stop_all = stopped_whole(stage.cluster, stop=stage.cluster.nodes, start=stage.cluster.nodes)

    def start_the_first_alone() -> None:
        started = clock.now()
        start_in_order((first,))
        try:
            waits.append(watch_waiting(first, started, stage.line))
        finally:
            start_in_order(others[::-1])

    numbers = [str(number) for number in range(1, len(others) + 2)]
    then = f"{', '.join(numbers[:1:-1])} and 2"
    title = f"cluster stopped in the order {', '.join(numbers)}; node 1 started alone, then {then}"
    fault = dataclasses.replace(stop_all, title=title, heal=start_the_first_alone)
    workload, expected, left, healthy_after = restart_under_load(stage, fault)
    return ClusterRestart(workload.history, left, expected, healthy_after, peer_wait=waits[0])


@experiment(seconds=21, symptoms=[Symptom.FORMED])
def everything_is_killed_at_once(stage: Stage) -> ClusterRestart:
    workload, expected, left, healthy_after = restart_under_load(
        stage, killed_whole(stage.cluster), transient=TRANSIENT, sudden=True
    )
    return ClusterRestart(workload.history, left, expected, healthy_after, transient_before=TRANSIENT)


def restart_under_load(
    stage: Stage, fault: Fault, transient: int = 0, *, sudden: bool = False
) -> tuple[Workload, dict[str, int], dict[str, int], float]:
    """Apply the fault under load. Return the workload, the expected and actual message counts, and the recovery time.

    Quorum queues also keep transient messages. Set ``sudden`` if the fault leaves the brokers no time to write.
    """
    first = stage.cluster.nodes[0]
    parked = (stage.replicated("parked.ha", home=first), stage.cluster.declare("parked.plain", home=first))
    workload = load_led_by(stage, first)
    workload.prepare()
    if transient:
        stage.expect_loss("transient.*", reason="they are not written to disk")
    for queue in parked:
        workload.publish_some(queue, PERSISTENT, stream=f"parked.{queue}")
        if transient:
            workload.publish_some(queue, transient, stream=f"transient.{queue}", persistent=False)

    for queue in parked:
        stage.cluster.await_messages(queue, PERSISTENT + transient)
    if sudden:
        await_written(stage.cluster, "quorum.load")
    with workload.running():
        with stage.chaos.inject(fault):
            pass
        healthy_after = seconds_since_heal(stage)
        left = {queue: stage.cluster.settled_messages(queue, first) for queue in parked}
        for queue in parked:
            workload.consume(queue)
    workload.leave_out(lambda stream: stream.startswith("transient."))
    replicated, plain = parked
    expected = {replicated: PERSISTENT + (0 if stage.line.has_mirrors else transient), plain: PERSISTENT}
    return workload, expected, left, healthy_after


def configured_name(node: Node) -> str:
    """Return the ``cluster_name`` in the node's running configuration, or ""."""
    name = 'rabbit_data_coercion:to_binary(application:get_env(rabbit, cluster_name, ""))'
    output = node.evaluate(f"base64:encode({name}).")
    if (found := ERLANG_BINARY.search(output)) is None:
        raise ToolFailed(f"could not read the configured cluster_name of {node}: {output.strip()[:100]!r}")
    return base64.b64decode(found[1] or "").decode(errors="replace")
