"""Notices other clients by the brokers' message counters, which also show those that never stay connected."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from pytest_rmqha.base import clock
from pytest_rmqha.servers.collect.survey import Evaluate, query_broker
from pytest_rmqha.stack.steady import VHOST_PREFIX

_HELPERS = """
CallOrDefault = fun(Node, Module, Function, Arguments, Default) ->
  case rpc:call(Node, Module, Function, Arguments, 10000) of
    {badrpc, _} -> Default;
    Result -> Result
  end
end,
ToText = fun(Term) -> iolist_to_binary(io_lib:format("~w", [Term])) end,
RunningNodes = [Node || Node <- [node() | nodes()], CallOrDefault(Node, rabbit, is_running, [], false)],
"""

# The management plugin keeps a sliding window of samples for each virtual host, and each sample is a tuple of counts.
# This adds up the latest sample of each virtual host that is not the run's.
_VHOST_COUNTERS = """\
VhostCounters = [
  [<<"the virtual host ", Vhost/binary>>, ToText({Node, Table, Interval}), lists:sum(tuple_to_list(Sample))]
  || Node <- RunningNodes,
     Table <- [vhost_stats_fine_stats, vhost_stats_deliver_stats],
     {{Vhost, Interval}, Window} <- CallOrDefault(Node, ets, tab2list, [Table], []),
     string:prefix(Vhost, "PREFIX") =:= nomatch,
     Sample <- [exometer_slide:last(Window)],
     is_tuple(Sample)
],
""".replace("PREFIX", VHOST_PREFIX)

# A run speaks only AMQP 0-9-1, so messages of any other protocol are foreign. Those have no counters by virtual host.
_PROTOCOL_COUNTERS = """\
ProtocolCounters = [
  [
    <<"the protocol ", (ToText(Protocol))/binary>>,
    ToText({Node, Labels}),
    maps:get(messages_received_total, Values, 0) + maps:get(messages_delivered_total, Values, 0)
  ]
  || Node <- RunningNodes,
     {Labels, Values} <- maps:to_list(CallOrDefault(Node, rabbit_global_counters, overview, [], #{})),
     is_list(Labels) orelse is_map(Labels),
     {protocol, Protocol} <- rabbit_data_coercion:to_proplist(Labels),
     Protocol =/= amqp091
],
"""

# A node counts messages only if fine statistics are on, their collector is running, and their table exists.
_RESULT = """\
ReadSetting = fun(Node, App, Key, Default) ->
  CallOrDefault(Node, application, get_env, [App, Key, Default], Default)
end,
#{
  counters => VhostCounters ++ ProtocolCounters,
  interval => lists:max([ReadSetting(Node, rabbit, collect_statistics_interval, 5000) || Node <- RunningNodes]),
  blind => [
    Node
    || Node <- RunningNodes,
       ReadSetting(Node, rabbit, collect_statistics, none) =/= fine
       orelse not is_pid(CallOrDefault(Node, erlang, whereis, [channel_exchange_metrics_metrics_collector], undefined))
       orelse not is_integer(CallOrDefault(Node, ets, info, [vhost_stats_fine_stats, size], undefined))
  ]
}
"""

COUNTERS = _HELPERS + _VHOST_COUNTERS + _PROTOCOL_COUNTERS + _RESULT
"""Erlang that reads the message counters of each node. It returns a map with these keys:

- ``counters``: rows such as ``["the virtual host shop", "{rabbit@mq1,vhost_stats_fine_stats,5}", 120]``. They are not
  added up, because a sum over the cluster would fall with each restart, and hide an increase.
- ``interval``: the milliseconds between two reports of a channel.
- ``blind``: the nodes that do not count messages.
"""
AGGREGATED_WITHIN = 7.0
"""Seconds: the management plugin adds up the channels' reports every 5 s."""


@dataclass(frozen=True)
class Traffic:
    """The message counters of the cluster at one moment."""

    counters: Mapping[tuple[str, str], int]
    """The counts by subject (a virtual host or a protocol) and place (the node and its table)."""
    blind_nodes: tuple[str, ...]
    """The nodes that do not count messages, so that their traffic would go unnoticed."""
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
