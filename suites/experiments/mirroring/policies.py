"""A mirroring policy whose pattern does not match the queue that it was written for; its twin's name does match.

Mirroring policies set, changed and removed under load, on a queue that was there before and on one that came after.

No fault is injected: a policy that removes replicas, the leader's own among them, is risk enough.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from experiments.probes.unreplicated_queues import answer_to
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
    cluster.policy(MISMATCHED_POLICY, MISMATCHED_PATTERN, ha_mode="all", ha_sync_mode="automatic")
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


POLICY, OLD, NEW, BORN = "replicas", "mirrored.later", "mirrored.from-birth", "mirrored.born-under"
PATTERN = r"^mirrored\."


@dataclass(frozen=True)
class Step:
    """What the policy says from now on (None: it is removed), and the replicas that have to follow from it."""

    title: str
    definition: Mapping[str, object] | None
    wanted: Callable[[Replicas], bool]


@dataclass(frozen=True)
class Seen:
    """``replicas``: step -> queue -> replicas once they followed; ``progressed``: steps after which the load moved on.

    ``born``: step -> replicas of the queue that was declared in it, under the load and after the policy.
    """

    history: History
    home: str
    third: str
    second: str
    before: Replicas
    at_birth: Replicas
    replicas: Mapping[str, Mapping[str, Replicas]]
    born: Mapping[str, Replicas]
    progressed: tuple[str, ...]
    everybody: frozenset[str]


@experiment(seconds=16)
def mirroring_policies_are_set_changed_and_removed(stage: Stage) -> Seen:
    home, second, third, *_ = stage.cluster.nodes
    cluster = stage.cluster
    cluster.declare(OLD, home=home)
    before = cluster.replicas(OLD)
    cluster.policy(POLICY, f"^{NEW}$", ha_mode="exactly", ha_params=2, ha_sync_mode="automatic")
    cluster.declare(NEW, home=home)
    at_birth = _await_followed(stage, "policy of exactly 2 before the queue", NEW, lambda r: len(r.members) == 2)

    steps = (
        Step("all", {"ha_mode": "all"}, lambda r: len(r.members) == len(cluster.nodes)),
        Step("exactly 2", {"ha_mode": "exactly", "ha_params": 2}, lambda r: len(r.members) == 2),
        _nodes("nodes with the leader", home.name, third.name),
        _nodes("nodes without the leader", second.name, third.name),
        Step("removed", None, lambda r: r.members == {r.leader}),
    )
    workload = stage.workload(OLD, NEW)
    followed: dict[str, dict[str, Replicas]] = {}
    born: dict[str, Replicas] = {}
    progressed: list[str] = []
    with workload.running():
        for number, step in enumerate(steps):
            _put(stage, step)
            followed[step.title] = {q: _await_followed(stage, step.title, q, step.wanted) for q in workload.queues}
            fresh = cluster.declare(f"{BORN}-{number}")
            born[step.title] = _await_followed(stage, step.title, fresh, step.wanted)
            # It goes before the next step: a policy that moves the leaders of five queues at once leaves one standing still.
            cluster.any_answering().api.ask("DELETE", f"queues/{cluster.vhost}/{fresh}", timeout=15)
            workload.await_progress(within=seconds(15))
            progressed.append(step.title)
    names = (home.name, third.name, second.name)
    everybody = frozenset(node.name for node in cluster.nodes)
    return Seen(workload.history, *names, before, at_birth, followed, born, tuple(progressed), everybody)


def _nodes(title: str, *names: str) -> Step:
    return Step(title, {"ha_mode": "nodes", "ha_params": list(names)}, lambda r: r.members == set(names))


def _put(stage: Stage, step: Step) -> None:
    cluster = stage.cluster
    if step.definition is None:
        cluster.any_answering().api.ask("DELETE", f"policies/{cluster.vhost}/{POLICY}", timeout=15)
    else:
        cluster.policy(POLICY, PATTERN, ha_sync_mode="automatic", **step.definition)
    stage.timeline.add("note", f"policy: {step.title}")


def _await_followed(stage: Stage, title: str, queue: str, wanted: Callable[[Replicas], bool]) -> Replicas:
    with stage.timeline.waiting("replicas as the policy says"):
        return await_match(
            lambda: stage.cluster.replicas(queue),
            lambda r: wanted(r) and r.leader in r.members and r.in_sync >= r.members,
            what=f"replicas of {queue} as the policy says ({title}), in sync",
            within=seconds(20),
            ignore=(ToolFailed, KeyError),
            error=InvariantNotUpheld,
        )
