"""Reads from the brokers what an application does: its connections, its consumers, and how much it has moved.

The management API lags by seconds and hangs during a partition, so this reads the tables in which each node counts
(rabbit_core_metrics.erl). Their counters are current.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.stack.node import Node, format_erlang_bytes

USER_PREFIX = "rmqha-app-"
"""The start of the user name that the run gives to each service."""
OWN_USER = "user "
"""The start of ``Connection.service`` for a connection that uses other credentials."""


class CounterKind(StrEnum):
    """What a broker counts for each channel. The values are those that ``QUERY`` returns."""

    PUBLISH = "publish"
    CONFIRM = "confirm"
    ACK = "ack"
    AUTO_ACK = "auto-ack"
    ROUTED = "routed"


PUBLISH = CounterKind.PUBLISH
CONFIRM = CounterKind.CONFIRM
ACK = CounterKind.ACK
AUTO_ACK = CounterKind.AUTO_ACK
ROUTED = CounterKind.ROUTED

# QUERY is one Erlang expression, in the parts below. It returns a list of rows such as
#
#   {"row": "counter", "channel": "rabbit@rmq1/42", "kind": "ack", "vhost": "/", "name": "orders", "count": 17}
#
# "[Result || Item <- List, Condition]" is a list comprehension, and "Pattern <- [Value]" in it unpacks one value.
# "element(N, Entry)" is column N of a table in rabbit_core_metrics.erl. Column 1 is the key.

# Id names a process. The application is every user but the harness's. IsBlocked costs a call, so it is optional.
_HELPERS = """
Get = fun proplists:get_value/2,
Id = fun(Pid) -> iolist_to_binary(io_lib:format("~w/~w", [node(Pid), erlang:phash2(Pid)])) end,
Address = fun(Host) ->
  iolist_to_binary(case is_tuple(Host) of true -> rabbit_misc:ntoa(Host); false -> "" end)
end,
IsApplication = fun
  (<<"rmqha-app-", _/binary>>) -> true;
  (<<"rmqha-", _/binary>>) -> false;
  (<<"balancer-check">>) -> false;
  (User) -> is_binary(User)
end,
IsBlocked = fun(Pid) ->
  WITH_STATE andalso rpc:call(node(), rabbit_networking, connection_info, [Pid, [state]], 500) =:= [{state, blocked}]
end,
"""

# Read returns the rows of one node. It first finds the application's network connections, and their channels.
_BEGIN_READ = """\
Read = fun() ->
  Connections = [{Pid, Info} ||
    {Pid, Info} <- ets:tab2list(connection_created),
    IsApplication(Get(user, Info)),
    Get(type, Info) =/= direct,
    is_process_alive(Pid)],
  Channels = maps:from_list([{Pid, Get(connection, Info)} ||
    {Pid, Info} <- ets:tab2list(channel_created),
    lists:keymember(Get(connection, Info), 1, Connections)]),
  CounterRow = fun(Pid, Kind, {resource, Vhost, _, Name}, Total) ->
    #{row => counter, channel => Id(Pid), kind => Kind, vhost => Vhost, name => Name, count => Total}
  end,
"""

_CONNECTION_ROWS = """\
  [#{row => connection, id => Id(Pid), since => Get(connected_at, Info), node => node(), user => Get(user, Info),
     heartbeat => Get(timeout, Info), peer => Address(Get(peer_host, Info)), blocked => IsBlocked(Pid)} ||
    {Pid, Info} <- Connections]
"""

_CHANNEL_ROWS = """\
  [#{row => channel, id => Id(Pid), connection => Id(Connection),
     transactional => lists:any(
       fun({_, Info}) -> Get(transactional, Info) =:= true end,
       ets:lookup(channel_metrics, Pid))} ||
    {Pid, Connection} <- maps:to_list(Channels)]
"""

# The messages that each channel has published to each exchange, and those that were confirmed.
_PUBLISHED_ROWS = """\
  [CounterRow(Pid, Kind, Exchange, element(Column, Entry)) ||
    Entry <- ets:tab2list(channel_exchange_metrics),
    {Pid, Exchange} <- [element(1, Entry)],
    maps:is_key(Pid, Channels),
    {Kind, Column} <- [{publish, 2}, {confirm, 3}]]
"""

# Column 7 counts acknowledgements. With automatic acknowledgement, 3 counts basic.get and 5 counts deliveries.
_CONSUMED_ROWS = """\
  [CounterRow(Pid, Kind, Queue, Total) ||
    Entry <- ets:tab2list(channel_queue_metrics),
    {Pid, Queue} <- [element(1, Entry)],
    maps:is_key(Pid, Channels),
    {Kind, Total} <- [{ack, element(7, Entry)}, {'auto-ack', element(3, Entry) + element(5, Entry)}]]
"""

# The messages of each channel that were routed to each queue.
_ROUTED_ROWS = """\
  [CounterRow(Pid, routed, Queue, element(2, Entry)) ||
    Entry <- ets:tab2list(channel_queue_exchange_metrics),
    {Pid, {Queue, _}} <- [element(1, Entry)],
    maps:is_key(Pid, Channels)]
"""

# parse_activity drops the consumers that are not the application's.
_CONSUMER_ROWS = """\
  [#{row => consumer, channel => Id(Pid), vhost => Vhost, name => Queue,
     acks => element(3, Entry), active => element(5, Entry)} ||
    Entry <- ets:tab2list(consumer_created),
    {{resource, Vhost, _, Queue}, Pid, _} <- [element(1, Entry)]]
"""

# Evaluates the base64-encoded SOURCE on each connected node, and fails if none answers. It is sent as a syntax tree,
# because during an upgrade a function from one version of Erlang does not run on another.
# In base64, Erlang's printing cannot change the JSON.
_ASK_NODES = """\
{ok, Tokens, _} = erl_scan:string(base64:decode_to_string("SOURCE")),
{ok, Tree} = erl_parse:parse_exprs(Tokens),
Answers = [Answer || Node <- [NODES], lists:member(Node, [node() | nodes()]),
  {value, Answer, _} <- [rpc:call(Node, erl_eval, exprs, [Tree, []], 2000)]],
true = Answers =/= [],
Rows = lists:append(Answers),
binary_to_list(base64:encode(iolist_to_binary(rabbit_json:encode(#{rows => Rows})))).
"""

_ROW_LISTS = (_CONNECTION_ROWS, _CHANNEL_ROWS, _PUBLISHED_ROWS, _CONSUMED_ROWS, _ROUTED_ROWS, _CONSUMER_ROWS)
_READ_FUNCTION = _BEGIN_READ + "++".join(_ROW_LISTS) + "end,\n"
QUERY = f"(fun() -> {_HELPERS}{_READ_FUNCTION}Read() end)()."
"""``read_activity`` fills in WITH_STATE. The outer function keeps the helpers out of the reply."""

QueueName = tuple[str, str]
"""A vhost and a name."""
NO_QUEUE: QueueName = ("", "")


@dataclass(frozen=True)
class Connection:
    """One AMQP connection of the application.

    ``service`` is known from the user name that the run gave it; with other credentials it is "user NAME".
    """

    id: str
    service: str
    node: str
    peer: str
    heartbeat: int
    is_blocked: bool = False


@dataclass(frozen=True)
class Counter:
    """How often one channel has done ``kind`` on an exchange (``PUBLISH``, ``CONFIRM``) or else on a queue."""

    connection: Connection
    channel: str
    kind: CounterKind
    resource: QueueName
    count: int


@dataclass(frozen=True)
class ObservedConsumer:
    """One subscription. It is not active while it stands by for a queue's single active consumer."""

    connection: Connection
    queue: QueueName
    acknowledges: bool
    is_active: bool = True


@dataclass(frozen=True)
class Activity:
    """What the brokers see of the application at one moment."""

    connections: tuple[Connection, ...] = ()
    counters: tuple[Counter, ...] = ()
    consumers: tuple[ObservedConsumer, ...] = ()

    @property
    def working(self) -> tuple[Connection, ...]:
        """The connections that have moved a message or have a consumer."""
        used = {counter.connection for counter in self.counters}
        used |= {consumer.connection for consumer in self.consumers}
        return tuple(connection for connection in self.connections if connection in used)

    def select(self, keep: Callable[[Connection], bool]) -> Activity:
        """Return the activity on the connections for which ``keep`` is true."""
        return Activity(
            tuple(connection for connection in self.connections if keep(connection)),
            tuple(counter for counter in self.counters if keep(counter.connection)),
            tuple(consumer for consumer in self.consumers if keep(consumer.connection)),
        )


def read_activity(via: Node, nodes: Sequence[Node], *, with_state: bool = False) -> Activity:
    """Ask ``via`` about these nodes. One that is down or silent contributes nothing.

    ``Connection.is_blocked`` is read only ``with_state``.
    """
    names = ", ".join(_format_atom(node.name) for node in nodes)
    query = QUERY.replace("WITH_STATE", str(with_state).lower())
    source = base64.b64encode(query.encode()).decode()
    output = via.evaluate(_ASK_NODES.replace("NODES", names).replace("SOURCE", source, 1))
    try:
        encoded = output.strip().strip('"')
        answer = json.loads(base64.b64decode(encoded))
        return parse_activity(answer["rows"])
    except (ValueError, KeyError) as error:
        raise ToolFailed(f"{via} did not report the application's activity: {truncate(output.strip(), 200)}") from error


def parse_activity(rows: Sequence[Mapping[str, Any]]) -> Activity:
    """Build the activity from the rows that ``QUERY`` returns."""

    def select(kind: str) -> list[Mapping[str, Any]]:
        return [row for row in rows if row["row"] == kind]

    connections = {row["id"]: _parse_connection(row) for row in select("connection")}
    connection_of = {row["id"]: connections[row["connection"]] for row in select("channel")}
    counters = [_parse_counter(row, connection_of) for row in select("counter") if row["count"]]

    transactional_channels = {row["id"] for row in select("channel") if row["transactional"]}
    counters += [_count_transaction_as_confirm(channel, connection_of[channel]) for channel in transactional_channels]

    consumers = [_parse_consumer(row, connection_of) for row in select("consumer") if row["channel"] in connection_of]
    return Activity(tuple(connections.values()), tuple(counters), tuple(consumers))


def _count_transaction_as_confirm(channel: str, connection: Connection) -> Counter:
    """Return a counter that marks a transactional channel as one that uses confirms.

    A transaction protects a message as a confirm does, but the broker does not count commits. The channel therefore
    gets one nominal confirm, which belongs to no exchange or queue.
    """
    return Counter(connection=connection, channel=channel, kind=CONFIRM, resource=NO_QUEUE, count=1)


def _parse_connection(row: Mapping[str, Any]) -> Connection:
    user = row["user"]
    return Connection(
        id=f"{row['id']}/{row['since']}",  # process ids recur after a restart
        service=user.removeprefix(USER_PREFIX) if user.startswith(USER_PREFIX) else OWN_USER + user,
        node=row["node"],
        peer=row["peer"],
        heartbeat=row["heartbeat"] if isinstance(row["heartbeat"], int) else 0,
        is_blocked=row["blocked"],
    )


def _parse_counter(row: Mapping[str, Any], connection_of: Mapping[str, Connection]) -> Counter:
    return Counter(
        connection=connection_of[row["channel"]],
        channel=row["channel"],
        kind=CounterKind(row["kind"]),
        resource=(row["vhost"], row["name"]),
        count=row["count"],
    )


def _parse_consumer(row: Mapping[str, Any], connection_of: Mapping[str, Connection]) -> ObservedConsumer:
    return ObservedConsumer(
        connection=connection_of[row["channel"]],
        queue=(row["vhost"], row["name"]),
        acknowledges=row["acks"],
        is_active=row["active"] is not False,
    )


def _format_atom(name: str) -> str:
    """Return an Erlang expression for an atom. It is spelled in bytes, so that no character needs quoting."""
    return f"binary_to_atom(<<{format_erlang_bytes(name)}>>, utf8)"
