"""Notices other clients by the brokers' message counters, which also show those that never stay connected."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from pytest_rmqha import clock
from pytest_rmqha.backends.servers.survey import Evaluate, query_broker
from pytest_rmqha.steady import VHOST_PREFIX

COUNTERS = """
Call = fun(N, M, F, A, Otherwise) -> case rpc:call(N, M, F, A, 10000) of {badrpc, _} -> Otherwise; R -> R end end,
Text = fun(X) -> iolist_to_binary(io_lib:format("~w", [X])) end,
Nodes = [N || N <- [node() | nodes()], Call(N, rabbit, is_running, [], false)],
Vhosts = [[<<"the virtual host ", V/binary>>, Text({N, Table, Interval}), lists:sum(tuple_to_list(Last))]
  || N <- Nodes, Table <- [vhost_stats_fine_stats, vhost_stats_deliver_stats],
     {{V, Interval}, Slide} <- Call(N, ets, tab2list, [Table], []), string:prefix(V, "PREFIX") =:= nomatch,
     Last <- [exometer_slide:last(Slide)], is_tuple(Last)],
Protocols = [[<<"the protocol ", (Text(P))/binary>>, Text({N, Labels}),
    maps:get(messages_received_total, Values, 0) + maps:get(messages_delivered_total, Values, 0)]
  || N <- Nodes, {Labels, Values} <- maps:to_list(Call(N, rabbit_global_counters, overview, [], #{})),
     is_list(Labels) orelse is_map(Labels), {protocol, P} <- rabbit_data_coercion:to_proplist(Labels), P =/= amqp091],
Setting = fun(N, App, Key, Default) -> Call(N, application, get_env, [App, Key, Default], Default) end,
#{counters => Vhosts ++ Protocols,
  interval => lists:max([Setting(N, rabbit, collect_statistics_interval, 5000) || N <- Nodes]),
  blind => [N || N <- Nodes, Setting(N, rabbit, collect_statistics, none) =/= fine
    orelse not is_pid(Call(N, erlang, whereis, [channel_exchange_metrics_metrics_collector], undefined))
    orelse not is_integer(Call(N, ets, info, [vhost_stats_fine_stats, size], undefined))]}
""".replace("PREFIX", VHOST_PREFIX)
"""Erlang that reads the message counters of each node.

``Call`` asks a node, and gives ``Otherwise`` if that fails. ``Vhosts`` has the management plugin's latest samples for
the virtual hosts that are not the run's. ``Protocols`` has the received and delivered messages of each other protocol.

``counters`` has rows of what is counted, where, and the count. A sum over the cluster would fall with each restart, and
hide an increase. ``interval`` is the milliseconds between a channel's reports, and ``blind`` lists the nodes that
collect no statistics.

A run speaks only AMQP 0-9-1, so messages of any other protocol are foreign. Those have no counters by virtual host.
"""
AGGREGATED_WITHIN = 7.0
"""Seconds: the management plugin adds up the channels' reports every 5 s."""


@dataclass(frozen=True)
class Traffic:
    """The counters at one moment, by what they count and where. ``blind_nodes`` keep none."""

    counters: Mapping[tuple[str, str], int]
    blind_nodes: tuple[str, ...]
    comparable_at: float
    """From this time on, a second look shows the messages that were sent at the time of this one."""

    def list_active_since(self, earlier: Traffic) -> list[str]:
        """Return the virtual hosts and protocols that have had traffic. A restart resets a node's counters to 0."""
        active = set()
        for (subject, place), count in self.counters.items():
            if count != 0 and count != earlier.counters.get((subject, place)):
                active.add(subject)
        return sorted(active)


def read_traffic(evaluate: Evaluate) -> Traffic:
    answer = query_broker(evaluate, COUNTERS)
    counters = {(subject, place): count for subject, place, count in answer["counters"]}
    report_interval = answer["interval"] / 1000
    comparable_at = clock.now() + report_interval + AGGREGATED_WITHIN
    return Traffic(counters, tuple(answer["blind"]), comparable_at)
