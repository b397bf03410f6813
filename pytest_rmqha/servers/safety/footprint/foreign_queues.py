"""Reads the queues that are not a run's, and tells how a fault could harm one."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from typing import Any

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.queues.queue import Queue, describe
from pytest_rmqha.servers.collect.survey import Evaluate, query_broker
from pytest_rmqha.stack.steady import VHOST_PREFIX

Entry = Mapping[str, Any]
"""One queue, as the Erlang in ``QUEUES`` reports it."""
LONGEST_ABSENCE = 900
"""The seconds for which a fault may keep consumers away: a reboot and the start of the programs, at their limits."""
LONGEST_RUN = 3600
"""The seconds that a run is assumed to take at most."""
MILLISECONDS_PER_SECOND = 1000

# Only the leader of a quorum queue has its counts, so ReadInfo asks the leader's node.
# ReadCounts and ReadReplicas omit the values that the queue does not report.
_READERS = """
ListOrEmpty = fun(Read) ->
  try Read() of
    List when is_list(List) -> List;
    _ -> []
  catch _:_ -> []
  end
end,
FindLeader = fun(Queue) ->
  case amqqueue:get_pid(Queue) of
    {_, Leader} -> Leader;
    Pid when is_pid(Pid) -> node(Pid);
    _ -> node()
  end
end,
ReadInfo = fun(Queue, Keys) ->
  ListOrEmpty(fun() -> rpc:call(FindLeader(Queue), rabbit_amqqueue, info, [Queue, Keys], 10000) end)
end,
ReadCounts = fun(Queue, Keys) ->
  [{Key, Count} || {Key, Count} <- ReadInfo(Queue, Keys), is_integer(Count)]
end,
ListNodes = fun(ReadPids) ->
  [node(Pid) || Pid <- ListOrEmpty(ReadPids)]
end,
ReadReplicas = fun(Queue) ->
  [{Key, Nodes} || {Key, Nodes} <- ReadInfo(Queue, [members, online]), is_list(Nodes)]
end,
"""

# Each type of queue reports its replicas and counts in different fields.
_FIELDS_BY_TYPE = """\
ReadFieldsOfType = fun
  (rabbit_classic_queue, Queue) ->
    [
      {type, classic},
      {node, FindLeader(Queue)},
      {slave_nodes, ListNodes(fun() -> amqqueue:get_slave_pids(Queue) end)},
      {synchronised_slave_nodes, ListNodes(fun() -> amqqueue:get_sync_slave_pids(Queue) end)}
      | ReadCounts(Queue, [messages, messages_persistent])
    ];
  (rabbit_quorum_queue, Queue) ->
    [{type, quorum} | ReadReplicas(Queue) ++ ReadCounts(Queue, [messages, messages_unacknowledged])];
  (rabbit_stream_queue, Queue) ->
    [{type, stream} | ReadReplicas(Queue)];
  (OtherType, _) ->
    [{type, OtherType}]
end,
"""

# Builds a map for each queue whose virtual host does not begin with the run's prefix.
_RESULT = """\
[
  maps:from_list([
    {vhost, Vhost},
    {name, Name},
    {durable, amqqueue:is_durable(Queue)},
    {auto_delete, amqqueue:is_auto_delete(Queue)},
    {exclusive, is_pid(amqqueue:get_exclusive_owner(Queue))},
    {arguments, maps:from_list([{Key, Value} || {Key, _, Value} <- amqqueue:get_arguments(Queue), is_integer(Value)])},
    {effective_policy_definition,
      case rabbit_policy:effective_definition(Queue) of
        undefined -> #{};
        Definition -> rabbit_data_coercion:to_map(Definition)
      end}
    | ReadFieldsOfType(amqqueue:get_type(Queue), Queue)
  ])
  || Queue <- rabbit_amqqueue:list(),
     {resource, Vhost, queue, Name} <- [amqqueue:get_name(Queue)],
     string:prefix(Vhost, "PREFIX") =:= nomatch
]
""".replace("PREFIX", VHOST_PREFIX)

QUEUES = _READERS + _FIELDS_BY_TYPE + _RESULT
"""Erlang that lists the queues outside the run's virtual hosts, with the field names of the management API.

Unlike that API, it needs no user and does not lag.
"""


def read_foreign_queues(evaluate: Evaluate) -> list[Entry]:
    """Return the queues outside the run's virtual hosts.

    Raise ToolFailed if the replicas of a queue are unknown, because it would then seem to be in no danger.
    """
    queues = list(query_broker(evaluate, QUEUES))
    for queue in queues:
        if queue["type"] in ("quorum", "stream") and not queue.get("members"):
            raise ToolFailed(f"{describe('queue', queue['vhost'], queue['name'])} does not report its replicas")
    return queues


def is_temporary(entry: Entry) -> bool:
    """Return whether the queue is declared to disappear: with its clients, with its broker, or during a run."""
    queue = Queue.from_api(entry)
    expires_soon = queue.limit("expires") < LONGEST_RUN * MILLISECONDS_PER_SECOND
    return bool(entry.get("exclusive")) or queue.auto_delete or not queue.durable or expires_soon


def will_not_synchronise(entry: Entry, *, is_in_use: bool = False) -> bool:
    """Return whether a mirror that restarts would stay behind until the queue is drained or synchronised by hand."""
    queue = Queue.from_api(entry)
    is_mirrored = queue.type == "classic" and len(queue.replicas.members) > 1
    is_manual = queue.effective_policy.get("ha-sync-mode") != "automatic"
    return is_mirrored and is_manual and (is_in_use or queue.replicas.messages != 0)


def explain_danger(
    entry: Entry, nodes: Collection[str], *, is_in_use: bool = False, limits_deliveries: bool = False
) -> str:
    """Return how a fault that disconnects clients and stops these nodes could harm the queue, or "".

    A queue that ``is_in_use`` may get messages at any moment, so it does not help that it was empty.
    ``limits_deliveries`` says that the release series gives every quorum queue a delivery limit.
    """
    queue = Queue.from_api(entry)
    if is_in_use:
        danger = _explain_limits(queue, entry, limits_deliveries=limits_deliveries)
        if danger:
            return danger
    if queue.type == "classic":
        return _explain_classic(queue, entry, nodes, is_in_use=is_in_use)

    # A quorum queue or a stream keeps its messages, but serves its clients only with a majority.
    members = queue.replicas.members
    remaining = queue.replicas.in_sync - set(nodes)
    keeps_majority = 2 * len(remaining) > len(members)
    if is_in_use and members.intersection(nodes) and not keeps_majority:
        return "would have no majority"
    return ""


def _explain_limits(queue: Queue, entry: Entry, *, limits_deliveries: bool) -> str:
    """Return the limit that drops messages while consumers are away, or because they were disconnected."""
    if queue.limit("expires") < LONGEST_ABSENCE * MILLISECONDS_PER_SECOND:
        return "expires while its consumers are away"
    if queue.limit("message-ttl") < LONGEST_ABSENCE * MILLISECONDS_PER_SECOND:
        ttl = queue.limit("message-ttl") / MILLISECONDS_PER_SECOND
        return f"has a message TTL of {ttl:g} s"
    if queue.capacity(1) < math.inf:
        return "has a length limit"
    if queue.type != "quorum":
        return ""
    if queue.limit("delivery-limit") < math.inf:
        return "has a delivery limit"
    # The default of 20 is reached only by a message that a consumer holds through one fault after another.
    has_default_limit = limits_deliveries and queue.setting("delivery-limit") is None
    if has_default_limit and entry.get("messages_unacknowledged") != 0:
        return "has unacknowledged messages and the default delivery limit"
    return ""


def _explain_classic(queue: Queue, entry: Entry, nodes: Collection[str], *, is_in_use: bool) -> str:
    """Return how the fault could make a classic queue lose messages, or ""."""
    replicas = queue.replicas
    if replicas.messages == 0 and not is_in_use:
        return ""
    if entry.get("exclusive") or queue.auto_delete:
        return "is deleted when its clients disconnect"
    if replicas.members.isdisjoint(nodes):
        return ""
    if will_not_synchronise(entry, is_in_use=is_in_use):
        return "has mirrors that do not synchronise by themselves"
    if len(replicas.members) > 1:
        # Mirrors can be promoted without their messages after a second failure, or in a partial partition.
        is_safe = len(nodes) == 1 and replicas.in_sync == replicas.members
        return "" if is_safe else "depends on its mirrors"
    if not queue.durable:
        return "is transient"
    if is_in_use:
        return "may get transient messages"
    are_all_persistent = entry.get("messages_persistent", -1) == replicas.messages
    return "" if are_all_persistent else "has transient messages"
