"""Lets a broker return with an empty disk, as after a reinstalled host or a deleted volume.

Its peers still list it as a member. It may rejoin them, never open its ports, or serve clients as a cluster of one.
The broker is then called *alone*, and what it confirms never reaches the consumers of the real cluster.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from urllib.parse import quote

from pytest_rmqha.base import dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.checkers.audit.logs import ENDED
from pytest_rmqha.errors import HarnessError, NoVerdict, ToolFailed, UnsupportedSetting
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.membership import running_by_itself
from pytest_rmqha.faults.node import has_exited
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.probes.waits import poll_for_last_answer, time_match
from pytest_rmqha.scenarios.oracle import require
from pytest_rmqha.scenarios.stage import LOAD_USER, Stage
from pytest_rmqha.stack.cluster import Node, format_ra_name
from pytest_rmqha.stack.node import format_erlang_bytes
from pytest_rmqha.stack.steady import is_of_ordinary_clients
from pytest_rmqha.workload.workload import Workload

QueueName = tuple[str, str]  # the vhost and the name

BACKLOG = "quorum.backlog"
BACKLOG_SIZE = 500
NEW_CLIENTS = 12
MESSAGES_PER_CLIENT = 5
NEW_CLIENT_PREFIX = "new."

BOOTED_WITHIN = seconds(300)
"""Peer discovery of 3.13 gives up after a minute. On Khepri, the first boot can hang for 150 s, and fail."""
MARKED_DOWN_WITHIN = seconds(60)
REPLICAS_WITHIN = seconds(60)
WATCH_HEALTH_CHECKS = seconds(20)

# The places in which a broker keeps its state. The first ones contain the others, unless the settings move those.
STATE_PATHS_QUERY = (
    "[application:get_env(Application, Key) || {Application, Key} <- "
    "[{mnesia, dir}, {rabbit, data_dir}, {ra, data_dir}, {osiris, data_dir}, {rabbit, feature_flags_file}]]."
)
QUOTED_PATH = re.compile(r'"(/[^"]+)"')  # {ok,"/var/lib/rabbitmq/mnesia/rabbit@rmq1"}
# Deletes each file that is given, and the content of each folder, which may be a mount point.
EMPTY_SCRIPT = 'for path; do if [ -d "$path" ]; then find "$path" -mindepth 1 -delete; else rm -f "$path"; fi; done'
MARKER = "rmqha-old-disk"
LOGINS_FILE = "/tmp/rmqha-logins.json"  # noqa: S108 (in a container of the run)
# Counts the messages in the node's own replica of a quorum queue. The placeholder takes the bytes of its Ra name.
REPLICA_DEPTH_QUERY = (
    "Member = {{binary_to_atom(<<{}>>, utf8), node()}}, "
    "{{ok, {{_, Count}}, _}} = ra:local_query(Member, fun rabbit_fifo:query_messages_total/1), Count."
)
PASSED_CHECK = ("L4OK", "L6OK", "L7OK", "PROCOK")
REJECTED_BY_CHECK = ("L7RSP", "L7STS", "PROCERR")
"""HAProxy's results for a health check that got the wrong answer, as opposed to none."""


class Arrival(Enum):
    """What the broker does after its boot."""

    REJOINED = auto()
    ALONE = auto()
    STAYED_DOWN = auto()


@dataclass(frozen=True)
class SecondCluster:
    """How far clients get to a broker that is alone."""

    amqp_servers: tuple[str, ...]  # those that HAProxy has UP for it, such as "amqp/rmq1 on lb1"
    other_servers: tuple[str, ...]  # the same for its other protocols, apart from the management API
    messages: int | None  # that it took from the new clients; None if they could not be given a login there


def choose_victim(stage: Stage, position: str) -> Node:
    """Return the "first" or the "last" broker. The first is the only active one, or else the one that the others join.

    They can fare differently: the first one usually leads the metadata store, so its loss causes an election.
    """
    nodes = stage.cluster.nodes
    without_script = [node for node in nodes if not node.has_start_script]
    serving = stage.find_serving_brokers()
    first = serving[0] if len(serving) == 1 else (without_script or nodes)[0]
    return first if position == "first" else stage.cluster.others(first)[-1]


def returned_empty(stage: Stage, node: Node) -> Fault:
    """Kill the broker, delete its state, and start it again. There is no heal: the caller discards the stack.

    A file in its data directory shows whether the disk is still the old one.
    """
    paths = list(dict.fromkeys(QUOTED_PATH.findall(node.evaluate(STATE_PATHS_QUERY))))
    require(paths, f"{node} did not report its data directory")
    marker = f"{paths[0]}/{MARKER}"
    node.run("touch", marker, user="root")

    def inject() -> None:
        node.kill()
        await_match(lambda: has_exited(node), bool, what=f"{node} to exit", within=seconds(20))
        node.offline("sh", "-ec", EMPTY_SCRIPT, "sh", *paths)
        _await_marked_down(stage, node)
        node.start()

    return Fault(
        title=f"{node} killed, and started with an empty disk",
        inject=inject,
        heal=lambda: None,
        in_effect=lambda: node.try_run("test", "!", "-e", marker, user="root").code == 0,
        is_gone=lambda: True,
        targets=(node.service,),
    )


def _await_marked_down(stage: Stage, node: Node) -> None:
    """Give HAProxy the time to notice the death, as a reinstallation would. A server without a check never changes."""

    def is_still_up() -> bool:
        return any(state == "UP" for balancer in stage.balancers for state in balancer.sees(node))

    time_match(stage, is_still_up, lambda is_up: not is_up, f"{node} to be marked DOWN", within=MARKED_DOWN_WITHIN)


def await_arrival(stage: Stage, node: Node) -> Arrival:
    """Wait for the end of the broker's boot. Raise NoVerdict if it is still booting, because it may yet serve."""

    def accepts_clients() -> bool:
        is_open = dialling.probe(node.address, node.services.amqp.port) == PortState.OPEN
        return is_open and not node.runs_start_script()

    what = f"{node} to boot with its empty disk"
    booted_at = time_match(stage, accepts_clients, bool, what, within=BOOTED_WITHIN, every=0.5, ignore=(HarnessError,))
    if math.isfinite(booted_at):
        return Arrival.ALONE if running_by_itself(node) == {node.name} else Arrival.REJOINED
    if _has_failed_for_good(stage, node):
        return Arrival.STAYED_DOWN
    raise NoVerdict(f"{node} was still booting after {BOOTED_WITHIN}, so it is unknown whether it would get clients")


def _has_failed_for_good(stage: Stage, node: Node) -> bool:
    """Return whether the broker has exited, fails one boot after another, or was left stopped by its start script."""
    failed_boots = [line for line in node.read_log(stage.started) if ENDED.search(line)]
    if node.state() != ServiceState.RUNNING or len(failed_boots) > 1:
        return True
    return node.evaluate("rabbit_boot_state:get().").strip() == "stopped"


def count_replicas(via: Node) -> dict[QueueName, int]:
    """Return the number of synchronised replicas of each queue that has several."""
    queues = [queue for queue in via.api.queues() if not is_of_ordinary_clients(str(queue["vhost"]))]
    counts = {(str(queue["vhost"]), str(queue["name"])): len(Replicas.of(queue).in_sync) for queue in queues}
    return {queue: count for queue, count in counts.items() if count > 1}


def await_replicas(stage: Stage, node: Node, keeper: Node, before: Mapping[QueueName, int]) -> list[str]:
    """Wait for the replicas of a broker that has rejoined. Return a description of each that is missing.

    The management API calls a quorum queue's replica online as soon as it runs, so its backlog is counted too.
    """

    def list_missing() -> list[str]:
        missing = []
        counts = count_replicas(keeper)
        for (vhost, name), expected in before.items():
            if counts.get((vhost, name), 0) < expected:
                missing.append(f"{name} in {vhost} has fewer than its {expected} replicas")
        depth = _count_in_replica(stage, node, BACKLOG)
        if depth != BACKLOG_SIZE:
            missing.append(f"{node} has {depth} of the {BACKLOG_SIZE} messages of {BACKLOG}")
        if not _has_same_definitions(stage, node, keeper):
            missing.append(f"{node} does not have the definitions of {keeper}")
        return missing

    what = f"the replicas of {node}"
    with stage.timeline.waiting(what):
        missing = poll_for_last_answer(
            list_missing,
            lambda missing: not missing,
            default=None,
            what=what,
            within=REPLICAS_WITHIN,
            every=1,
            ignore=(HarnessError,),
        )
    if missing is None:
        raise NoVerdict(f"{keeper} did not report the replicas of its queues")
    return missing


def _has_same_definitions(stage: Stage, node: Node, keeper: Node) -> bool:
    expected = stage.cluster.definitions_digest(keeper)
    try:
        return stage.cluster.definitions_digest(node) == expected
    except ToolFailed:  # it may not even know the test's user
        return False


def _count_in_replica(stage: Stage, node: Node, queue: str) -> int:
    """Return the number of messages in the node's replica of a quorum queue, which is 0 if it has none."""
    name = format_ra_name(stage.cluster.vhost, queue)
    try:
        return int(node.evaluate(REPLICA_DEPTH_QUERY.format(format_erlang_bytes(name))))
    except ToolFailed:
        return 0


def publish_as_new_clients(workload: Workload) -> None:
    for number in range(NEW_CLIENTS):
        workload.publish_some(workload.queue, MESSAGES_PER_CLIENT, stream=f"{NEW_CLIENT_PREFIX}{number}")


def probe_second_cluster(stage: Stage, workload: Workload, node: Node, keeper: Node) -> SecondCluster:
    """Publish through the entry point while the broker is alone, and count what arrives there.

    Raise NoVerdict if nothing does, unless HAProxy shows why.
    """
    amqp_ports = _list_amqp_ports(keeper)
    amqp_servers = _await_servers_up(stage, node, amqp_ports)
    other_servers = set(_list_servers_up(stage, node)) - set(amqp_servers)
    other_servers -= set(_list_servers_up(stage, node, node.services.management.port))
    messages = _count_stray_messages(stage, workload, node, keeper)

    require(running_by_itself(node) == {node.name}, f"{node} joined its peers while it was probed as a cluster of one")
    if not amqp_servers and not messages:
        _require_rejection(stage, node, amqp_ports)
    return SecondCluster(amqp_servers=amqp_servers, other_servers=tuple(sorted(other_servers)), messages=messages)


def _count_stray_messages(stage: Stage, workload: Workload, node: Node, keeper: Node) -> int | None:
    """Return how many messages of new clients the broker takes, or None if it cannot be given their user and queue."""
    try:
        copy_login_and_queue(stage, workload.queue, source=keeper, target=node)
    except HarnessError as error:  # Khepri can be stuck between its own log and the old cluster's
        stage.timeline.add(EventKind.NOTE, str(node), f"it accepts no new user or queue: {error}")
        return None
    publish_as_new_clients(workload)
    return stage.cluster.depth(workload.queue, via=node)


def copy_login_and_queue(stage: Stage, queue: str, *, source: Node, target: Node) -> None:
    """Give the broker what the test's clients need, as definitions or an application would for real ones."""
    vhost = stage.cluster.vhost
    names = (source.api.get("whoami")["name"], LOAD_USER)
    everything = {"configure": ".*", "write": ".*", "read": ".*"}
    definitions = {
        "users": [source.api.get(f"users/{quote(name, safe='')}") for name in names],
        "vhosts": [{"name": vhost}],
        "permissions": [{"user": name, "vhost": vhost, **everything} for name in names],
    }
    target.write_file(LOGINS_FILE, json.dumps(definitions))
    target.run("rabbitmqctl", "import_definitions", LOGINS_FILE)

    def declare() -> bool:
        target.api.put_queue(vhost, queue, {"x-queue-type": "classic"}, durable=True, node=None)
        return stage.cluster.depth(queue, via=target) == 0

    what = f"{target} to accept the test's users and queue"
    await_match(declare, bool, what=what, within=seconds(30), ignore=(HarnessError, KeyError))


def _list_servers_up(stage: Stage, node: Node, port: int | None = None) -> tuple[str, ...]:
    """Return the broker's servers that get clients, or will once their check has passed often enough."""
    servers = []
    for balancer in stage.balancers:
        states = balancer.in_service()
        checks = balancer.page.checks()
        for server in sorted(balancer.servers_of(node, port)):
            if checks[server] in PASSED_CHECK or not states[server].startswith(("DOWN", "NOLB", "MAINT")):
                servers.append(f"{server} on {balancer}")
    return tuple(servers)


def _list_amqp_ports(node: Node) -> set[int]:
    listeners = node.api.get("overview")["listeners"]
    ports = {int(listener["port"]) for listener in listeners if listener["protocol"] in ("amqp", "amqp/ssl")}
    return ports | {node.services.amqp.port}


def _await_servers_up(stage: Stage, node: Node, ports: Collection[int]) -> tuple[str, ...]:
    """Watch the health checks until a balancer has the broker UP for AMQP. Return those servers."""
    if not stage.balancers:
        return ()

    def list_up() -> tuple[str, ...]:
        return tuple(server for port in sorted(ports) for server in _list_servers_up(stage, node, port))

    time_match(stage, list_up, bool, f"the health checks of {node}", within=WATCH_HEALTH_CHECKS, every=0.2)
    return list_up()


def _require_rejection(stage: Stage, node: Node, ports: Collection[int]) -> None:
    """Raise NoVerdict unless every proxy is an HAProxy whose health check has reached the broker and rejected it."""
    unclear = [str(proxy) for proxy in stage.entry_proxies if proxy not in stage.balancers]
    for balancer in stage.balancers:
        checks = balancer.page.checks()
        amqp_servers = [server for port in ports for server in balancer.servers_of(node, port)]
        own_results = [checks[server] for server in amqp_servers if checks[server]]  # one that tracks another has none
        is_rejected = any(checks[server] in REJECTED_BY_CHECK for server in balancer.servers_of(node))
        if not is_rejected or not all(result in REJECTED_BY_CHECK for result in own_results):
            unclear.append(str(balancer))
    if unclear or not stage.balancers:
        proxies = format_list(unclear) or "the entry point"
        raise UnsupportedSetting(
            f"no test client reached {node}, which is alone, but no health check of {proxies} rejects it"
        )
