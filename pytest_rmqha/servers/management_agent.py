"""Starts a broker's management agent again after a partition has crashed it (see docs/known-behaviour.md).

Nothing else would: the agent's supervisor is a temporary child, so the broker runs on without statistics. If the agent
crashes while a paused broker resumes, the whole broker stays stopped.
"""

from __future__ import annotations

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import BudgetSpent, ToolFailed
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.servers.collect.survey import Evaluate, query_broker

RESTART_WITHIN = seconds(150)
"""The agent crashes while the socket from before the partition exists. TCP retransmits on it at most 120 s apart."""
RETRY_INTERVAL = 5.0

START_CRASHED_AGENTS = """
Find = fun(Node, Name) -> rpc:call(Node, erlang, whereis, [Name], 10000) end,
Crashed = [
  Node || Node <- [node() | nodes()],
          rpc:call(Node, rabbit, is_running, [], 10000) =:= true,
          is_pid(Find(Node, rabbit_mgmt_agent_sup_sup)),
          Find(Node, rabbit_mgmt_agent_sup) =:= undefined
],
[rpc:call(Node, rabbit_mgmt_agent_sup_sup, start_child, [], 10000) || Node <- Crashed],
Crashed
"""
"""Erlang that returns the nodes whose agent was not running. Only the next call shows whether it has started."""

START_STOPPED_BROKERS = """
Stopped = [
  Node || Node <- [node() | nodes()],
          rpc:call(Node, rabbit, is_running, [], 10000) =:= false,
          rpc:call(Node, rabbit, is_booting, [], 10000) =:= false,
          rpc:call(Node, erlang, whereis, [rabbit_outside_app_process], 10000) =:= undefined
],
[rpc:call(Node, rabbit, start, [], 40000) || Node <- Stopped],
Stopped
"""
"""Erlang that returns the nodes that had given up resuming. A broker that is still paused has that outside process."""


def restart_stopped_brokers(evaluate: Evaluate) -> list[str]:
    """Return the nodes on which RabbitMQ was started again. Raise ToolFailed if one does not stay up."""
    failure = "{nodes} did not resume after the partition. Run rabbitmqctl start_app there"
    return _repeat_until_none(evaluate, START_STOPPED_BROKERS, "the paused brokers to resume", failure)


def restart_crashed_agents(evaluate: Evaluate) -> list[str]:
    """Return the nodes whose agent was started again. Raise ToolFailed if one does not stay up."""
    failure = (
        "the management agent of {nodes} has crashed, and could not be started again. "
        "That broker reports no statistics until you restart it"
    )
    return _repeat_until_none(evaluate, START_CRASHED_AGENTS, "the management agents to run", failure)


def _repeat_until_none(evaluate: Evaluate, statements: str, what: str, failure: str) -> list[str]:
    """Evaluate the statements until they return no node, and return all nodes that they have returned."""
    all_nodes: list[str] = []
    still_down: list[str] = []

    def start() -> list[str]:
        nonlocal still_down
        still_down = query_broker(evaluate, statements)
        all_nodes.extend(node for node in still_down if node not in all_nodes)
        return still_down

    try:
        await_match(start, lambda nodes: not nodes, what=what, within=RESTART_WITHIN, every=RETRY_INTERVAL)
    except BudgetSpent:
        raise ToolFailed(failure.format(nodes=format_list(still_down))) from None
    return all_nodes
