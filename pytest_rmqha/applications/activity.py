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

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.node import Node
from pytest_rmqha.waiting import truncate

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

# QUERY is one Erlang expression, in the parts below. The element() positions are the columns of the tables in
# rabbit_core_metrics.erl. Its variables: P is a process, I its properties, T a table row, V a vhost, Q a queue and
# X an exchange.

# Id names a process. The application is every user but the harness's. IsBlocked costs a call, so it is optional.
_HELPERS = """
Get = fun proplists:get_value/2,
Id = fun(P) -> iolist_to_binary(io_lib:format("~w/~w", [node(P), erlang:phash2(P)])) end,
Address = fun(A) -> iolist_to_binary(case is_tuple(A) of true -> rabbit_misc:ntoa(A); false -> "" end) end,
IsApplication = fun(<<"rmqha-app-", _/binary>>) -> true; (<<"rmqha-", _/binary>>) -> false;
  (<<"balancer-check">>) -> false; (U) -> is_binary(U) end,
IsBlocked = fun(P) -> WITH_STATE andalso
  rpc:call(node(), rabbit_networking, connection_info, [P, [state]], 500) =:= [{state, blocked}] end,
"""

# Read returns the rows of one node. It first finds the application's network connections, and their channels.
_BEGIN_READ = """\
Read = fun() ->
  Connections = [{P, I} || {P, I} <- ets:tab2list(connection_created), IsApplication(Get(user, I)),
    Get(type, I) =/= direct, is_process_alive(P)],
  Channels = maps:from_list([{P, Get(connection, I)} || {P, I} <- ets:tab2list(channel_created),
    lists:keymember(Get(connection, I), 1, Connections)]),
  Count = fun(P, Kind, {resource, V, _, Name}, N) ->
    #{row => counter, channel => Id(P), kind => Kind, vhost => V, name => Name, count => N} end,
"""

# One row for each connection, and one for each channel.
_CLIENT_ROWS = """\
  [#{row => connection, id => Id(P), since => Get(connected_at, I), node => node(), user => Get(user, I),
     heartbeat => Get(timeout, I), peer => Address(Get(peer_host, I)), blocked => IsBlocked(P)} \
|| {P, I} <- Connections]
  ++ [#{row => channel, id => Id(P), connection => Id(C),
        transactional => lists:any(fun({_, I}) -> Get(transactional, I) =:= true end, ets:lookup(channel_metrics, P))}
      || {P, C} <- maps:to_list(Channels)]
"""

# A channel's totals come from three tables, with one list comprehension each. Column 1 is the key.
#
#   table                           key                           columns read
#   channel_exchange_metrics        {channel, exchange}           2: published, 3: confirmed
#   channel_queue_metrics           {channel, queue}              7: acknowledged; with auto-ack, 3: got, 5: delivered
#   channel_queue_exchange_metrics  {channel, {queue, exchange}}  2: routed to the queue
#
# In each, "{P, X} <- [element(1, T)]" unpacks the key, and "maps:is_key(P, Channels)" keeps the application's channels.
# "{Kind, ...} <- [...]" turns one table row into a counter of each kind.
_COUNTER_ROWS = """\
  ++ [Count(P, Kind, X, element(At, T)) || T <- ets:tab2list(channel_exchange_metrics), {P, X} <- [element(1, T)],
      maps:is_key(P, Channels), {Kind, At} <- [{publish, 2}, {confirm, 3}]]
  ++ [Count(P, Kind, Q, N) || T <- ets:tab2list(channel_queue_metrics), {P, Q} <- [element(1, T)],
      maps:is_key(P, Channels), {Kind, N} <- [{ack, element(7, T)}, {'auto-ack', element(3, T) + element(5, T)}]]
  ++ [Count(P, routed, Q, element(2, T)) || T <- ets:tab2list(channel_queue_exchange_metrics),
      {P, {Q, _}} <- [element(1, T)], maps:is_key(P, Channels)]
"""

# One row for each consumer. parse_activity drops those that are not the application's.
# The key is {queue, channel, consumer tag}. Column 3 says whether it acknowledges, and column 5 whether it is active.
_CONSUMER_ROWS = """\
  ++ [#{row => consumer, channel => Id(P), vhost => V, name => Q, acks => element(3, T), active => element(5, T)}
      || T <- ets:tab2list(consumer_created), {{resource, V, _, Q}, P, _} <- [element(1, T)]]
"""

# Runs Read on each connected node, and fails if none answers. In base64, Erlang's printing cannot change the JSON.
_ASK_NODES = """\
Answers = [rpc:call(N, erlang, apply, [Read, []], 2000) || N <- [NODES], lists:member(N, [node() | nodes()])],
Rows = lists:append([A || A <- Answers, is_list(A)]),
true = lists:any(fun erlang:is_list/1, Answers),
binary_to_list(base64:encode(iolist_to_binary(rabbit_json:encode(#{rows => Rows})))).
"""

_READ_FUNCTION = _BEGIN_READ + _CLIENT_ROWS + _COUNTER_ROWS + _CONSUMER_ROWS + "end,\n"
QUERY = _HELPERS + _READ_FUNCTION + _ASK_NODES
"""``read_activity`` fills in NODES and WITH_STATE."""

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
    query = QUERY.replace("NODES", names).replace("WITH_STATE", str(with_state).lower())
    output = via.evaluate(query)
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
    codes = ",".join(str(byte) for byte in name.encode())
    return f"binary_to_atom(<<{codes}>>, utf8)"


Consumer = ObservedConsumer  # the released name
