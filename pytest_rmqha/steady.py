"""Steady state: the one description of "whole", asked before and after every scenario.

``problems`` answers with sentences; an empty list is steady. Nothing is repaired here and nothing is excused.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.balancers import UNRESOLVED, Balancer
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import BudgetSpent, HarnessError
from pytest_rmqha.expectations.line import QUORUM_MEMBERS
from pytest_rmqha.expectations.problems import Measure, Problem, blaming, hosts_of
from pytest_rmqha.links import Links
from pytest_rmqha.replicas import Replicas
from pytest_rmqha.vip import Vip
from pytest_rmqha.waiting import Budget, await_match, shortened

UNTOLD = "tells neither partitions nor alarms of"
"""Statistics of a broker come some seconds after its boot."""
NO_CHECK = "no"
"""The first word of haproxy's "no check"."""
MAX_QUEUE_PROBLEMS = 5
"""Each doubtful queue costs a request. Hundreds of them would slow down the recovery that is being waited for."""
OURS = "rmqha."
"""How the vhosts of all scenarios begin. What a queue there lacks, no file has said."""


@dataclass(frozen=True)
class SteadyState:
    """Everything that has to be whole. ``vip`` and ``links`` are None where the topology has none; ``other_vips``: what the
    balancers move besides.

    ``broken_off``: the vhost of a scenario that ended in the middle. Mirrors there that only somebody's hand synchronises have
    lost that hand, which is nothing that the stack did; all else in it is asked as everywhere.
    """

    cluster: Cluster
    balancers: tuple[Balancer, ...]
    vip: Vip | None
    links: Links | None
    other_vips: tuple[Vip, ...] = ()
    broken_off: str = ""
    with_classic_queues: bool = True

    def problems(self, *, metadata: bool = True) -> list[Problem]:
        """``metadata``: whether every broker has to export the same definitions; brokers of two versions write them differently."""
        looks: list[Callable[[], list[Problem]]] = [self._members, self._queues]
        looks += [self._metadata, self._vip] if metadata else [self._vip]
        looks += [
            lambda b=b: _told(lambda: self._backends(b), Measure.HAPROXY, b.service)  # type: ignore[misc]
            for b in self.balancers
        ]
        if self.vip is not None:
            looks += [lambda b=b: _standing_by(b) for b in self.balancers]  # type: ignore[misc]
        if self.links is not None:
            looks.append(lambda links=self.links: [Problem(cut) for cut in links.problems()])  # type: ignore[misc]
        with ThreadPoolExecutor(max_workers=len(looks)) as pool:
            found = [problem for told in pool.map(_told, looks) for problem in told]
        if found and all(UNTOLD in problem for problem in found) and self.cluster.is_without_partitions_and_alarms():
            return []
        return found

    def wait(
        self,
        *,
        within: Budget,
        error: type[Exception],
        what: str,
        when: str = "",
        check: Callable[[], None] = lambda: None,
    ) -> None:
        """Wait until the stack is healthy, or raise ``error`` with the remaining problems.

        ``what`` labels the wait in the status line; ``when`` ("after test_x") goes into the error. ``check`` runs before each
        poll and may raise to end the wait.
        """
        seen: list[Problem] = []

        def is_healthy() -> bool:
            check()
            seen[:] = _told(self.problems)
            return not seen

        try:
            await_match(is_healthy, bool, what=what, within=within, every=0.3)
        except BudgetSpent:
            state = f"did not become healthy within {within}" if within.seconds else "is not healthy"
            summary = f"the stack {state} {when}".rstrip()
            with blaming((problem.measure for problem in seen), self.find_hosts(seen)):
                raise error(f"{summary}: {shortened('; '.join(seen))}") from None

    def find_hosts(self, problems: Sequence[Problem]) -> list[str]:
        """Return the services behind these problems, including a broker that every balancer has marked DOWN."""
        hosts = hosts_of(problems)
        if any(problem.measure == Measure.UP for problem in problems):
            down = [n.service for n in self.cluster.nodes if all("DOWN" in b.sees(n) for b in self.balancers)]
            if len(down) < len(self.cluster.nodes):
                return sorted({*hosts, *down})
        return hosts

    def _members(self) -> list[Problem]:
        everybody = {n.name: n.service for n in self.cluster.nodes}
        found: list[Problem] = []
        for node in self.cluster.nodes:
            if node.state() != "running":
                found.append(Problem(f"container of {node} is {node.state()}", Measure.FORMED, [node.service]))
                continue
            found += [p.of(str(node)) for p in _told(lambda node=node: _view(node, everybody))]  # type: ignore[misc]
        return found

    def _queues(self) -> list[Problem]:
        node = self.cluster.any_answering()
        running = node.running_peers()
        found: list[Problem] = []
        for queue in node.api.queues():
            if len(found) >= MAX_QUEUE_PROBLEMS:
                break
            if not self.with_classic_queues and queue.get("type", "classic") == "classic":
                continue
            replicas, name = Replicas.of(queue), f"queue {queue['name']} in {queue['vhost']}"
            is_ours = str(queue["vhost"]).startswith(OURS)
            if replicas.leader not in running:
                found.append(Problem(f"{name} is {replicas.state} with leader {replicas.leader}"))
            elif (replicas.state != "running" or "state" not in queue) and not _answers(node, queue):
                # The state is what its leader last reported, and the leader in the record may be none.
                state = queue.get("state", "led by nobody")
                found.append(Problem(f"{name} is {state} with leader {replicas.leader}, and does not answer"))
            missing = replicas.members - replicas.in_sync
            if missing and queue.get("type") == "quorum":
                missing -= _at_work(node, queue)
            if missing and self._waits_for_a_hand(queue):
                missing = frozenset()
            if missing:
                its = "" if is_ours or queue.get("type") == "quorum" else Measure.SYNCHRONISED
                found.append(Problem(f"{name}: replicas on {', '.join(sorted(missing))} not in sync", its))
            if few := _replica_count(queue, replicas, len(self.cluster.nodes)):
                found.append(Problem(f"{name} has {few}", "" if is_ours else Measure.REPLICAS))
        return found

    def _waits_for_a_hand(self, queue: Mapping[str, Any]) -> bool:
        """Without ``ha-sync-mode`` a mirror is synchronised by hand, too."""
        policy = queue.get("effective_policy_definition") or {}
        is_left = bool(self.broken_off) and f"{queue['vhost']}.".startswith(f"{self.broken_off}.")
        return is_left and "ha-mode" in policy and policy.get("ha-sync-mode") != "automatic"

    def _metadata(self) -> list[Problem]:
        digests = {str(node): self.cluster.definitions_digest(node) for node in self.cluster.nodes}
        if len(set(digests.values())) > 1:
            told = ", ".join(f"{n} {d[:8]}" for n, d in digests.items())
            return [Problem(f"definitions differ between nodes: {told}")]
        return []

    def _vip(self) -> list[Problem]:
        found = []
        for vip in (*((self.vip,) if self.vip else ()), *self.other_vips):
            holders = [holder.service for holder in vip.holders()]
            if not holders:
                found.append(
                    Problem(f"no balancer holds the VIP {vip.address}", Measure.HAPROXY, map(str, vip.balancers))
                )
            elif len(holders) > 1:
                subject = f"{' and '.join(holders)} {'both' if len(holders) == 2 else 'all'}"
                found.append(Problem(f"{subject} hold the VIP {vip.address}", Measure.HELD_ONCE, holders))
        return found

    def _backends(self, balancer: Balancer) -> list[Problem]:
        states = balancer.in_service()
        if not states:
            return [Problem(f"{balancer} has no backends" + (" in service" if balancer.backends() else ""))]
        blind = sorted(server for server, state in states.items() if state == NO_CHECK)
        down = sorted(server for server, state in states.items() if state not in ("UP", NO_CHECK, UNRESOLVED))
        found = [Problem(f"{balancer} has {', '.join(down)} not UP", Measure.UP)] if down else []
        if nameless := sorted(server for server, state in states.items() if state == UNRESOLVED):
            found.append(Problem(f"{balancer} finds no address for the name of {', '.join(nameless)}"))
        if unchecked := balancer.unchecked():
            found.append(Problem(f"{balancer} has not looked at {', '.join(sorted(unchecked))} yet"))
        if blind:
            found.append(Problem(f"{balancer} never looks at {', '.join(blind)} (not checked)", Measure.CHECKED))
        return found


def _answers(node: Node, queue: Mapping[str, Any]) -> bool:
    """Does its leader answer now? A queue that synchronises does not, before it is done."""
    try:
        node.api.counts(str(queue["vhost"]), str(queue["name"]))
    except HarnessError:
        return False
    return True


def _at_work(node: Node, queue: Mapping[str, Any]) -> frozenset[str]:
    """The members of a quorum queue that lead or follow now, as they say themselves; nobody where they can't be asked.

    Who is online is what a leader last reported. One that was cut off, and does not pause, leaves its own report behind.
    """
    try:
        states = node.api.raft_states(str(queue["vhost"]), str(queue["name"]))
    except (HarnessError, KeyError):
        return frozenset()
    return frozenset(member for member, state in states.items() if state in ("leader", "follower"))


def _standing_by(balancer: Balancer) -> list[Problem]:
    """A dead keepalived on the balancer that does not hold the VIP is seen by nobody until it would have to take over."""
    return (
        []
        if balancer.runs("keepalived")
        else [Problem(f"keepalived does not run on {balancer}", hosts=[balancer.service])]
    )


def _view(node: Node, everybody: Mapping[str, str]) -> list[Problem]:
    """Return the problems that one broker sees. ``everybody`` maps node names to services."""
    view = node.view()
    found: list[Problem] = []
    running = {name for name, n in view.items() if n.get("running")}
    if running != everybody.keys():
        # A broker in the majority points at the missing ones; one in a minority is itself the suspect.
        has_majority = 2 * len(running) > len(everybody)
        missing = [service for name, service in everybody.items() if has_majority and name not in running]
        found.append(Problem(f"sees {sorted(running)} running instead of {sorted(everybody)}", Measure.FORMED, missing))
    for name, seen in view.items():
        host = [everybody[name]] if name in everybody else []
        # Just after a boot, or with statistics switched off, the keys are missing: nobody has looked yet.
        if seen.get("running") and not {"partitions", "mem_alarm", "disk_free_alarm"} <= seen.keys():
            found.append(Problem(f"{UNTOLD} {name} yet", hosts=host))
        if seen.get("partitions"):
            found.append(Problem(f"sees {name} partitioned from {seen['partitions']}", Measure.HEALED))
        for alarm, measure in (("mem", Measure.MEMORY), ("disk_free", Measure.DISK)):
            if seen.get(f"{alarm}_alarm"):
                found.append(Problem(f"sees a {alarm} alarm on {name}", measure, host))
    return found


def _replica_count(queue: object, replicas: Replicas, nodes: int) -> str:
    """How many of how many, if too few. A mirrored queue with ha-mode all needs a replica on every node, a quorum queue as
    many as it began with.
    """
    assert isinstance(queue, dict)
    policy = queue.get("effective_policy_definition") or {}
    wanted = nodes if policy.get("ha-mode") == "all" else 1
    if policy.get("ha-mode") == "exactly":
        wanted = int(policy.get("ha-params", 1))
    if queue.get("type") == "quorum":
        wanted = int((queue.get("arguments") or {}).get("x-quorum-initial-group-size", QUORUM_MEMBERS))
    wanted = min(nodes, wanted)
    return f"{len(replicas.members)} replicas of {wanted}" if len(replicas.members) < wanted else ""


def _told(look: Callable[[], list[Problem]], measure: Measure | str = "", *hosts: str) -> list[Problem]:
    """A look that fails is a problem of its own, told in one sentence; ``measure``: what is broken then.

    Problems that name no host are attributed to ``hosts``.
    """
    try:
        return [Problem(problem, problem.measure, problem.hosts or hosts) for problem in look()]
    except (HarnessError, KeyError) as error:
        return [Problem(f"{type(error).__name__}: {error}", measure, hosts)]
