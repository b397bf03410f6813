"""Restarts the entire cluster under load, and observes how it boots and which messages survive.

A *parked* queue has no consumer and holds a known number of messages, so that the survivors can be counted.
The experiments are a restart in the documented order, a kill of all brokers, and a kill after which one starts alone.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, field, replace

from pytest_rmqha.probes.brokers.start_alone import PeerWait, SoloStart, start_timed, watch_solo_start, watch_waiting
from pytest_rmqha.probes.events import seconds_since_heal
from pytest_rmqha.probes.ports.logins import is_kept_out, probe_login
from pytest_rmqha.probes.ports.port_gaps import find_management_gaps
from pytest_rmqha.probes.queues.queue_recovery import recovering_queues
from pytest_rmqha.probes.waits import note_held
from pytest_rmqha.testing import (
    COLD_START,
    Budgets,
    Cluster,
    Diagnoser,
    Event,
    EventKind,
    Fault,
    HarnessError,
    History,
    Node,
    Series,
    ServiceState,
    Stage,
    Symptom,
    ToolFailed,
    Verdict,
    check,
    check_time,
    clock,
    experiment,
    find_last_event,
    killed_whole,
    skip_diagnosis,
    start_in_order,
    stopped_whole,
)
from pytest_rmqha.testing.files import VariableGap
from pytest_rmqha.testing.queues import LeaderBacklog
from pytest_rmqha.testing.stack import Companion, read_partition_strategy, releases

# The numbers of messages that wait in a queue.
PERSISTENT = 100
TRANSIENT = 40

# Classic queues of version 1 sync before they confirm, as measured on 3.10.8. Those of version 2 do not.
CLASSIC_QUEUE_VERSION = "application:get_env(rabbit, classic_queue_default_version, 1)."

# Base64 in an Erlang binary: <<"cHJvZA==">>, or <<>> if it is empty.
ERLANG_BINARY = re.compile(r'<<(?:"([A-Za-z0-9+/=]*)")?>>')


@dataclass(frozen=True, kw_only=True)
class ClusterRestart:
    """Observations of a cluster restart."""

    history: History
    left: dict[str, int]  # messages by parked queue after the restart
    expected: dict[str, int]  # messages that each must have
    healthy_after: float  # seconds from the last start until the cluster was healthy


@dataclass
class RestartLoad:
    """The standard workload, and 100 persistent messages parked in a replicated and in an unreplicated queue."""

    stage: Stage
    transient: int = 0  # further messages in each parked queue, which only a quorum queue keeps
    sudden: bool = False  # whether the fault leaves the brokers no time to write
    has_backlog: bool = False  # whether the first broker also leads queues with a backlog
    backlog: LeaderBacklog = field(init=False, repr=False)  # set once the load runs, if it has one
    restart: ClusterRestart = field(init=False, repr=False)  # set once the load has ended

    @property
    def result(self) -> ClusterRestart:
        return self.restart

    def during_fault(self) -> None:
        """Do nothing: a stopped cluster has nothing to observe."""

    @contextmanager
    def running(self) -> Iterator[None]:
        """Run the load during a block that restarts the cluster, and then count the parked messages."""
        stage = self.stage
        first = stage.cluster.nodes[0]
        replicated = stage.replicated("parked.ha", home=first)
        plain = stage.cluster.declare("parked.plain", home=first)
        parked = (replicated, plain)
        workload = stage.workload_led_by(first)
        workload.prepare()
        workload.require_messages_at_risk()
        if self.has_backlog:
            self.backlog = stage.add_backlog(workload, first, keeper=stage.cluster.nodes[-1])
        if self.transient:
            stage.expect_loss("transient.*", reason="they are not written to disk")
        for queue in parked:
            workload.publish_some(queue, PERSISTENT, stream=f"parked.{queue}")
            if self.transient:
                workload.publish_some(queue, self.transient, stream=f"transient.{queue}", persistent=False)

        for queue in parked:
            stage.cluster.await_messages(queue, PERSISTENT + self.transient)
        if self.sudden:
            stage.cluster.await_written("quorum.load")
        with workload.running():
            with recovering_queues(stage):
                yield
            took = _measure_recovery(stage.events)
            left = {queue: stage.cluster.settled_messages(queue, first) for queue in parked}
            for queue in parked:
                workload.consume(queue)

        workload.leave_out(lambda stream: stream.startswith("transient."))

        expected = {replicated: PERSISTENT, plain: PERSISTENT}
        if not stage.series.has_mirrors:
            expected[replicated] += self.transient
        self.restart = ClusterRestart(history=workload.history, left=left, expected=expected, healthy_after=took)


@contextmanager
def stop_brokers_in_turn(
    stage: Stage, title: str | None = None, *, after_first: Callable[[], None] = lambda: None
) -> Iterator[None]:
    """Stop the brokers from the first to the last. The block must start them, and the cluster must then recover.

    If the block fails or is interrupted, the remaining brokers are started in the safe order, which is the reverse.
    ``after_first`` is called while only the first broker is down.
    """
    nodes = stage.cluster.nodes
    stop_all = stopped_whole(stage.cluster, stop=nodes, start=nodes[::-1])
    start_in_reverse = plan_reverse_start(stage, nodes)

    def stop_in_turn() -> None:
        stopped_whole(stage.cluster, stop=nodes[:1], start=()).inject()
        after_first()
        stopped_whole(stage.cluster, stop=nodes[1:], start=()).inject()

    def restore() -> None:
        if nodes[-1].state() == ServiceState.RUNNING:  # do not wait for it: it may have paused without its peers
            stop_all.heal()
        else:
            start_in_reverse()

    fault = replace(stop_all, title=title or stop_all.title, inject=stop_in_turn, heal=restore)
    with stage.chaos.inject(fault), stage.chaos.healing(fault):
        yield


def restart_under_load(stage: Stage, fault: Fault, *, transient: int = 0, sudden: bool = False) -> ClusterRestart:
    """Inject and heal the fault under a ``RestartLoad``."""
    load = RestartLoad(stage, transient=transient, sudden=sudden)
    with load.running(), stage.chaos.inject(fault):
        pass  # the heal starts the brokers again
    return load.restart


@experiment(seconds=21, faults=[killed_whole], symptoms=[Symptom.CLUSTER_FORMATION])
def kill_all_nodes(stage: Stage) -> ClusterRestart:
    """Kill every broker at once under load, and start them again."""
    return restart_under_load(stage, killed_whole(stage.cluster), transient=TRANSIENT, sudden=True)


def _share_power_cut(stage: Stage, _cut: Fault) -> RestartLoad:
    return RestartLoad(stage, transient=TRANSIENT, sudden=True)


def _is_power_cut_fair(stage: Stage, _cut: Fault) -> bool:
    """Return whether the loaded queues sync before they confirm. If not, a power cut loses what a kill must keep.

    The parked messages are safe in any case, because the disks are synced between their confirms and the cut.
    """
    if not stage.series.has_mirrors:
        return True
    if releases.UNMEASURED_MIRROR_SYNC.is_in(stage.cluster.nodes[0].version):
        return False
    return all(node.evaluate(CLASSIC_QUEUE_VERSION).strip() == "1" for node in stage.cluster.nodes)


CLUSTER_KILL = Companion(experiment=kill_all_nodes, steps=_share_power_cut, accepts=_is_power_cut_fair)


def _measure_recovery(events: Sequence[Event]) -> float:
    """Return the seconds from the end of the last heal until its fault was gone."""
    healed_at = find_last_event(events, EventKind.FAULT_HEALED).ended
    return find_last_event(events, EventKind.FAULT_GONE).at - healed_at


def check_healthy(healthy_after: float, budget: Budgets, diagnose: Diagnoser) -> Verdict:
    """Check that the cluster became healthy within the limit for a cold start."""
    limit = budget.of(COLD_START, "boot")
    diagnosis = diagnose(Symptom.CLUSTER_FORMATION)
    return check_time("whole_again", healthy_after, limit, "the cluster", "become healthy", diagnosis=diagnosis)


def check_solo_start(start: SoloStart, diagnose: Diagnoser) -> Verdict:
    """Check that the broker that was stopped last did not need the brokers that were still down."""
    return check(
        "the_last_stopped_starts_alone",
        start.as_documented,
        str(start),
        diagnose(Symptom.CLUSTER_FORMATION),
        timed=True,
    )


def check_messages_kept(
    restart: ClusterRestart, diagnose: Diagnoser = skip_diagnosis, name: str = "persistent_messages_are_left"
) -> Verdict:
    """Check that each parked queue has exactly the expected number of messages."""
    counts = [f"{restart.left.get(queue) or 0} of {expected}" for queue, expected in restart.expected.items()]
    reason = f"messages left in each test queue after the restart: {', '.join(counts)}"
    return check(
        name, bool(restart.left) and restart.left == restart.expected, reason, diagnose(Symptom.CLUSTER_FORMATION)
    )


@dataclass(frozen=True, kw_only=True)
class ClusterName:
    """The name that was set at run time, and the names that were reported after a restart."""

    set_to: str
    configured: frozenset[str]  # from the configuration; RabbitMQ reapplies them at boot
    reported: tuple[str, ...]  # each node's, then the entry point's ("" if no login)
    brokers: int
    management_at_the_vip: bool
    gaps: tuple[VariableGap, ...] = ()  # with any, the entry point was not asked
    is_kept_out: bool = False  # nor was it if an access rule refuses the test client


@dataclass(frozen=True, kw_only=True)
class OrderedRestart:
    """Observations of a restart in the documented order."""

    restart: ClusterRestart
    alone: SoloStart | None  # the broker that was stopped last; None if metadata needs a majority
    name: ClusterName


@experiment(seconds=31, faults=[stopped_whole], symptoms=[Symptom.CLUSTER_FORMATION])
def restart_cluster_in_reverse_order(stage: Stage) -> OrderedRestart:
    """Restart in the documented order. If metadata needs a majority, do not wait for the first broker to run."""
    cluster = stage.cluster
    start_backwards = plan_reverse_start(stage, cluster.nodes)
    load = RestartLoad(stage)
    with ThreadPoolExecutor(max_workers=len(cluster.nodes)) as pool:
        configured = frozenset(name for name in pool.map(configured_name, cluster.nodes) if name)

    new_name = f"renamed-{stage.started:.0f}"
    may_rename = stage.is_disposable
    gaps = find_management_gaps(stage)
    has_entry_point = may_rename and stage.services.management_at_vip is not None and not gaps
    is_refused = has_entry_point and is_kept_out(stage)
    asks_entry_point = has_entry_point and not is_refused
    renaming = _cluster_renamed(cluster, new_name) if may_rename else nullcontext()
    with renaming:
        with load.running(), stop_brokers_in_turn(stage):
            solo_start = start_backwards()
        reported = [str(node.api.get("cluster-name")["name"]) for node in cluster.nodes]
        if asks_entry_point:
            login = probe_login(stage, clock.now())
            reported += sorted(login.names) if login.names else [""]

    cluster_name = ClusterName(
        set_to=new_name,
        configured=configured,
        reported=tuple(reported),
        brokers=len(cluster.nodes),
        management_at_the_vip=asks_entry_point,
        gaps=gaps,
        is_kept_out=is_refused,
    )
    return OrderedRestart(restart=load.restart, alone=solo_start, name=cluster_name)


def plan_reverse_start(stage: Stage, stop_order: Sequence[Node]) -> Callable[[], SoloStart | None]:
    """Return a function that starts these brokers, the last one first. Call this while the brokers still run."""
    last, rest = split_last_stopped(stage.cluster, stop_order)

    def start() -> SoloStart | None:
        started_at = start_timed(*last)
        try:
            return watch_last_stopped(last[0], started_at, stage.series)
        finally:
            start_in_order(rest)

    return start


def watch_last_stopped(node: Node, since: float, series: Series) -> SoloStart | None:
    """Wait for the broker that stopped last, and return how it started, or None if its metadata needs a majority.

    If the others joined at the same moment, the cluster could load the outdated tables of a broker that stopped
    earlier, whatever the configuration.
    """
    return None if series.metadata_needs_majority else watch_solo_start(node, since)


def split_last_stopped(cluster: Cluster, stop_order: Sequence[Node]) -> tuple[Sequence[Node], Sequence[Node]]:
    """Return the brokers that will stop last, and the rest, each in reverse order. The brokers must still run.

    Of five under ``pause_minority``, the last two pause at the same moment and may wait for each other, so they must be
    started together.
    """
    backwards = stop_order[::-1]
    minority = len(cluster.nodes) // 2
    if minority > 1 and read_partition_strategy(cluster.nodes[0].evaluate) == "pause_minority":
        return backwards[:minority], backwards[minority:]
    return backwards[:1], backwards[1:]


@contextmanager
def _cluster_renamed(cluster: Cluster, name: str) -> Iterator[None]:
    """Rename the cluster within the block. A failure to restore the name does not mask the experiment's own error."""
    original = cluster.any_answering().api.get("cluster-name")["name"]

    def rename(new_name: str) -> None:
        cluster.any_answering().api.ask("PUT", "cluster-name", {"name": new_name})

    rename(name)
    try:
        yield
    except BaseException:
        with suppress(HarnessError):
            rename(original)
        raise
    rename(original)


def configured_name(node: Node) -> str:
    """Return the ``cluster_name`` in the node's running configuration, or ""."""
    read_setting = 'rabbit_data_coercion:to_binary(application:get_env(rabbit, cluster_name, ""))'
    output = node.evaluate(f"base64:encode({read_setting}).")
    match = ERLANG_BINARY.search(output)
    if match is None:
        raise ToolFailed(f"could not read the configured cluster_name of {node}: {output.strip()[:100]!r}")
    return base64.b64decode(match[1] or "").decode(errors="replace")


@dataclass(frozen=True, kw_only=True)
class OneAlone:
    """Observations of a broker that was started before its peers after all were killed."""

    history: History
    peer_wait: PeerWait
    healthy_after: float


def _kill_all(cluster: Cluster, first: Node) -> Fault:
    """Kill every broker. One is killed before the others, so it cannot start without them."""

    def inject() -> None:
        first.kill()
        cluster.at_once(Node.kill, cluster.others(first))

    return replace(killed_whole(cluster), title=f"every broker killed, {first} first", inject=inject)


@experiment(seconds=27, faults=[_kill_all, killed_whole], symptoms=[Symptom.CLUSTER_FORMATION])
def kill_all_nodes_and_start_one(stage: Stage) -> OneAlone:
    """Kill every broker, and start the first one alone. The heal starts the others."""
    first, *others = stage.cluster.nodes
    workload = stage.workload_led_by(others[0])

    with workload.running():
        stage.cluster.await_written("quorum.load")
        with recovering_queues(stage):
            with stage.chaos.inject(_kill_all(stage.cluster, first)):
                started_at = start_timed(first)
                wait = watch_waiting(first, started_at, stage.series)
                if wait.waited:
                    note_held(stage, wait.lasted)
            healthy_after = seconds_since_heal(stage.events)
    return OneAlone(history=workload.history, peer_wait=wait, healthy_after=healthy_after)
