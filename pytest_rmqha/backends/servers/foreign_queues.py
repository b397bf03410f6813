"""Reads the queues that are not a run's, and tells how a fault could harm one."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from typing import Any

from pytest_rmqha.backends.servers.survey import Evaluate, query_broker
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.queues.queue import Queue, describe
from pytest_rmqha.steady import VHOST_PREFIX

Entry = Mapping[str, Any]
LONGEST_ABSENCE = 900
"""The seconds for which a fault may keep consumers away: a reboot and the start of the programs, at their limits."""
LONGEST_RUN = 3600
"""The seconds that a run is assumed to take at most."""
MILLISECONDS_PER_SECOND = 1000

# Defines Erlang functions that read a queue Q. Try gives an empty list if a call fails. Info asks the queue's Home
# node, because only the leader of a quorum queue has its counts. Counts and Replicas drop the unknown values.
_READERS = """
Try = fun(F) -> try F() of L when is_list(L) -> L; _ -> [] catch _:_ -> [] end end,
Home = fun(Q) -> case amqqueue:get_pid(Q) of {_, Leader} -> Leader; P when is_pid(P) -> node(P); _ -> node() end end,
Info = fun(Q, Keys) -> Try(fun() -> rpc:call(Home(Q), rabbit_amqqueue, info, [Q, Keys], 10000) end) end,
Counts = fun(Q, Keys) -> [{K, N} || {K, N} <- Info(Q, Keys), is_integer(N)] end,
Nodes = fun(F) -> [node(P) || P <- Try(F)] end,
Replicas = fun(Q) -> [{K, L} || {K, L} <- Info(Q, [members, online]), is_list(L)] end,
"""

# Defines ByType, which gives the replicas and counts that each type of queue has.
_FIELDS_BY_TYPE = """\
ByType = fun
  (rabbit_classic_queue, Q) -> [{type, classic}, {node, Home(Q)},
    {slave_nodes, Nodes(fun() -> amqqueue:get_slave_pids(Q) end)},
    {synchronised_slave_nodes, Nodes(fun() -> amqqueue:get_sync_slave_pids(Q) end)}
    | Counts(Q, [messages, messages_persistent])];
  (rabbit_quorum_queue, Q) -> [{type, quorum} | Replicas(Q) ++ Counts(Q, [messages, messages_unacknowledged])];
  (rabbit_stream_queue, Q) -> [{type, stream} | Replicas(Q)];
  (Other, _) -> [{type, Other}] end,
"""

# Builds a map for each queue whose virtual host does not begin with the prefix.
_RESULT = """\
[maps:from_list([{vhost, V}, {name, N}, {durable, amqqueue:is_durable(Q)}, {auto_delete, amqqueue:is_auto_delete(Q)},
  {exclusive, is_pid(amqqueue:get_exclusive_owner(Q))},
  {arguments, maps:from_list([{K, X} || {K, _, X} <- amqqueue:get_arguments(Q), is_integer(X)])},
  {effective_policy_definition,
    case rabbit_policy:effective_definition(Q) of undefined -> #{}; D -> rabbit_data_coercion:to_map(D) end}
  | ByType(amqqueue:get_type(Q), Q)])
 || Q <- rabbit_amqqueue:list(), {resource, V, queue, N} <- [amqqueue:get_name(Q)],
    string:prefix(V, "PREFIX") =:= nomatch]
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
        danger = _explain_limits(queue, entry, limits_deliveries)
        if danger:
            return danger
    if queue.type == "classic":
        return _explain_classic(queue, entry, nodes, is_in_use)

    members = queue.replicas.members
    remaining = queue.replicas.in_sync - set(nodes)
    keeps_majority = 2 * len(remaining) > len(members)
    if is_in_use and members.intersection(nodes) and not keeps_majority:
        return "would have no majority"
    return ""


def _explain_limits(queue: Queue, entry: Entry, limits_deliveries: bool) -> str:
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


def _explain_classic(queue: Queue, entry: Entry, nodes: Collection[str], is_in_use: bool) -> str:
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
