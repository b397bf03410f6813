"""The whole cluster goes down under load and comes back: three orders of one fault.

Beside the load lie parked messages in queues that nobody consumes, so that what a restart keeps can be counted.
"""

from __future__ import annotations

import base64
import dataclasses
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from experiments.probes.logins import logged_in
from experiments.probes.stored_state import await_written
from experiments.restart.start_alone import Alone, Lonely, started_alone, watched_alone
from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import HarnessError, ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.cluster import killed_whole, start_in_order, stopped_whole
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.lease import Stage
from pytest_rmqha.node import partition_strategy
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

PERSISTENT, TRANSIENT = 100, 40
A_BINARY = re.compile(r'<<(?:"([A-Za-z0-9+/=]*)")?>>')


@dataclass(frozen=True)
class Seen:
    """``left``: messages by parked queue after the restart; ``owed``: how many each had to have.

    ``whole_after``: seconds from the last start to a whole cluster.
    ``alone``: how the broker that was stopped last started; None where the metadata store needs a majority.

    ``names``: the one set at run time, then what each node and the VIP say after the restart, empty where the VIP lets nobody
    in; the VIP has no name where no haproxy.cfg listens for the management. ``configured_names``: what the brokers' own configuration calls the cluster, which RabbitMQ sets again at every boot;
    empty where it says nothing. ``brokers``: how many say a name.
    """

    history: History
    left: dict[str, int]
    owed: dict[str, int]
    whole_after: float
    alone: Alone | None = None
    lonely: Lonely | None = None
    transient_before: int = 0
    names: tuple[str, ...] = ()
    configured_names: frozenset[str] = frozenset()
    management_at_the_vip: bool = True
    brokers: int = 3


@experiment(seconds=41)
def the_last_stopped_starts_first(stage: Stage) -> Seen:
    """The documented order: the broker that was stopped last is up before the others are started.

    Where the metadata store needs a majority nobody comes up alone: the second is started with the first.
    """
    cluster = stage.cluster
    backwards = cluster.nodes[::-1]
    alone: list[Alone] = []
    together = _stopped_together(cluster)

    def start_the_last_then_the_others() -> None:
        started = clock.now()
        start_in_order(backwards[:together])
        if stage.line.metadata_needs_majority:
            start_in_order(backwards[together:])
            return
        try:
            alone.append(started_alone(backwards[0], started))
        finally:
            start_in_order(backwards[together:])

    whole_stop = stopped_whole(cluster, stop=cluster.nodes, start=backwards)
    fault = dataclasses.replace(whole_stop, heal=start_the_last_then_the_others)
    with ThreadPoolExecutor(max_workers=len(cluster.nodes)) as pool:
        configured = frozenset(filter(None, pool.map(configured_name, cluster.nodes)))
    name = f"renamed-{stage.started:.0f}"
    with _renamed(cluster, name):
        workload, owed, left, whole = through(stage, fault)

        said = [str(node.api.get("cluster-name")["name"]) for node in cluster.nodes]
        is_behind = stage.services.management_at_vip is not None
        names = (*said, *(sorted(logged_in(stage, clock.now()).names or {""}) if is_behind else ()))
    return Seen(
        workload.history,
        left,
        owed,
        whole,
        alone=alone[0] if alone else None,
        names=(name, *names),
        configured_names=configured,
        management_at_the_vip=is_behind,
        brokers=len(cluster.nodes),
    )


def _stopped_together(cluster: Cluster) -> int:
    """How many brokers are the last to go, when all are stopped one after the other: of three always one.

    Of five, two are left when the third is stopped, and under ``pause_minority`` these stop serving at the same moment. Which of them
    was the last nobody can tell, and one may wait for the other: they are started together.
    """
    minority = len(cluster.nodes) // 2
    return minority if minority > 1 and partition_strategy(cluster.nodes[0].evaluate) == "pause_minority" else 1


@contextmanager
def _renamed(cluster: Cluster, name: str) -> Iterator[None]:
    """The cluster has its own name again afterwards; a play that broke off says why it did, and not that nobody took the name."""
    original = cluster.any_answering().api.get("cluster-name")["name"]

    def call_it(what: str) -> None:
        cluster.any_answering().api.ask("PUT", "cluster-name", {"name": what})

    call_it(name)
    try:
        yield
    except BaseException:
        with suppress(HarnessError):
            call_it(original)
        raise
    call_it(original)


@experiment(seconds=44)
def the_first_stopped_starts_and_the_last_one_joins_in_time(stage: Stage) -> Seen:
    first, *others = stage.cluster.nodes
    lonely: list[Lonely] = []
    whole_stop = stopped_whole(stage.cluster, stop=stage.cluster.nodes, start=stage.cluster.nodes)

    def start_the_first_alone() -> None:
        started = clock.now()
        start_in_order((first,))
        try:
            lonely.append(watched_alone(first, started, stage.line))
        finally:
            start_in_order(others[::-1])

    numbers = [str(number) for number in range(1, len(others) + 2)]
    then = f"{', '.join(numbers[:1:-1])} and 2"
    title = f"whole cluster stopped in the order {''.join(numbers)}, first 1 started alone, then {then}"
    fault = dataclasses.replace(whole_stop, title=title, heal=start_the_first_alone)
    workload, owed, left, whole = through(stage, fault)
    return Seen(workload.history, left, owed, whole, lonely=lonely[0])


@experiment(seconds=21)
def everything_is_killed_at_once(stage: Stage) -> Seen:
    workload, owed, left, whole = through(stage, killed_whole(stage.cluster), transient=TRANSIENT, sudden=True)
    return Seen(workload.history, left, owed, whole, transient_before=TRANSIENT)


def through(
    stage: Stage, fault: Fault, transient: int = 0, *, sudden: bool = False
) -> tuple[Workload, dict[str, int], dict[str, int], float]:
    """Load, parked messages, the fault, and what is left of the parked ones afterwards: owed, left, seconds until all was whole.

    A quorum queue writes every message to disk, whatever its publisher asked for. ``sudden``: no broker has the time to write.
    """
    first = stage.cluster.nodes[0]
    parked = (stage.replicated("parked.ha", home=first), stage.cluster.declare("parked.plain", home=first))
    workload = stage.workload(stage.replicated("ha.load", home=first), stage.quorum("quorum.load", home=first))
    workload.prepare()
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
        whole = clock.now() - max(
            e.at + float(str(e.data.get("took", 0))) for e in stage.events if e.kind == "fault.healed"
        )
        left = {queue: stage.cluster.settled_messages(queue, first) for queue in parked}
        for queue in parked:
            workload.consume(queue)
    workload.leave_out(lambda stream: stream.startswith("transient."))
    replicated, plain = parked
    owed = {replicated: PERSISTENT + (0 if stage.line.has_mirrors else transient), plain: PERSISTENT}
    return workload, owed, left, whole


def configured_name(node: Node) -> str:
    """The cluster's name in the node's own configuration as it runs, whichever file says it; empty if none does."""
    name = 'rabbit_data_coercion:to_binary(application:get_env(rabbit, cluster_name, ""))'
    said = node.evaluate(f"base64:encode({name}).")
    if (found := A_BINARY.search(said)) is None:
        raise ToolFailed(f"{node} does not tell its configured cluster_name: {said.strip()[:100]!r}")
    return base64.b64decode(found[1] or "").decode(errors="replace")
