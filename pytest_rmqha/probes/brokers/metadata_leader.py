"""Finds and moves the leader of Khepri, the metadata store."""

from __future__ import annotations

import contextlib
import re
from typing import Literal

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import BudgetSpent, ToolFailed
from pytest_rmqha.scenarios.oracle import require
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Cluster, Node

Role = Literal["leader", "follower"]
# Erlang expressions that name the leader of the metadata store, and make the leader hand over to another node.
FIND_LEADER = "ra_leaderboard:lookup_leader(rabbitmq_metadata)."
TRANSFER_LEADERSHIP = "ra:transfer_leadership({rabbitmq_metadata, node()}, {rabbitmq_metadata, '%s'})."
# {rabbitmq_metadata,'rabbit@rmq-1'}
LEADER_ANSWER = re.compile(r"\{rabbitmq_metadata,\s*'?(?P<node>[^'}]+)'?\}")


def choose_victim(stage: Stage, role: Role) -> Node:
    """Return a broker that clients reach, after giving it this role in the metadata store if necessary."""
    cluster = stage.cluster
    leader = move_metadata_leader_from(cluster.nodes[0], cluster)
    preferred = leader if role == "leader" else cluster.others(leader)[1]
    victim = stage.choose_broker_with_clients(preferred)
    if victim == preferred:
        return victim

    if role == "leader":
        give_metadata_leadership(victim, cluster)
        has_role = metadata_leader(cluster) == victim
    else:
        has_role = move_metadata_leader_from(victim, cluster) != victim
    require(has_role, f"{victim}, which has the clients, could not be made the {role} of the metadata store")
    return victim


def metadata_leader(cluster: Cluster) -> Node:
    """Return the leader of the metadata store."""
    node = cluster.any_answering()
    output = node.evaluate(FIND_LEADER)
    match = LEADER_ANSWER.search(output)
    if match is None:
        raise ToolFailed(f"could not read the metadata store's leader from {node}: {output.strip()[:100]!r}")
    return cluster.node(match["node"])


def move_metadata_leader_from(spared: Node, cluster: Cluster) -> Node:
    """Try to move the metadata leadership away from ``spared``, and return the leader.

    G1's idle clients need one broker without a fault for 90 s, and earlier kills tend to make that one the leader. If
    the transfer fails, G1 only takes longer.
    """
    if metadata_leader(cluster) == spared:
        give_metadata_leadership(cluster.others(spared)[-1], cluster)
    return metadata_leader(cluster)


def give_metadata_leadership(successor: Node, cluster: Cluster) -> None:
    """Try to make ``successor`` the leader of the metadata store."""
    with contextlib.suppress(BudgetSpent, ToolFailed):
        leader = metadata_leader(cluster)
        if leader != successor:
            leader.evaluate(TRANSFER_LEADERSHIP % successor.name)
            what = f"{successor} to lead the metadata store"
            await_match(lambda: metadata_leader(cluster), lambda now: now == successor, what=what, within=seconds(5))
