"""Evidence from the running stack that a wait cannot succeed, for ``waiting.EarlyEnd``.

Each ``explain_`` function returns the reason, or an empty string if the stack may still do what is awaited. A failed
query raises, which counts as no evidence. Statistics lag, so they only select what the brokers are then asked directly.

A wait asks every 2 s, and ends once three answers in a row give the same reason. That counts as a time-out, and the
checks for lost messages still run. These waits can end early:

- the recovery from a cut, if every broker has the strategy ``ignore``, and the cluster is split;
- the pause of an isolated broker, if no strategy pauses, and both sides have noticed the cut;
- synchronised replicas, if every remaining mirror is synchronised by hand, and nothing will empty its queue;
- new leaders, if every remaining queue has no replica, or no majority, without the broker that is down;
- the disconnection of a silent client, if the heartbeat timeouts and the timers of every HAProxy session exceed the
  limit by more than 20 s.

The first and the last do not end early on servers, which may have watchdogs and firewalls.
"""

from __future__ import annotations

import base64
import json
import math
import re
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress

from pytest_rmqha.base.waiting import format_value
from pytest_rmqha.errors import HarnessError, ToolFailed
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.model.queues.queue import EFFECTIVE_POLICY, Queue
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.stack.node import NODE_NAME, Node, format_erlang_bytes, read_partition_strategy

IGNORE = "ignore"
WITHOUT_PAUSE = (IGNORE, "autoheal")
CONNECTED_PEERS_QUERY = "nodes()."
SPLIT_PEERS_QUERY = "rabbit_node_monitor:partitions() -- mnesia:system_info(running_db_nodes)."
JOINED_PEERS_QUERY = "case rabbit:is_running() of true -> mnesia:system_info(running_db_nodes); _ -> booting end."

# Prints JSON in base64: the queue's effective policy, the nodes of its unsynchronised mirrors, and the applications.
MIRRORS_QUERY = (
    "{{ok, Q}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<{vhost}>>, queue, <<{name}>>)), "
    "Policy = rabbit_data_coercion:to_map(rabbit_policy:effective_definition(Q)), "
    "Lagging = [node(Pid) || Pid <- amqqueue:get_slave_pids(Q) -- amqqueue:get_sync_slave_pids(Q)], "
    "Applications = [Name || {{Name, _, _}} <- application:which_applications()], "
    "base64:encode(iolist_to_binary(rabbit_json:encode([Policy, Lagging, Applications])))."
)
DRAINING_LIMITS = ("message-ttl", "expires", "max-length", "max-length-bytes")
"""These can remove the messages that a mirror lacks, which synchronises it."""
CONSUMING_PLUGINS = ("rabbitmq_shovel", "rabbitmq_federation")
"""Their consumers may return at any time after a fault."""

SHOW_SESSIONS = "echo 'show sess' | socat - UNIX-CONNECT:/run/haproxy/admin.sock"
# 0x55d0: proto=tcpv4 src=198.18.70.9:40112 fe=amqp be=amqp srv=mq1 ts=00 age=4s ... exp=2h59m rc=0 c_exp=
SESSION = re.compile(r" fe=(?P<frontend>\S+) be=(?P<backend>\S+) srv=(?P<server>\S+) .* exp=(?P<expiry>\S*)")
DURATION_PART = re.compile(r"(\d+)([dhms])")  # "2h" and "59m" in "2h59m"
SECONDS_PER_UNIT = {"d": 86400, "h": 3600, "m": 60, "s": 1}
OWN_FRONTENDS = ("GLOBAL", "rmqha-statistics")
"""HAProxy's socket and the harness's statistics page carry no AMQP."""


def explain_ignored_partitions(nodes: Iterable[Node]) -> str:
    """Return why none of these brokers will pause or restart in a partition."""
    if all(read_partition_strategy(node.evaluate) == IGNORE for node in nodes):
        return "cluster_partition_handling is ignore"
    return ""


def explain_no_pause(nodes: Iterable[Node]) -> str:
    """Return why none of these brokers will pause in a partition. ``autoheal`` only restarts some afterwards."""
    strategies = {read_partition_strategy(node.evaluate) for node in nodes}
    if strategies.issubset(WITHOUT_PAUSE):
        return f"cluster_partition_handling is {' or '.join(sorted(strategies))}"
    return ""


def explain_lasting_split(cluster: Cluster) -> str:
    """Return why the cluster stays split. With any other strategy on any broker, a restart may still heal it."""
    reported_peers: list[str] = []
    for node in cluster.nodes:
        if node.runs_start_script():
            return ""
        for entry in node.view().values():
            reported_peers += entry.get("partitions") or ()
    if not reported_peers:
        return ""

    strategy = explain_ignored_partitions(cluster.nodes)
    if not strategy:
        return ""
    for node in cluster.nodes:
        if peers := _read_node_names(node, SPLIT_PEERS_QUERY):
            return f"{node} is partitioned from {format_value(peers)} and {strategy}, so only a restart ends the split"
    return ""


def explain_failed_rejoin(cluster: Cluster) -> str:
    """Return why brokers that have just been started will not all join. Mnesia joins its peers only while it boots."""
    exited = [node.service for node in cluster.nodes if node.state() == ServiceState.STOPPED]
    if exited:
        return f"{format_value(exited)} exited after the restart"
    if any(node.runs_start_script() for node in cluster.nodes):
        return ""

    joined_peers = {node.service: _read_node_names(node, JOINED_PEERS_QUERY) for node in cluster.nodes}
    strategy = explain_ignored_partitions(cluster.nodes)
    if not strategy:
        return ""
    names = {node.name for node in cluster.nodes}
    for service, peers in joined_peers.items():
        if missing := names - peers:
            return f"all brokers have booted, {service} has not joined {format_value(missing)}, and {strategy}"
    return ""


def has_noticed_isolation(cluster: Cluster, isolated: Node) -> bool:
    """Return whether both sides have given up their connections. The management API would hang until they have."""
    peers = cluster.others(isolated)
    connected = _read_node_names(isolated, CONNECTED_PEERS_QUERY)
    if any(peer.name in connected for peer in peers):
        return False
    return all(isolated.name not in _read_node_names(peer, CONNECTED_PEERS_QUERY) for peer in peers)


def _read_node_names(node: Node, query: str) -> frozenset[str]:
    output = node.evaluate(query).strip()
    if not output.startswith("["):
        raise ToolFailed(f"{node} did not answer {query} with a list")
    return frozenset(NODE_NAME.findall(output))


def explain_unsynchronised_mirrors(cluster: Cluster, queues: Iterable[tuple[str, str]]) -> str:
    """Return why each of these queues, given by vhost and name, keeps an unsynchronised mirror.

    The caller must know that no client is about to consume from them.
    """
    node = cluster.any_answering()
    if all(_needs_manual_sync(node, vhost, name) for vhost, name in queues):
        return "ha-sync-mode is not automatic, and no consumer or limit removes the backlog that a mirror lacks"
    return ""


def _needs_manual_sync(node: Node, vhost: str, name: str) -> bool:
    entry = node.api.queue(vhost, name)
    if not _is_manually_mirrored(Queue.from_api(entry)):
        return False

    output = node.evaluate(MIRRORS_QUERY.format(vhost=format_erlang_bytes(vhost), name=format_erlang_bytes(name)))
    policy, lagging_nodes, applications = json.loads(base64.b64decode(output.strip().strip('<">'), validate=True))
    queue = Queue.from_api({**entry, EFFECTIVE_POLICY: policy})
    if not lagging_nodes or not _is_manually_mirrored(queue):
        return False
    if any(math.isfinite(queue.limit(key)) for key in DRAINING_LIMITS):
        return False
    if any(plugin in applications for plugin in CONSUMING_PLUGINS):
        return False

    ready, consumers = node.api.counts(vhost, name)  # a queue that is synchronising does not answer
    return ready > 0 and consumers == 0


def _is_manually_mirrored(queue: Queue) -> bool:
    policy = queue.effective_policy
    return queue.type == "classic" and "ha-mode" in policy and policy.get("ha-sync-mode") != "automatic"


def find_unreplicated(home: Node, queues: Iterable[Queue]) -> frozenset[Queue]:
    """Return the queues that have too few replicas to serve without ``home``. Call it before that broker goes down."""
    unreplicated = set()
    for queue in queues:
        if not _depends_on(queue, home):
            continue
        with suppress(HarnessError, KeyError):
            entry = home.api.queue(queue.vhost, queue.name)
            current = Queue.from_api(entry)
            # Until a classic queue has statistics, the API shows neither its policy nor its mirrors.
            is_unmirrored = EFFECTIVE_POLICY in entry and "ha-mode" not in current.effective_policy
            has_known_replicas = is_unmirrored if queue.type == "classic" else "members" in entry
            if has_known_replicas and _depends_on(current, home):
                unreplicated.add(queue)
    return frozenset(unreplicated)


def _depends_on(queue: Queue, broker: Node) -> bool:
    """Return whether the broker has the only replica of a classic queue, or is needed for the majority of another."""
    members = queue.replicas.members
    if queue.type == "classic":
        return members <= {broker.name}
    return broker.name in members and len(members) - 1 <= len(members) // 2


def explain_unavailable_queues(awaited: Collection[Queue], unreplicated: Collection[Queue]) -> str:
    """Return why none of the ``awaited`` queues can serve while the brokers of the ``unreplicated`` ones are down."""
    if not all(queue in unreplicated for queue in awaited):
        return ""
    single = {queue for queue in awaited if len(queue.replicas.members) <= 1}
    without_majority = set(awaited) - single
    reasons = []
    if single:
        reasons.append(f"the only replica of {format_value(single)} is on a broker that is down")
    if without_majority:
        reasons.append(f"the brokers that still run have no majority for {format_value(without_majority)}")
    return ", and ".join(reasons)


def keep_silent_sessions(balancers: Sequence[Balancer], cluster: Cluster, duration: float) -> bool:
    """Return whether these HAProxy balancers carry AMQP sessions, and time out no session within ``duration``.

    Every session counts, because a client may pass through several frontends.
    """
    has_amqp_session = False
    for balancer in balancers:
        sessions = list(SESSION.finditer(balancer.run("sh", "-c", SHOW_SESSIONS)))
        if not sessions:  # an answer lists at least the session that asked
            return False

        amqp_servers: set[str] = set()
        for node in cluster.nodes:
            amqp_servers |= balancer.servers_of(node, node.services.amqp.port)
        for session in sessions:
            if session["frontend"] in OWN_FRONTENDS:
                continue
            if _parse_expiry(session["expiry"]) <= duration:
                return False
            if f"{session['backend']}/{session['server']}" in amqp_servers:
                has_amqp_session = True
    return has_amqp_session


def _parse_expiry(text: str) -> float:
    """Return the seconds until a session's next timer, rounded down. An empty text means that it has none."""
    if not text:
        return math.inf
    return sum(int(amount) * SECONDS_PER_UNIT[unit] for amount, unit in DURATION_PART.findall(text))
