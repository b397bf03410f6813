"""A running broker: queries, and operations that start, stop, kill and freeze it.

Queries use the management API (4 ms) rather than the CLI tools (0.9 s and most of a core). Where the API's statistics
lag, one node evaluates an Erlang expression (0.2 s) that asks its peers. Commands such as ``rabbitmqctl list_queues``
are avoided, because every broker replies to them directly, bypassing the proxies between the brokers.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from pytest_rmqha.base.clock import now
from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.errors import HarnessError, ToolFailed, UnsupportedSetting
from pytest_rmqha.model.protocols import BrokerApi, Disks, Hosts, ServiceControl, ServiceState
from pytest_rmqha.model.releases import upgrades
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import DEFAULT_SERVICES, Services
from pytest_rmqha.stack.member import HostedMember

EVALUATED = "rmqha: evaluated"
"""An expression prints this after its result, as proof that it ran to the end."""
# Evaluates the Erlang expression $2 on the node $1, with the cookie of the user rabbitmq.
# 1. Find erl_call. In official images, it is next to erl but not on the PATH.
# 2. Find the home folder, which holds the cookie unless RABBITMQ_ERLANG_COOKIE is set.
# 3. Choose long or short node names. A dot in the host part marks a long one.
# 4. Send the expression, and show only what it prints.
ERL_CALL_SCRIPT = r"""
call=$(command -v erl_call) || call=$(dirname "$(readlink -f "$(command -v erl)")")/erl_call
home=$(getent passwd rabbitmq | cut -d: -f6)
case "$1" in *@*.*) kind=-name ;; *) kind=-sname ;; esac
printf '%s\n' "$2" | HOME=${home:-/var/lib/rabbitmq} "$call" -r "$kind" "$1" \
  ${RABBITMQ_ERLANG_COOKIE:+-c "$RABBITMQ_ERLANG_COOKIE"} -fetch_stdout -no_result_term -e
"""

PROCESSES_SCRIPT = (
    "cut -d' ' -f1 /proc/uptime; "  # the uptime in seconds
    "cut -d' ' -f22 /proc/1/stat; "  # when the container's first process started, in clock ticks
    r"for file in /proc/[0-9]*/cmdline; do tr '\0\n' '  ' <$file; echo; done 2>/dev/null"  # a line for each process
)
TICKS_PER_SECOND = 100

# A start script counts as unfinished while it runs one of these processes, but only for some seconds after the start.
CLI_PROCESS = re.compile(
    r"""
    ^ \S* (?: sh | beam\.smp (?:[ ].*)? )           # /bin/sh, or the Erlang VM with its options
    [ ] \S* / (?:rabbitmqctl|rabbitmq-plugins) \b   # /opt/rabbitmq/sbin/rabbitmqctl
    """,
    re.MULTILINE | re.VERBOSE,
)
MAX_AGE_WITH_CLI = 120  # seconds since the container started
# sleep 10, but not sleep 3600 or sleep infinity
SHORT_SLEEP_PROCESS = re.compile(r"^\S*sleep \d\d?(?:\.\d+)?s? $", re.MULTILINE)
MAX_AGE_WITH_SLEEP = 45  # seconds since the container started

KILLED = 137
"""The exit code of a process that SIGKILL has ended."""
GRACE = 30
"""The seconds between SIGTERM and SIGKILL."""
GRACE_BEFORE_ERLANG_25 = 120
"""Before version 25, Erlang unloads modules one by one at exit, long after the broker has closed everything.

That takes 16 to 20 s on two fast, loaded cores and over 30 s on slower ones
(https://github.com/erlang/otp/issues/5031).
"""

# Default ports
EPMD = 4369
DISTRIBUTION = 25672

Evaluate = Callable[[str], str]
"""Evaluates an Erlang expression on some broker, like ``Node.evaluate``."""

NUMBER = re.compile(r"\d+")  # 60, also in {ongoing_change_to,60}


@dataclass(frozen=True)
class Node(HostedMember):
    """One broker.

    After ``kill`` or ``stop`` its host stays up and refuses connections. ``kill_host`` removes the host too.
    """

    service: str
    """The name of its Compose service."""
    hostname: str
    address: str
    api: BrokerApi = field(repr=False, compare=False)
    service_control: ServiceControl = field(repr=False, compare=False)
    hosts: Hosts | None = field(default=None, repr=False, compare=False)
    """Probes its ports and, if it has ``HostPower``, switches its host off and on."""
    called: str = ""
    """The Erlang node name, or empty for ``rabbit@<hostname>``."""
    services: Services = field(default=DEFAULT_SERVICES, repr=False, compare=False)
    """Its AMQP and management endpoints."""
    has_start_script: bool = field(default=False, repr=False, compare=False)
    """Whether the user starts it with a script, such as one that runs ``rabbitmqctl join_cluster``."""
    disks: Disks | None = field(default=None, repr=False, compare=False)
    epmd_port: int = field(default=EPMD, repr=False, compare=False)
    distribution_port: int = field(default=DISTRIBUTION, repr=False, compare=False)
    timeline: Timeline = field(default_factory=Timeline, repr=False, compare=False)
    """Where it records that it had to be killed."""

    @property
    def name(self) -> str:
        return self.called or f"rabbit@{self.hostname}"

    def __str__(self) -> str:
        return self.service

    @property
    def version(self) -> str:
        return str(self.api.get("overview")["rabbitmq_version"])

    @property
    def series(self) -> Series:
        """Return the release series of the running version, assuming that series' default metadata store."""
        version = self.version
        return Series(upgrades.series(version) or version)

    @property
    def without_disk(self) -> str:
        """Return why the broker has no disk that a fault can strike, or an empty string if it has one."""
        return "a run may not strike the disks of servers" if self.disks is None else self.disks.obstacle

    def read_sockets(self) -> str:
        """Return the broker's TCP sockets, as the table of ``/proc/net/tcp``."""
        return self.service_control.exec_often(self.service, "cat", "/proc/net/tcp", "/proc/net/tcp6").out

    def get_disks(self) -> Disks:
        if self.disks is None or self.without_disk:
            raise UnsupportedSetting(f"{self} has no disk of its own: {self.without_disk}")
        return self.disks

    def kill(self) -> None:
        """Send SIGKILL to the node. This is a crash: the page cache survives, unlike in ``faults.disk.power_cut``."""
        self.service_control.kill(self.service)

    def stop(self) -> None:
        """Send SIGTERM, then SIGKILL after 30 s (120 s before Erlang 25), as a service manager does.

        A kill is recorded on the timeline, from which the reports take it. A broker on a server is not killed: it is
        left to its unit, and ToolFailed is raised.
        """
        was_stopped = self.state() == ServiceState.STOPPED  # its exit code is then that of an earlier fault
        grace = self._choose_grace_period()
        began = now()
        self.service_control.stop(self.service, grace=grace)
        if not was_stopped and self.service_control.exit_code(self.service) == KILLED:
            text = f"did not shut down within {grace} s of SIGTERM and had to be killed"
            self.timeline.add(EventKind.FORCED_STOP, self.service, text, at=began, took=now() - began)

    def _choose_grace_period(self) -> int:
        try:
            erlang = str(self.api.get("overview")["erlang_version"])
        except (HarnessError, KeyError):
            return GRACE
        major = erlang.partition(".")[0]
        return GRACE_BEFORE_ERLANG_25 if major.isdecimal() and int(major) < 25 else GRACE

    def stop_by_itself(self) -> None:
        """Stop the node like ``stop``, but raise ToolFailed if it had to be killed, which is a different fault."""
        began = now()
        self.stop()
        forced_stop = self.timeline.last(EventKind.FORCED_STOP, self.service)
        if forced_stop is not None and forced_stop.at >= began:
            raise ToolFailed(f"{self} {forced_stop.text}")

    def runs_start_script(self) -> bool:
        """Return whether the user's start script is still at work. It may yet stop the broker in order to join it."""
        if not self.has_start_script:
            return False
        result = self.service_control.exec_often(self.service, "sh", "-c", PROCESSES_SCRIPT)
        try:
            uptime, start_ticks, processes = result.out.split("\n", 2)
            age = float(uptime) - int(start_ticks) / TICKS_PER_SECOND
        except ValueError:
            raise ToolFailed(f"could not list the processes of {self}: {truncate(result.err.strip(), 200)}") from None

        runs_cli = age < MAX_AGE_WITH_CLI and CLI_PROCESS.search(processes) is not None
        is_sleeping = age < MAX_AGE_WITH_SLEEP and SHORT_SLEEP_PROCESS.search(processes) is not None
        return runs_cli or is_sleeping

    def dialled(self) -> str:
        """Probe the distribution port from another container, and return its ``PortState``."""
        return self._probe(self.distribution_port)

    def pause(self) -> float:
        """Freeze the node, leaving its connections open. Return the monotonic time of the request."""
        return self.service_control.pause(self.service)

    def unpause(self) -> None:
        self.service_control.unpause(self.service)

    def stop_app(self) -> None:
        self.run("rabbitmqctl", "stop_app")

    def start_app(self) -> None:
        self.run("rabbitmqctl", "start_app")

    def evaluate(self, expression: str) -> str:
        """Evaluate an Erlang expression on the node and return the printed result, or raise ToolFailed.

        If ``erl_call`` (0.2 s) is missing, meets TLS distribution or fails, ``rabbitmqctl`` (0.9 s) is used instead.
        Its error messages name the cause.
        """
        expression = expression.strip()
        program = f'io:format("~p~n{EVALUATED}", [begin {expression.removesuffix(".")} end]).'
        result = self.try_run("sh", "-c", ERL_CALL_SCRIPT, "sh", self.name, program)
        if result.out.endswith(EVALUATED):
            return result.out.removesuffix(EVALUATED)
        return self.run("rabbitmqctl", "eval", expression)

    def flush_metadata(self) -> None:
        """Flush Mnesia's log to disk (0.2 s), so that a SIGKILL does not lose recent declarations.

        Mnesia buffers its log for up to 2 s. Khepri writes before it answers.
        """
        self.evaluate("case mnesia:system_info(is_running) of yes -> mnesia:sync_log(); Not -> Not end.")

    def take_leadership(self, vhost: str, queue: str) -> bool:
        """Ask for the leadership of a quorum queue, and return whether this broker has it now."""
        expression = TAKE_LEADERSHIP.format(format_erlang_bytes(vhost), format_erlang_bytes(queue))
        return self.evaluate(expression).strip() == "true"

    def tick_time(self) -> float:
        """Return ``net_ticktime``: the seconds of silence, give or take 25 %, after which a peer counts as down."""
        output = self.evaluate("net_kernel:get_net_ticktime().")
        number = NUMBER.search(output)
        if number is None:
            excerpt = truncate(output.strip(), 100) or "empty"
            raise ToolFailed(f"{self} did not report its net_ticktime; the output was: {excerpt}")
        return float(number[0])

    def gives_up_consumers_after(self) -> float:
        """Return the seconds for which a quorum queue reserves the messages of a consumer on a lost node, or 0."""
        if not self.series.waits_for_disconnected:
            return 0.0
        milliseconds = self.evaluate("application:get_env(rabbit, consumer_disconnected_timeout, 60000).")
        return float(milliseconds) / 1000

    def answers(self) -> bool:
        """Return whether the management API responds to a request that involves no other node."""
        try:
            self.api.get("whoami", timeout=1)
        except (HarnessError, KeyError):
            return False
        return True

    def view(self) -> Mapping[str, Mapping[str, Any]]:
        """Return this node's view of the cluster: the ``/api/nodes`` entries by node name."""
        return {str(entry["name"]): entry for entry in self.api.nodes()}

    def running_peers(self) -> frozenset[str]:
        """Return the names of the nodes that this one reports as running, including its own."""
        return frozenset(name for name, entry in self.view().items() if entry.get("running"))


# Each node lists its own channels: a remote query compares unrelated clocks and times out.
UNACKNOWLEDGED_QUERY = (
    "lists:sum([Count || "
    "Node <- [node() | nodes()], "
    "Channels <- [rpc:call(Node, rabbit_channel, info_local, [[vhost, messages_unacknowledged]])], "
    "[{vhost, Vhost}, {messages_unacknowledged, Count}] <- Channels, "
    "Vhost =:= <<VHOST>>])."
)


# The placeholders take the vhost and the name. A transfer answers with the new leader, or with an error.
TAKE_LEADERSHIP = (
    "{{ok, Q}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<{}>>, queue, <<{}>>)), "
    "{{_, Answer}} = rabbit_quorum_queue:transfer_leadership(Q, node()), "
    "lists:member(Answer, [node(), already_leader])."
)


def format_erlang_bytes(text: str) -> str:
    """Return a text as the content of an Erlang binary that needs no escaping: ``97,98`` for "ab"."""
    return ",".join(str(byte) for byte in text.encode())


def count_unacknowledged(evaluate: Evaluate, vhost: str) -> int:
    """Count the unacknowledged messages in a vhost, including those of dead clients not yet detected."""
    return int(evaluate(UNACKNOWLEDGED_QUERY.replace("VHOST", format_erlang_bytes(vhost))))


# Each node lists its own channels. A channel that ends in this way logs nothing, and its connection stays.
# The clocks of servers may differ, so the connections are compared by their ages.
END_EARLIER_CONSUMERS = (
    "Consumers = [{Now - ConnectedAt, Pid} || "
    "Node <- [node() | nodes()], "
    "Now <- [rpc:call(Node, os, system_time, [millisecond])], "
    "Channels <- [rpc:call(Node, rabbit_channel, info_local, [[vhost, consumer_count, connection, pid]])], "
    "[{vhost, Vhost}, {consumer_count, Count}, {connection, Connection}, {pid, Pid}] <- Channels, "
    "Vhost =:= <<VHOST>>, Count > 0, "
    "[{connected_at, ConnectedAt}] <- "
    "  [rpc:call(Node, rabbit_networking, connection_info, [Connection, [connected_at]], 3000)]], "
    "Youngest = lists:min([infinity | [Age || {Age, _} <- Consumers]]), "
    "length([rabbit_channel:shutdown(Channel) || {Age, Channel} <- Consumers, Age > Youngest])."
)


def end_earlier_consumers(evaluate: Evaluate, vhost: str) -> None:
    """End the consuming channels of a vhost, except those of the latest connection. Their messages are requeued."""
    evaluate(END_EARLIER_CONSUMERS.replace("VHOST", format_erlang_bytes(vhost)))


# The placeholders take the vhost and the name. The leader answers from its state machine, and not from statistics.
CHECKED_OUT_QUERY = (
    "{{ok, Q}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<{}>>, queue, <<{}>>)), "
    "case amqqueue:get_type(Q) of "
    "  rabbit_quorum_queue -> "
    "    Query = {{rabbit_fifo, query_messages_checked_out, []}}, "
    "    {{ok, {{_, Count}}, _}} = ra:leader_query(amqqueue:get_pid(Q), Query, 5000), "
    "    Count; "
    "  _ -> 0 "
    "end."
)


def count_checked_out(evaluate: Evaluate, vhost: str, queue: str) -> int:
    """Count the messages that a quorum queue keeps for consumers, or return 0 for another type of queue.

    It can keep them for a consumer whose broker has died, and then no channel counts them.
    """
    return int(evaluate(CHECKED_OUT_QUERY.format(format_erlang_bytes(vhost), format_erlang_bytes(queue))))


# Lists each named connection as its name in base64, a space (character 32) and its node.
CONNECTIONS_QUERY = (
    "[binary_to_list(base64:encode(Name)) ++ [32 | atom_to_list(Node)] || "
    "Node <- [node() | nodes()], "
    "Pid <- case rpc:call(Node, rabbit_networking, local_connections, [], 3000) of "
    "  {badrpc, _} -> []; "  # the node did not answer within 3 s
    "  Pids -> Pids "
    "end, "
    "[{client_properties, Properties}] <- "
    "  [rpc:call(Node, rabbit_networking, connection_info, [Pid, [client_properties]], 3000)], "
    "is_list(Properties), "  # a connection has none until its handshake is complete
    '{<<"connection_name">>, _, Name} <- Properties].'
)
CONNECTION_AND_NODE = re.compile(r'"([^"\s]*) ([^"\s]+)"')  # "aWRsZQ== rabbit@rmq1"


def list_connections(evaluate: Evaluate) -> Mapping[str, str]:
    """Map the name of each client connection to the node that serves it."""
    connections = {}
    for encoded_name, node_name in CONNECTION_AND_NODE.findall(evaluate(CONNECTIONS_QUERY)):
        name = base64.b64decode(encoded_name).decode(errors="replace")
        connections[name] = node_name
    return connections


HEALTH_QUERY = (
    "lists:all(fun(Node) -> "
    "  rpc:call(Node, rabbit_alarm, get_alarms, []) =:= [] andalso "
    "  case rpc:call(Node, rabbit_node_monitor, partitions, []) of "
    "    [] -> true; "
    "    {badrpc, {'EXIT', {undef, _}}} -> true; "  # from 4.3 on, the metadata store has no partitions
    "    _ -> false "
    "  end "
    "end, [node() | nodes()])."
)


def has_no_partitions_or_alarms(evaluate: Evaluate) -> bool:
    return evaluate(HEALTH_QUERY).strip() == "true"


# In Erlang 21 to 27, the fifth element of the state is unclear_waitfor: the nodes that Mnesia waits for.
AWAITED_PEERS_QUERY = (
    "case catch sys:get_state(mnesia_recover, 2000) of "
    "  State when is_tuple(State), is_list(element(5, State)) -> element(5, State); "
    "  _ -> [] "
    "end."
)
NODE_NAME = re.compile(r"[^\s\[\],']+@[^\s\[\],']+")  # each name in [rabbit@rmq1,'rabbit@mq-2']


def find_awaited_peers(evaluate: Evaluate) -> tuple[str, ...]:
    """Return the stopped peers that a booting broker needs in order to resolve a Mnesia transaction."""
    return tuple(NODE_NAME.findall(evaluate(AWAITED_PEERS_QUERY)))


STRATEGY = "application:get_env(rabbit, cluster_partition_handling, ignore)."
ATOM = re.compile(r"[a-z_]+")  # pause_minority


def read_partition_strategy(evaluate: Evaluate) -> str:
    """Return the effective ``cluster_partition_handling`` strategy, without its parameters."""
    match = ATOM.search(evaluate(STRATEGY))
    return match[0] if match else ""
