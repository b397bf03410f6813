"""Reads from the brokers what an application does: its connections, its consumers, and how much it has moved.

The management API lags by seconds and hangs during a partition, so this reads the tables in which each node counts
(rabbit_core_metrics.erl). Their counters are current.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.node import Node
from pytest_rmqha.waiting import truncate

USER_PREFIX, OWN_USER = "rmqha-app-", "user "
PUBLISH, CONFIRM, ACK, AUTO_ACK, ROUTED = "publish", "confirm", "ack", "auto-ack", "routed"
QUERY = """
Get = fun proplists:get_value/2,
Id = fun(P) -> iolist_to_binary(io_lib:format("~w/~w", [node(P), erlang:phash2(P)])) end,
Address = fun(A) -> iolist_to_binary(case is_tuple(A) of true -> rabbit_misc:ntoa(A); false -> "" end) end,
IsApplication = fun(<<"rmqha-app-", _/binary>>) -> true; (<<"rmqha-", _/binary>>) -> false;
  (<<"balancer-check">>) -> false; (U) -> is_binary(U) end,
IsBlocked = fun(P) -> WITH_STATE andalso
  rpc:call(node(), rabbit_networking, connection_info, [P, [state]], 500) =:= [{state, blocked}] end,
Read = fun() ->
  Connections = [{P, I} || {P, I} <- ets:tab2list(connection_created), IsApplication(Get(user, I)),
    Get(type, I) =/= direct, is_process_alive(P)],
  Channels = maps:from_list([{P, Get(connection, I)} || {P, I} <- ets:tab2list(channel_created),
    lists:keymember(Get(connection, I), 1, Connections)]),
  Count = fun(P, Kind, {resource, V, _, Name}, N) ->
    #{row => counter, channel => Id(P), kind => Kind, vhost => V, name => Name, count => N} end,
  [#{row => connection, id => Id(P), since => Get(connected_at, I), node => node(), user => Get(user, I),
     heartbeat => Get(timeout, I), peer => Address(Get(peer_host, I)), blocked => IsBlocked(P)} || {P, I} <- Connections]
  ++ [#{row => channel, id => Id(P), connection => Id(C),
        transactional => lists:any(fun({_, I}) -> Get(transactional, I) =:= true end, ets:lookup(channel_metrics, P))}
      || {P, C} <- maps:to_list(Channels)]
  ++ [Count(P, Kind, X, element(At, T)) || T <- ets:tab2list(channel_exchange_metrics), {P, X} <- [element(1, T)],
      maps:is_key(P, Channels), {Kind, At} <- [{publish, 2}, {confirm, 3}]]
  ++ [Count(P, Kind, Q, N) || T <- ets:tab2list(channel_queue_metrics), {P, Q} <- [element(1, T)],
      maps:is_key(P, Channels), {Kind, N} <- [{ack, element(7, T)}, {'auto-ack', element(3, T) + element(5, T)}]]
  ++ [Count(P, routed, Q, element(2, T)) || T <- ets:tab2list(channel_queue_exchange_metrics),
      {P, {Q, _}} <- [element(1, T)], maps:is_key(P, Channels)]
  ++ [#{row => consumer, channel => Id(P), vhost => V, name => Q, acks => element(3, T), active => element(5, T)}
      || T <- ets:tab2list(consumer_created), {{resource, V, _, Q}, P, _} <- [element(1, T)]]
end,
Answers = [rpc:call(N, erlang, apply, [Read, []], 2000) || N <- [NODES], lists:member(N, [node() | nodes()])],
Rows = lists:append([A || A <- Answers, is_list(A)]),
true = lists:any(fun erlang:is_list/1, Answers),
binary_to_list(base64:encode(iolist_to_binary(rabbit_json:encode(#{rows => Rows})))).
"""

QueueName = tuple[str, str]
"""A vhost and a name."""


@dataclass(frozen=True)
class Connection:
    """``service`` is known from the user name that the run gave it; with other credentials it is "user NAME"."""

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
    kind: str
    resource: QueueName
    count: int


@dataclass(frozen=True)
class ObservedConsumer:
    connection: Connection
    queue: QueueName
    acknowledges: bool
    is_active: bool = True


@dataclass(frozen=True)
class Activity:
    connections: tuple[Connection, ...] = ()
    counters: tuple[Counter, ...] = ()
    consumers: tuple[ObservedConsumer, ...] = ()

    @property
    def working(self) -> tuple[Connection, ...]:
        """The connections that have moved a message or have a consumer."""
        used = {one.connection for one in self.counters} | {one.connection for one in self.consumers}
        return tuple(one for one in self.connections if one in used)

    def select(self, keep: Callable[[Connection], bool]) -> Activity:
        return Activity(
            tuple(filter(keep, self.connections)),
            tuple(one for one in self.counters if keep(one.connection)),
            tuple(one for one in self.consumers if keep(one.connection)),
        )


def read_activity(via: Node, nodes: Sequence[Node], *, with_state: bool = False) -> Activity:
    """Ask ``via`` about these nodes. One that is down or silent contributes nothing."""
    names = ", ".join(f"binary_to_atom(<<{','.join(map(str, node.name.encode()))}>>, utf8)" for node in nodes)
    output = via.evaluate(QUERY.replace("NODES", names).replace("WITH_STATE", str(with_state).lower()))
    try:
        return parse_activity(json.loads(base64.b64decode(output.strip().strip('"')))["rows"])
    except (ValueError, KeyError) as error:
        raise ToolFailed(f"{via} did not report the application's activity: {truncate(output.strip(), 200)}") from error


def parse_activity(rows: Sequence[Mapping[str, Any]]) -> Activity:
    def select(kind: str) -> list[Mapping[str, Any]]:
        return [row for row in rows if row["row"] == kind]

    connections = {
        row["id"]: Connection(
            f"{row['id']}/{row['since']}",  # process ids recur after a restart
            row["user"].removeprefix(USER_PREFIX) if row["user"].startswith(USER_PREFIX) else OWN_USER + row["user"],
            row["node"],
            row["peer"],
            row["heartbeat"] if isinstance(row["heartbeat"], int) else 0,
            row["blocked"],
        )
        for row in select("connection")
    }
    channels = {row["id"]: connections[row["connection"]] for row in select("channel")}
    counters = [
        Counter(channels[row["channel"]], row["channel"], row["kind"], (row["vhost"], row["name"]), row["count"])
        for row in select("counter")
        if row["count"]
    ]
    # A transaction protects a message as a confirm does.
    committing = {row["id"] for row in select("channel") if row["transactional"]}
    counters += [Counter(channels[channel], channel, CONFIRM, ("", ""), 1) for channel in committing]
    consumers = (
        ObservedConsumer(channels[row["channel"]], (row["vhost"], row["name"]), row["acks"], row["active"] is not False)
        for row in select("consumer")
        if row["channel"] in channels
    )
    return Activity(tuple(connections.values()), tuple(counters), tuple(consumers))


Consumer = ObservedConsumer  # the released name
