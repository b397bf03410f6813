"""A mirroring policy whose pattern does not match the queue that it was written for; its twin's name does match."""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass

from plays.unmirrored import answer_to
from pytest_rmqha.cluster import Node
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.workload import Workload

MISNAMED, NAMED = "payments.ha", "ha-payments"
POLICY, PATTERN = "mirrors-for-payments", "^ha-"


@dataclass(frozen=True)
class Misnamed:
    """Of the two queues, by name: nodes with a copy and the policy in force ("" if none). ``asked``: while the home was away."""

    policies_in_vhost: frozenset[str]
    policy_in_force: dict[str, str]
    copies: dict[str, frozenset[str]]
    asked: str = ""
    twin_led_by: str = ""


def declare(stage: Stage, home: Node) -> Misnamed:
    cluster = stage.cluster
    cluster.policy(POLICY, PATTERN, ha_mode="all", ha_sync_mode="automatic")
    for queue in (MISNAMED, NAMED):
        cluster.declare(queue, home=home)
    cluster.await_synced(NAMED, copies=len(cluster.nodes))
    api = cluster.any_answering().api
    return Misnamed(
        frozenset(str(p["name"]) for p in api.get(f"policies/{cluster.vhost}")),
        {q: _policy_of(home, cluster.vhost, q) for q in (MISNAMED, NAMED)},
        {q: cluster.replicas(q).members for q in (MISNAMED, NAMED)},
    )


def _policy_of(node: Node, vhost: str, queue: str) -> str:
    """As the broker has it now; the API tells it with the queue's statistics, seconds later."""
    found = f'{{ok, Q}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"{vhost}">>, queue, <<"{queue}">>))'
    return "".join(node.evaluate(f"{found}, rabbit_policy:name(Q).").split('"')[1:2])


def seen_while_away(pair: Misnamed, stage: Stage, workload: Workload, home: Node) -> Misnamed:
    """With a broker's answer when the misnamed queue is asked for, and the node that leads its twin."""
    twin = stage.cluster.await_leader(NAMED, other_than=home, within=seconds(15))
    return dataclasses.replace(pair, asked=answer_to(workload, MISNAMED, passive=True), twin_led_by=twin.name)
