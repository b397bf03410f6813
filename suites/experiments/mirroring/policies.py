"""Mirroring policies: a pattern that misses its intended queue, and policies that change under load.

The changes need no injected fault, because removing replicas, including the leader's, is the risk under test.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from experiments.probes.unreplicated_queues import try_declare
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.lease import Stage
from pytest_rmqha.replicas import Replicas
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

MISNAMED, NAMED = "payments.ha", "ha-payments"
MISMATCHED_POLICY, MISMATCHED_PATTERN = "mirrors-for-payments", "^ha-"
POLICY, OLD, NEW, BORN = "replicas", "mirrored.later", "mirrored.from-birth", "mirrored.born-under"
PATTERN = r"^mirrored\."


@dataclass(frozen=True)
class PolicyMismatch:
    """Two queues, of which only one matches the mirroring policy."""

    policies_in_vhost: frozenset[str]
    policy_in_force: dict[str, str]  # queue -> policy name, or ""
    copies: dict[str, frozenset[str]]  # queue -> nodes with a replica
    passive_response: str = ""  # the response to a passive declaration of the unmatched queue while its node was down
    matched_queue_leader: str = ""  # the new leader of the matched queue


def declare(stage: Stage, home: Node) -> PolicyMismatch:
    cluster = stage.cluster
    cluster.policy(MISMATCHED_POLICY, MISMATCHED_PATTERN, ha_mode="all", ha_sync_mode="automatic")
    for queue in (MISNAMED, NAMED):
        cluster.declare(queue, home=home)
    cluster.await_synced(NAMED, copies=len(cluster.nodes))
    api = cluster.any_answering().api
    return PolicyMismatch(
        frozenset(str(p["name"]) for p in api.get(f"policies/{cluster.vhost}")),
        {q: _policy_of(home, cluster.vhost, q) for q in (MISNAMED, NAMED)},
        {q: cluster.replicas(q).members for q in (MISNAMED, NAMED)},
    )


def _policy_of(node: Node, vhost: str, queue: str) -> str:
    """Return the queue's current policy name. The management API reports it several seconds late."""
    found = f'{{ok, Q}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"{vhost}">>, queue, <<"{queue}">>))'
    return "".join(node.evaluate(f"{found}, rabbit_policy:name(Q).").split('"')[1:2])


def probe_during_outage(pair: PolicyMismatch, stage: Stage, workload: Workload, home: Node) -> PolicyMismatch:
    """Add the new leader of the matched queue, and the response to a passive declaration of the other."""
    leader = stage.cluster.await_leader(NAMED, other_than=home, within=seconds(15))
    return dataclasses.replace(
        pair, passive_response=try_declare(workload, MISNAMED, passive=True), matched_queue_leader=leader.name
    )


@dataclass(frozen=True)
class Step:
    """A policy change and the replicas that must result from it."""

    title: str
    definition: Mapping[str, object] | None  # None removes the policy
    wanted: Callable[[Replicas], bool]


@dataclass(frozen=True)
class PolicyChanges:
    """Replicas after each policy change."""

    history: History
    home: str
    third: str
    second: str
    before: Replicas
    at_birth: Replicas
    replicas: Mapping[str, Mapping[str, Replicas]]  # step -> queue -> replicas
    born: Mapping[str, Replicas]  # step -> replicas of a queue declared under that step's policy
    progressed: tuple[str, ...]  # steps after which the load made progress
    all_nodes: frozenset[str]


@experiment(seconds=16)
def mirroring_policies_are_set_changed_and_removed(stage: Stage) -> PolicyChanges:
    home, second, third, *_ = stage.cluster.nodes
    cluster = stage.cluster
    cluster.declare(OLD, home=home)
    before = cluster.replicas(OLD)
    cluster.policy(POLICY, f"^{NEW}$", ha_mode="exactly", ha_params=2, ha_sync_mode="automatic")
    cluster.declare(NEW, home=home)
    at_birth = _await_replicas(stage, "policy of exactly 2 before the queue", NEW, lambda r: len(r.members) == 2)

    steps = (
        Step("all", {"ha_mode": "all"}, lambda r: len(r.members) == len(cluster.nodes)),
        Step("exactly 2", {"ha_mode": "exactly", "ha_params": 2}, lambda r: len(r.members) == 2),
        _nodes_step("nodes with the leader", home.name, third.name),
        _nodes_step("nodes without the leader", second.name, third.name),
        Step("removed", None, lambda r: r.members == {r.leader}),
    )
    workload = stage.workload(OLD, NEW)
    followed: dict[str, dict[str, Replicas]] = {}
    born: dict[str, Replicas] = {}
    progressed: list[str] = []
    with workload.running():
        for number, step in enumerate(steps):
            _apply_step(stage, step)
            followed[step.title] = {q: _await_replicas(stage, step.title, q, step.wanted) for q in workload.queues}
            fresh = cluster.declare(f"{BORN}-{number}")
            born[step.title] = _await_replicas(stage, step.title, fresh, step.wanted)
            # Delete it before the next step: a policy that moves five leaders at once can stall one of the queues.
            cluster.any_answering().api.ask("DELETE", f"queues/{cluster.vhost}/{fresh}", timeout=15)
            workload.await_progress(within=seconds(15))
            progressed.append(step.title)
    names = (home.name, third.name, second.name)
    all_nodes = frozenset(node.name for node in cluster.nodes)
    return PolicyChanges(workload.history, *names, before, at_birth, followed, born, tuple(progressed), all_nodes)


def _nodes_step(title: str, *names: str) -> Step:
    return Step(title, {"ha_mode": "nodes", "ha_params": list(names)}, lambda r: r.members == set(names))


def _apply_step(stage: Stage, step: Step) -> None:
    cluster = stage.cluster
    if step.definition is None:
        cluster.any_answering().api.ask("DELETE", f"policies/{cluster.vhost}/{POLICY}", timeout=15)
    else:
        cluster.policy(POLICY, PATTERN, ha_sync_mode="automatic", **step.definition)
    stage.timeline.add("note", f"policy: {step.title}")


def _await_replicas(stage: Stage, title: str, queue: str, wanted: Callable[[Replicas], bool]) -> Replicas:
    with stage.timeline.waiting("the replicas to match the policy"):
        return await_match(
            lambda: stage.cluster.replicas(queue),
            lambda r: wanted(r) and r.leader in r.members and r.in_sync >= r.members,
            what=f"synchronised replicas of {queue} that match the policy ({title})",
            within=seconds(20),
            ignore=(ToolFailed, KeyError),
            error=InvariantNotUpheld,
        )
