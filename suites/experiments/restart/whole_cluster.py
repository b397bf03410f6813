"""Restarts the entire cluster under load, and observes which queues, exchanges, bindings and messages survive.

A *parked* queue has no consumer and holds a known number of messages, so that the survivors can be counted.
There are three experiments: a restart in the documented order, a kill after which one broker starts alone, and a
simultaneous restart that compares durable with non-durable resources.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, replace

from experiments.events import get_end_time, list_events
from experiments.probes.logins import probe_login
from experiments.restart.start_alone import PeerWait, SoloStart, start_timed, watch_solo_start, watch_waiting
from pytest_rmqha.node import read_partition_strategy
from pytest_rmqha.outside import BrokerApi
from pytest_rmqha.testing import (
    COLD_START,
    Budgets,
    Cluster,
    Diagnoser,
    Diagnosis,
    Event,
    Fault,
    HarnessError,
    History,
    Node,
    Series,
    Stage,
    Symptom,
    ToolFailed,
    Verdict,
    Workload,
    check,
    check_time,
    clock,
    experiment,
    format_names,
    format_remaining,
    killed_whole,
    matches_in_time,
    require,
    seconds,
    skip_diagnosis,
    start_in_order,
    stopped_at_once,
    stopped_whole,
)

# The numbers of messages that wait in a queue.
PERSISTENT = 100
TRANSIENT = 40

# Base64 in an Erlang binary: <<"cHJvZA==">>, or <<>> if it is empty.
ERLANG_BINARY = re.compile(r'<<(?:"([A-Za-z0-9+/=]*)")?>>')


@dataclass(frozen=True, kw_only=True)
class ClusterRestart:
    """Observations of a cluster restart."""

    history: History
    left: dict[str, int]  # messages by parked queue after the restart
    expected: dict[str, int]  # messages that each must have
    healthy_after: float  # seconds from the last start until the cluster was healthy


def restart_under_load(stage: Stage, fault: Fault, *, transient: int = 0, sudden: bool = False) -> ClusterRestart:
    """Inject and heal the fault under load, with 100 persistent messages in a replicated and an unreplicated queue.

    Each also gets ``transient`` transient messages, which only a quorum queue keeps.
    Set ``sudden`` if the fault leaves the brokers no time to write.
    """
    first = stage.cluster.nodes[0]
    replicated = stage.replicated("parked.ha", home=first)
    plain = stage.cluster.declare("parked.plain", home=first)
    parked = (replicated, plain)
    workload = stage.workload_led_by(first)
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
        stage.cluster.await_written("quorum.load")
    with workload.running():
        with stage.chaos.inject(fault):
            pass
        healthy_after = seconds_since_heal(stage.events)
        left = {queue: stage.cluster.settled_messages(queue, first) for queue in parked}
        for queue in parked:
            workload.consume(queue)

    workload.leave_out(lambda stream: stream.startswith("transient."))

    expected = {replicated: PERSISTENT, plain: PERSISTENT}
    if not stage.series.has_mirrors:
        expected[replicated] += transient
    return ClusterRestart(history=workload.history, left=left, expected=expected, healthy_after=healthy_after)


def seconds_since_heal(events: Sequence[Event]) -> float:
    """Return the seconds since the last heal was complete."""
    healed_at = max(get_end_time(heal) for heal in list_events(events, "fault.healed"))
    return clock.now() - healed_at


def check_healthy(healthy_after: float, budget: Budgets, diagnose: Diagnoser) -> Verdict:
    """Check that the cluster became healthy within the limit for a cold start."""
    limit = budget.of(COLD_START, "boot")
    return check_time("whole_again", healthy_after, limit, "the cluster", "become healthy", diagnose(Symptom.FORMED))


def check_messages_kept(
    restart: ClusterRestart, diagnose: Diagnoser = skip_diagnosis, name: str = "persistent_messages_are_left"
) -> Verdict:
    """Check that each parked queue has exactly the expected number of messages."""
    reason = f"messages after the restart: {format_remaining(restart.left)}; expected {format_names(restart.expected)}"
    return check(name, bool(restart.left) and restart.left == restart.expected, reason, diagnose(Symptom.FORMED))


@dataclass(frozen=True, kw_only=True)
class ClusterName:
    """The name that was set at run time, and the names that were reported after a restart."""

    set_to: str
    configured: frozenset[str]  # from the configuration; RabbitMQ reapplies them at boot
    reported: tuple[str, ...]  # each node's, then the entry point's ("" if no login)
    brokers: int
    management_at_the_vip: bool


@dataclass(frozen=True, kw_only=True)
class OrderedRestart:
    """Observations of a restart in the documented order."""

    restart: ClusterRestart
    alone: SoloStart | None  # the broker that was stopped last; None if metadata needs a majority
    name: ClusterName


@experiment(seconds=41, symptoms=[Symptom.FORMED])
def restart_cluster_in_reverse_order(stage: Stage) -> OrderedRestart:
    """Restart in the documented order. If metadata needs a majority, do not wait for the first broker to run."""
    cluster = stage.cluster
    backwards = cluster.nodes[::-1]
    stopped_last = _count_stopped_last(cluster)
    solo_starts: list[SoloStart] = []

    def start_the_last_then_the_others() -> None:
        started = clock.now()
        start_in_order(backwards[:stopped_last])
        try:
            if not stage.series.metadata_needs_majority:
                solo_starts.append(watch_solo_start(backwards[0], started))
        finally:
            start_in_order(backwards[stopped_last:])

    stop_all = stopped_whole(cluster, stop=cluster.nodes, start=backwards)
    fault = replace(stop_all, heal=start_the_last_then_the_others)
    with ThreadPoolExecutor(max_workers=len(cluster.nodes)) as pool:
        configured = frozenset(name for name in pool.map(configured_name, cluster.nodes) if name)

    new_name = f"renamed-{stage.started:.0f}"
    may_rename = stage.is_disposable
    asks_entry_point = may_rename and stage.services.management_at_vip is not None
    renaming = _cluster_renamed(cluster, new_name) if may_rename else nullcontext()
    with renaming:
        restart = restart_under_load(stage, fault)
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
    )
    return OrderedRestart(restart=restart, alone=solo_starts[0] if solo_starts else None, name=cluster_name)


def _count_stopped_last(cluster: Cluster) -> int:
    """Return how many brokers stop last when all are stopped in turn.

    Of five under ``pause_minority``, the last two pause at the same moment and may wait for each other, so they must be
    started together.
    """
    minority = len(cluster.nodes) // 2
    if minority > 1 and read_partition_strategy(cluster.nodes[0].evaluate) == "pause_minority":
        return minority
    return 1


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


@experiment(seconds=27, symptoms=[Symptom.FORMED])
def kill_all_nodes_and_start_one(stage: Stage) -> OneAlone:
    """Kill every broker, and start the first one alone. The heal starts the others."""
    first, *others = stage.cluster.nodes
    workload = stage.workload_led_by(others[0])

    with workload.running():
        stage.cluster.await_written("quorum.load")
        with stage.chaos.inject(_kill_all(stage.cluster, first)):
            started_at = start_timed(first)
            wait = watch_waiting(first, started_at, stage.series)
        healthy_after = seconds_since_heal(stage.events)
    return OneAlone(history=workload.history, peer_wait=wait, healthy_after=healthy_after)


def _kill_all(cluster: Cluster, first: Node) -> Fault:
    """Kill every broker. One is killed before the others, so it cannot start without them."""

    def inject() -> None:
        first.kill()
        cluster.at_once(Node.kill, cluster.others(first))

    return replace(killed_whole(cluster), title=f"every broker killed, {first} first", inject=inject)


# The rest of this module compares durable with non-durable resources. Each is named after its kind: "durable.queue".
DURABLE = "durable"
NON_DURABLE = "nondurable"

Objects = frozenset[str]  # the names of queues, exchanges and bindings
KEPT = frozenset({"durable.queue", "durable.exchange", "durable.exchange→durable.queue"})  # by every release series

# A stream is named after its messages and then its queue: "transient.durable" is transient messages in a durable queue.
STREAMS_THAT_MAY_BE_LOST = ("transient.durable", "persistent.nondurable")
SURVIVING_MESSAGES = {
    "persistent.durable": PERSISTENT,
    "transient.durable": 0,
    "persistent.quorum": PERSISTENT,
    "transient.quorum": TRANSIENT,  # a quorum queue writes every message to disk
}

# The states of a queue. The management API reports none for a quorum queue without a leader (docs/known-behaviour.md).
RUNNING = "running"
NO_STATE = ""


@dataclass(frozen=True, kw_only=True)
class Durability:
    """Resources and messages before and after a restart."""

    history: History
    healthy_after: float  # seconds from the start until the cluster was healthy
    durable: frozenset[str]  # the queues that must survive
    states: dict[str, str]  # queue -> state after the restart; empty if no broker answered
    confirmed: dict[str, int]  # by stream, before the restart
    delivered: dict[str, int]  # by stream, after it
    objects_before: dict[str, Objects]  # by node
    objects_after: dict[str, Objects]
    non_durable_queue: bool  # whether non-durable, non-exclusive queues are allowed

    def require_objects(self) -> None:
        """Raise NoVerdict unless every node listed every resource before the restart."""
        exchanges = 2
        queues = 2 if self.non_durable_queue else 1
        bindings = exchanges * queues
        count = exchanges + queues + bindings
        for node, before in self.objects_before.items():
            reason = f"expected {count} objects before the fault, found {format_names(before)} on {node}"
            has_both_kinds = before > KEPT  # a proper superset
            require(len(before) == count and has_both_kinds, reason)

    def check_queues_run(self, name: str, diagnosis: Diagnosis | None = None) -> Verdict:
        """Check that every durable queue is running after the restart."""
        running = {queue for queue, state in self.states.items() if state == RUNNING}
        other_states = {queue: state or "unknown" for queue, state in self.states.items() if queue not in running}
        missing = self.durable - running
        reason = f"every durable queue must be running; not running: {format_names(missing)}"
        if other_states:
            reason += f" (states: {format_names(other_states)})"

        # A slow machine can explain a queue that is not running yet, but not one that has disappeared.
        has_broker_answered = bool(self.states)
        has_lost_queue = has_broker_answered and not self.durable.issubset(self.states)
        return check(name, not missing, reason, diagnosis, timed=not has_lost_queue)

    def check_messages(self, name: str) -> Verdict:
        """Check that the persistent messages survived, and the transient ones only in the quorum queue."""
        delivered = {stream: self.delivered[stream] for stream in SURVIVING_MESSAGES}
        reason = f"delivered: {format_names(delivered)}; expected {format_names(SURVIVING_MESSAGES)}"
        return check(name, delivered == SURVIVING_MESSAGES, reason)


@experiment(seconds=27, symptoms=[Symptom.FORMED])
def restart_all_nodes_at_once(stage: Stage) -> Durability:
    """Stop all brokers gracefully at the same moment, and start them again."""
    first = stage.cluster.nodes[0]
    allowed = stage.series.allows_transient_queues
    workload = stage.workload_led_by(first)
    return restart_with_both_kinds(stage, workload, stopped_at_once, home=first, non_durable_queue=allowed)


def restart_with_both_kinds(
    stage: Stage,
    workload: Workload,
    make_fault: Callable[[Cluster], Fault],
    *,
    non_durable_queue: bool,
    home: Node | None = None,
    sudden: bool = False,
) -> Durability:
    """Declare and fill durable and non-durable resources, then inject and heal the fault under load.

    Set ``sudden`` if the fault leaves the brokers no time to write. The quorum queue is then written to disk first.
    """
    cluster = stage.cluster
    declare_both_kinds(cluster, home, non_durable_queue)
    parked = stage.quorum("quorum.parked", home=home)
    workload.prepare()
    _publish_both_kinds(stage, workload, parked, non_durable_queue=non_durable_queue)
    before = {str(node): objects_of(node, cluster.vhost) for node in cluster.nodes}
    if sudden:
        cluster.await_written(parked)

    with workload.running():
        with stage.chaos.inject(make_fault(cluster)):
            pass  # the heal starts the brokers again
        healthy_after = seconds_since_heal(stage.events)
        states = await_queue_states(cluster)
        after = {str(node): objects_of(node, cluster.vhost) for node in cluster.nodes}
        for queue in ("durable.queue", parked):
            workload.consume(queue)

    streams = workload.history.streams
    workload.leave_out(lambda stream: stream in STREAMS_THAT_MAY_BE_LOST)
    return Durability(
        history=workload.history,
        healthy_after=healthy_after,
        durable=frozenset({*workload.queues, "durable.queue", parked}),
        states=states,
        confirmed={stream.name: stream.confirmed.count() for stream in streams},
        delivered={stream.name: stream.delivered.count() for stream in streams},
        objects_before=before,
        objects_after=after,
        non_durable_queue=non_durable_queue,
    )


def _publish_both_kinds(stage: Stage, workload: Workload, quorum_queue: str, *, non_durable_queue: bool) -> None:
    """Leave persistent and transient messages in the queues."""
    stage.expect_loss(*STREAMS_THAT_MAY_BE_LOST, reason="they or their queue are transient")
    workload.publish_some("durable.queue", PERSISTENT, stream="persistent.durable")
    workload.publish_some("durable.queue", TRANSIENT, stream="transient.durable", persistent=False)
    if non_durable_queue:
        workload.publish_some("nondurable.queue", PERSISTENT, stream="persistent.nondurable")
    workload.publish_some(quorum_queue, PERSISTENT, stream="persistent.quorum")
    workload.publish_some(quorum_queue, TRANSIENT, stream="transient.quorum", persistent=False)


def kept_by(series: Series) -> Objects:
    """Return the resources that survive a restart: the durable ones and, with Khepri, every exchange."""
    if series.keeps_every_exchange:
        return KEPT | {"nondurable.exchange", "nondurable.exchange→durable.queue"}
    return KEPT


def declare_both_kinds(cluster: Cluster, home: Node | None = None, non_durable_queue: bool = True) -> None:
    """Declare a durable and a non-durable exchange and queue, and bind each exchange to each queue."""
    via = home or cluster.any_answering()
    queue_kinds = (DURABLE, NON_DURABLE) if non_durable_queue else (DURABLE,)
    for kind in queue_kinds:
        cluster.declare(f"{kind}.queue", home=home, durable=kind == DURABLE)
    for kind in (DURABLE, NON_DURABLE):
        body = {"type": "direct", "durable": kind == DURABLE}
        via.api.ask("PUT", f"exchanges/{cluster.vhost}/{kind}.exchange", body, timeout=15)
        for queue_kind in queue_kinds:
            via.api.put_binding(cluster.vhost, f"{kind}.exchange", f"{queue_kind}.queue", "key")


def objects_of(node: Node, vhost: str) -> Objects:
    """Return those of the resources that the node lists. A binding is written ``exchange→queue``."""
    names = [str(queue["name"]) for queue in node.api.queues(vhost)]
    names += [str(exchange["name"]) for exchange in node.api.get(f"exchanges/{vhost}")]
    for binding in node.api.get(f"bindings/{vhost}"):
        if binding["source"]:  # the default exchange has no name, and is bound to every queue
            names.append(f"{binding['source']}→{binding['destination']}")
    return frozenset(name for name in names if name.startswith((DURABLE, NON_DURABLE)))


def await_queue_states(cluster: Cluster) -> dict[str, str]:
    """Return the state of each queue once all are running, or after 30 s. The result is empty if no broker answered."""
    states: dict[str, str] = {}

    def poll() -> dict[str, str]:
        nonlocal states
        states = _read_queue_states(cluster)
        return states

    matches_in_time(
        poll,
        lambda current: set(current.values()) == {RUNNING},
        what="every queue to be running",
        within=seconds(30),
        ignore=(ToolFailed, KeyError),
    )
    return states


def _read_queue_states(cluster: Cluster) -> dict[str, str]:
    """Return the state of each queue. The API may lag, so a queue without a state is asked directly."""
    api = cluster.any_answering().api
    states = {}
    for queue in api.queues(cluster.vhost):
        name = str(queue["name"])
        if queue.get("state"):
            states[name] = str(queue["state"])
        else:
            states[name] = _probe_state(api, cluster.vhost, name)
    return states


def _probe_state(api: BrokerApi, vhost: str, queue: str) -> str:
    """Return ``RUNNING`` if the queue answers a client, and ``NO_STATE`` otherwise."""
    try:
        api.counts(vhost, queue)
    except (ToolFailed, KeyError):
        return NO_STATE
    return RUNNING
