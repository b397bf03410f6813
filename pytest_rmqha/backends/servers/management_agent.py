"""Starts a broker's management agent again after a partition has crashed it (see docs/known-behaviour.md).

Nothing else would: the agent's supervisor is a temporary child, so the broker runs on without statistics.
"""

from __future__ import annotations

from pytest_rmqha.backends.servers.survey import Evaluate, query_broker
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import BudgetSpent, ToolFailed
from pytest_rmqha.model.notes import format_list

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


def restart_crashed_agents(evaluate: Evaluate) -> list[str]:
    """Return the nodes whose agent was started again. Raise ToolFailed if one does not stay up."""
    crashed: list[str] = []

    def start_agents() -> list[str]:
        nodes: list[str] = query_broker(evaluate, START_CRASHED_AGENTS)
        crashed.extend(node for node in nodes if node not in crashed)
        return nodes

    try:
        what = "the management agents to run"
        await_match(start_agents, lambda nodes: not nodes, what=what, within=RESTART_WITHIN, every=RETRY_INTERVAL)
    except BudgetSpent:
        raise ToolFailed(
            f"the management agent of {format_list(crashed)} has crashed, and could not be started again. "
            "That broker reports no statistics until you restart it"
        ) from None
    return crashed
