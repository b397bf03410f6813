"""Steady state: the definition of a healthy stack, checked before and after every scenario."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from pytest_rmqha import dialling
from pytest_rmqha.balancers import UNRESOLVED, Balancer
from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import BudgetSpent, HarnessError
from pytest_rmqha.expectations.line import QUORUM_MEMBERS
from pytest_rmqha.expectations.problems import Measure, Problem, blaming, find_misbehaving_hosts
from pytest_rmqha.links import Links
from pytest_rmqha.outside import ServiceState
from pytest_rmqha.queues.size import extend_for_queues, slow_down_for_queues
from pytest_rmqha.replicas import Replicas
from pytest_rmqha.vip import Vip
from pytest_rmqha.waiting import Budget, await_match, format_error, format_value

NO_STATISTICS = "has not yet reported partitions and alarms for"
"""A broker's statistics appear some seconds after it boots."""
NO_CHECK = "no"
"""This is the first word of HAProxy's "no check" status."""
MAX_REPORTED = 8
MAX_QUEUE_PROBLEMS = 5
"""Each suspect queue costs a request, and hundreds of requests would slow down the recovery."""
VHOST_PREFIX = "rmqha."
"""Every scenario's vhost has this prefix. Problems with its queues are not caused by the user's files."""


@dataclass(frozen=True)
class SteadyState:
    """The health checks of a stack. ``vip`` and ``links`` are None if the topology has none.

    ``broken_off`` is the vhost of an aborted scenario. Its manually synchronised mirrors may be unsynchronised, because
    the scenario never got to synchronise them.
    """

    cluster: Cluster
    balancers: tuple[Balancer, ...]
    vip: Vip | None
    links: Links | None
    other_vips: tuple[Vip, ...] = ()
    broken_off: str = ""
    with_classic_queues: bool = True
    queue_count: int = 0
    opaque_proxies: tuple[Balancer, ...] = ()

    def problems(self, *, metadata: bool = True) -> list[Problem]:
        """Return the current problems. Pass ``metadata=False`` for mixed versions, whose exports differ."""
        probes: list[Callable[[], list[Problem]]] = [self._check_brokers, self._check_queues, self._check_proxies]
        probes += [self._check_definitions, self._check_vips] if metadata else [self._check_vips]
        probes += [
            lambda b=b: _run_probe(lambda: self._check_backends(b), Measure.HAPROXY, b.service)  # type: ignore[misc]
            for b in self.balancers
        ]
        if self.vip is not None:
            probes += [lambda b=b: _check_keepalived(b) for b in self.balancers]  # type: ignore[misc]
        if self.links is not None:
            probes.append(lambda links=self.links: [Problem(cut) for cut in links.problems()])  # type: ignore[misc]
        with ThreadPoolExecutor(max_workers=len(probes)) as pool:
            found = [problem for problems in pool.map(_run_probe, probes) for problem in problems]
        only_lagging = found and all(NO_STATISTICS in problem for problem in found)
        return [] if only_lagging and self.cluster.is_without_partitions_and_alarms() else found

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
        within = extend_for_queues(within, self.queue_count)

        def is_healthy() -> bool:
            check()
            seen[:] = _run_probe(self.problems)
            return not seen

        try:
            await_match(is_healthy, bool, what=what, within=within, every=slow_down_for_queues(0.3, self.queue_count))
        except BudgetSpent:
            state = f"did not become healthy within {within}" if within.seconds else "is not healthy"
            summary = f"the stack {state} {when}".rstrip()
            with blaming((problem.measure for problem in seen), self.find_hosts(seen)):
                more = f"; and {format_count(len(seen) - MAX_REPORTED, 'more problem')}" if seen[MAX_REPORTED:] else ""
                raise error(f"{summary}: {'; '.join(seen[:MAX_REPORTED])}{more}") from None

    def find_hosts(self, problems: Sequence[Problem]) -> list[str]:
        """Return the services behind these problems, including a broker that every balancer has marked DOWN."""
        hosts = find_misbehaving_hosts(problems)
        if any(problem.measure == Measure.UP for problem in problems):
            down = [n.service for n in self.cluster.nodes if all("DOWN" in b.sees(n) for b in self.balancers)]
            if len(down) < len(self.cluster.nodes):
                return sorted({*hosts, *down})
        return hosts

    def _check_brokers(self) -> list[Problem]:
        services = {n.name: n.service for n in self.cluster.nodes}
        found: list[Problem] = []
        for node in self.cluster.nodes:
            if node.state() != ServiceState.RUNNING:
                found.append(Problem(f"the container of {node} is {node.state()}", Measure.FORMED, [node.service]))
                continue
            if node.runs_start_script():
                found.append(Problem(f"the start script of {node} has not finished", hosts=[node.service]))
            found += [p.of(str(node)) for p in _run_probe(lambda node=node: _check_view(node, services))]  # type: ignore[misc]
        return found

    def _check_proxies(self) -> list[Problem]:
        port = self.cluster.nodes[0].services.front.port
        return [
            Problem(
                f"no broker answers through {proxy} on port {port} (entry_port in rmqha.yaml)", hosts=[proxy.service]
            )
            for proxy in self.opaque_proxies
            if dialling.time_greeting(proxy.address, port, 2) is None
        ]

    def _check_queues(self) -> list[Problem]:
        node = self.cluster.any_answering()
        running = node.running_peers()
        found: list[Problem] = []
        for queue in node.api.queues():
            if len(found) >= MAX_QUEUE_PROBLEMS:
                break
            if not self.with_classic_queues and queue.get("type", "classic") == "classic":
                continue
            replicas, name = Replicas.of(queue), f"queue {queue['name']} in vhost {queue['vhost']}"
            is_test_queue = str(queue["vhost"]).startswith(VHOST_PREFIX)
            if replicas.leader not in running:
                found.append(
                    Problem(
                        f"{name} has no running leader (state {replicas.state}, last leader {replicas.leader or 'unknown'})"
                    )
                )
            elif (replicas.state != "running" or "state" not in queue) and not _leader_responds(node, queue):
                # The state is the leader's last report, and the recorded leader may no longer lead.
                state = queue.get("state", "unknown")
                found.append(Problem(f"{name} does not respond (state {state}, leader {replicas.leader})"))
            missing = replicas.members - replicas.in_sync
            if missing and queue.get("type") == "quorum":
                missing -= _find_active_members(node, queue)
            if missing and self._awaits_manual_sync(queue):
                missing = frozenset()
            if missing:
                cause = "" if is_test_queue or queue.get("type") == "quorum" else Measure.SYNCHRONISED
                found.append(Problem(f"{name} is not synchronised on {format_value(missing)}", cause))
            if shortfall := _format_shortfall(queue, replicas, len(self.cluster.nodes)):
                found.append(Problem(f"{name} has {shortfall}", "" if is_test_queue else Measure.REPLICAS))
        return found

    def _awaits_manual_sync(self, queue: Mapping[str, Any]) -> bool:
        """Return whether an aborted scenario left this queue with manual synchronisation, which is the default."""
        policy = queue.get("effective_policy_definition") or {}
        is_abandoned = bool(self.broken_off) and f"{queue['vhost']}.".startswith(f"{self.broken_off}.")
        return is_abandoned and "ha-mode" in policy and policy.get("ha-sync-mode") != "automatic"

    def _check_definitions(self) -> list[Problem]:
        digests = {str(node): self.cluster.definitions_digest(node) for node in self.cluster.nodes}
        if len(set(digests.values())) > 1:
            found = ", ".join(f"{node} has digest {digest[:8]}" for node, digest in digests.items())
            return [Problem(f"definitions differ between nodes: {found}")]
        return []

    def _check_vips(self) -> list[Problem]:
        found = []
        for vip in (*((self.vip,) if self.vip else ()), *self.other_vips):
            holders = [holder.service for holder in vip.holders()]
            if not holders:
                found.append(
                    Problem(f"no balancer holds the VIP {vip.address}", Measure.HAPROXY, map(str, vip.balancers))
                )
            elif len(holders) > 1:
                subject = f"{format_value(holders)} {'both' if len(holders) == 2 else 'all'}"
                found.append(Problem(f"{subject} hold the VIP {vip.address}", Measure.HELD_ONCE, holders))
        return found

    def _check_backends(self, balancer: Balancer) -> list[Problem]:
        states = balancer.in_service()
        if not states:
            return [Problem(f"{balancer} has no backends" + (" in service" if balancer.backends() else ""))]
        without_check = sorted(server for server, state in states.items() if state == NO_CHECK)
        down = sorted(server for server, state in states.items() if state not in ("UP", NO_CHECK, UNRESOLVED))
        found = [Problem(f"{balancer} reports {format_value(down)} as not UP", Measure.UP)] if down else []
        if unresolved := sorted(server for server, state in states.items() if state == UNRESOLVED):
            found.append(Problem(f"{balancer} cannot resolve the address of {format_value(unresolved)}"))
        if unchecked := balancer.unchecked():
            found.append(Problem(f"{balancer} has not finished its first health check of {format_value(unchecked)}"))
        if without_check:
            found.append(Problem(f"{balancer} has no health check for {format_value(without_check)}", Measure.CHECKED))
        return found


def _leader_responds(node: Node, queue: Mapping[str, Any]) -> bool:
    """Return whether the queue's leader responds. It does not while the queue is synchronising."""
    try:
        node.api.counts(str(queue["vhost"]), str(queue["name"]))
    except HarnessError:
        return False
    return True


def _find_active_members(node: Node, queue: Mapping[str, Any]) -> frozenset[str]:
    """Return the members of a quorum queue that report themselves as leader or follower.

    The ``online`` field is a leader's last report, and an isolated leader that does not pause leaves a stale one.
    """
    try:
        states = node.api.raft_states(str(queue["vhost"]), str(queue["name"]))
    except (HarnessError, KeyError):
        return frozenset()
    return frozenset(member for member, state in states.items() if state in ("leader", "follower"))


def _check_keepalived(balancer: Balancer) -> list[Problem]:
    """Check keepalived itself: on the standby balancer, its death would go unnoticed until a failover."""
    if balancer.runs("keepalived"):
        return []
    return [Problem(f"keepalived is not running on {balancer}", hosts=[balancer.service])]


def _check_view(node: Node, services: Mapping[str, str]) -> list[Problem]:
    """Return the problems that one broker sees. ``services`` maps node names to services."""
    view = node.view()
    found: list[Problem] = []
    running = {name for name, n in view.items() if n.get("running")}
    if running != services.keys():
        # A broker in the majority points at the missing ones; one in a minority is itself the suspect.
        has_majority = 2 * len(running) > len(services)
        missing = [service for name, service in services.items() if has_majority and name not in running]
        text = f"sees {format_value(running)} running instead of {format_value(set(services))}"
        found.append(Problem(text, Measure.FORMED, missing))
    for name, seen in view.items():
        host = [services[name]] if name in services else []
        # The keys are missing just after a boot, and when statistics are disabled.
        if seen.get("running") and not {"partitions", "mem_alarm", "disk_free_alarm"} <= seen.keys():
            found.append(Problem(f"{NO_STATISTICS} {name}", hosts=host))
        if seen.get("partitions"):
            found.append(Problem(f"sees {name} partitioned from {format_value(seen['partitions'])}", Measure.HEALED))
        for alarm, measure in (("mem", Measure.MEMORY), ("disk_free", Measure.DISK)):
            if seen.get(f"{alarm}_alarm"):
                found.append(Problem(f"sees a {'memory' if alarm == 'mem' else 'disk'} alarm on {name}", measure, host))
    return found


def _format_shortfall(queue: Mapping[str, Any], replicas: Replicas, nodes: int) -> str:
    """Describe a lack of replicas compared with the policy or the quorum queue's initial size, if any."""
    policy = queue.get("effective_policy_definition") or {}
    wanted = nodes if policy.get("ha-mode") == "all" else 1
    if policy.get("ha-mode") == "exactly":
        wanted = int(policy.get("ha-params", 1))
    if queue.get("type") == "quorum":
        wanted = int((queue.get("arguments") or {}).get("x-quorum-initial-group-size", QUORUM_MEMBERS))
    wanted = min(nodes, wanted)
    count = len(replicas.members)
    return f"{format_count(count, 'replica')} instead of {wanted}" if count < wanted else ""


def _run_probe(probe: Callable[[], list[Problem]], measure: Measure | str = "", *hosts: str) -> list[Problem]:
    """Run a probe and report its failure as a problem. Problems that name no host are attributed to ``hosts``."""
    try:
        return [Problem(problem, problem.measure, problem.hosts or hosts) for problem in probe()]
    except (HarnessError, KeyError) as error:
        return [Problem(format_error(error), measure, hosts)]
