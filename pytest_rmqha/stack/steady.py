"""Steady state: the definition of a healthy stack, checked before and after every scenario."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from pytest_rmqha.base import dialling
from pytest_rmqha.base.waiting import Budget, EarlyEnd, Extender, await_match, format_error, format_value
from pytest_rmqha.errors import BudgetSpent, HarnessError, InvariantNotUpheld, StackNotUp
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.problems import Problem, Symptom, blaming, find_misbehaving_hosts
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.model.queues.size import extend_for_queues, slow_down_for_queues
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.stack.balancers import UNRESOLVED, Balancer
from pytest_rmqha.stack.cluster import QUORUM_SIZE_ARGUMENT, Cluster, Node
from pytest_rmqha.stack.dead_ends import explain_lasting_split, explain_unsynchronised_mirrors
from pytest_rmqha.stack.links import Links
from pytest_rmqha.stack.vip import Vip

STATISTICS_KEYS = frozenset({"partitions", "mem_alarm", "disk_free_alarm"})
"""These keys of ``/api/nodes`` are missing just after a boot, and when statistics are disabled."""
NO_CHECK = "no"
"""This is the first word of HAProxy's "no check" status."""
GREETING_TIMEOUT = 2  # seconds
POLL_INTERVAL = 0.3  # seconds
MAX_REPORTED = 8
MAX_QUEUE_PROBLEMS = 5
"""Each suspect queue costs a request, and hundreds of requests would slow down the recovery."""
VHOST_PREFIX = "rmqha."
"""Every scenario's vhost has this prefix. Problems with its queues are not caused by the user's files."""
ORDINARY_SUFFIX = ".ordinary"
"""Ends the vhost of a scenario's ordinary clients. A scenario that replaces brokers does not repair their queue."""
ONLY_QUEUES = "only queues"
"""The subject of a failure to become healthy, if all brokers and balancers are."""
NO_SYMPTOM = ""
"""The symptom of a problem for which no line of the user's files is suspected."""

Probe = Callable[[], list[Problem]]


@dataclass(frozen=True)
class SteadyState:
    """The health checks of a stack. ``vip`` and ``links`` are None if the topology has none."""

    cluster: Cluster
    balancers: tuple[Balancer, ...]
    vip: Vip | None
    links: Links | None
    other_vips: tuple[Vip, ...] = ()
    aborted_vhost: str = ""
    """The vhost of an aborted scenario, or empty. Its mirrors may still await a manual synchronisation."""
    with_classic_queues: bool = True
    """Whether classic queues are checked."""
    queue_count: int = 0
    """Extends the waits on a stack with many queues."""
    opaque_proxies: tuple[Balancer, ...] = ()
    """The proxies that do not run HAProxy, and so are only checked by connecting through them."""
    covers_vhost: Callable[[str], bool] = lambda _vhost: True
    """Selects the vhosts whose queues are checked."""
    initial_sizes: Mapping[tuple[str, str], int] = field(default_factory=dict)
    """By vhost and name, the number of members that each quorum queue had before any fault, and must keep."""
    is_starting: bool = False
    """Whether the stack has yet to be healthy for the first time. A quorum queue may then have any size."""
    last_queues: list[Mapping[str, Any]] = field(default_factory=list, repr=False, compare=False)
    """The entries of ``/api/queues`` that the last check has read."""

    def problems(self, *, metadata: bool = True) -> list[Problem]:
        """Return the current problems. Pass ``metadata=False`` for mixed versions, whose exports differ."""
        probes = self._list_probes(metadata=metadata)
        problems: list[Problem] = []
        with ThreadPoolExecutor(max_workers=len(probes)) as pool:
            for probe_problems in pool.map(_run_probe, probes):
                problems += probe_problems

        if not problems:
            return []
        only_statistics_lag = all(problem.is_statistics_lag for problem in problems)
        if only_statistics_lag and self.cluster.is_without_partitions_and_alarms():
            return []
        return problems

    def queue_problems(self) -> list[Problem]:
        """Return the current problems of the queues alone."""
        return _run_probe(self._check_queues)

    def _list_probes(self, *, metadata: bool) -> list[Probe]:
        """Return the probes that apply to this stack, in the order in which their problems are reported."""
        probes: list[Probe] = [self._check_brokers, self._check_queues, self._check_proxies]
        if metadata:
            probes.append(self._check_definitions)
        probes.append(self._check_vips)
        probes.extend(partial(_check_haproxy, balancer) for balancer in self.balancers)
        if self.vip is not None:
            probes.extend(partial(_check_keepalived, balancer) for balancer in self.balancers)
        if self.links is not None:
            probes.append(partial(_check_links, self.links))
        return probes

    def wait(
        self,
        *,
        within: Budget,
        error: type[Exception],
        what: str,
        when: str = "",
        check: Callable[[], None] = lambda: None,
        metadata: bool = True,
        extend: Extender | None = None,
        may_end_early: bool = False,
    ) -> None:
        """Wait until the stack is healthy, or raise ``error`` with the remaining problems.

        ``what`` labels the wait in the status line; ``when`` ("after the test") goes into the error. ``check`` runs
        before each poll and may raise to end the wait. ``metadata`` is passed to ``problems``, and ``extend`` to
        ``await_match``. Set ``may_end_early`` only if nothing will drain a queue or restart a broker.

        A healthy stack's balancers are then given the time that keepalived needs to be ready for the next fault, and
        to move each VIP to where it will stay.
        """
        problems: list[Problem] = []
        within = extend_for_queues(within, self.queue_count)

        def is_healthy() -> bool:
            nonlocal problems
            check()
            problems = _run_probe(partial(self.problems, metadata=metadata))
            return not problems

        interval = slow_down_for_queues(POLL_INTERVAL, self.queue_count)
        early_end: EarlyEnd[bool] = EarlyEnd(lambda _is_healthy: self._explain_dead_end(problems))
        try:
            await_match(
                is_healthy,
                bool,
                what=what,
                within=within,
                every=interval,
                extend=extend,
                early_end=early_end if may_end_early else None,
            )
        except BudgetSpent:
            state = f"did not become healthy within {within}" if within.seconds else "is not healthy"
            details = _format_problems(problems)
            if early_end.reason:
                state = "did not become healthy"
                details += f"; {early_end.describe()}"
            summary = f"the stack {state} {when}".rstrip()
            symptoms = [problem.symptom for problem in problems]
            failure = error(f"{summary}: {details}")
            if isinstance(failure, InvariantNotUpheld) and all(problem.queue for problem in problems):
                failure.subject = ONLY_QUEUES
            with blaming(symptoms, self.find_hosts(problems)):
                raise failure from None
        if self.vip is not None:
            self.vip.readiness.wait(self.balancers)
            for vip in (self.vip, *self.other_vips):
                vip.await_election()

    def await_start(
        self, *, within: Budget, what: str, check: Callable[[], None] = lambda: None, queues_grow: bool = False
    ) -> SteadyState:
        """Wait until a new stack is healthy, and return the checks that hold each quorum queue to its present size.

        A quorum queue gets its members when it is declared, so waiting adds none unless ``queues_grow``. If they are
        too few, the stack has started all the same, and it is for a promise to fail. Raise StackNotUp for any other
        problem.
        """
        starting = replace(self, is_starting=not queues_grow)
        starting.wait(within=within, error=StackNotUp, what=what, check=check, may_end_early=True)

        sizes = {}
        for queue in self.cluster.any_answering().api.queues():
            members = Replicas.of(queue).members
            if queue.get("type") == "quorum" and members:
                sizes[queue["vhost"], queue["name"]] = len(members)
        return replace(self, initial_sizes=sizes)

    def _explain_dead_end(self, problems: Sequence[Problem]) -> str:
        if any(problem.symptom == Symptom.HEALED for problem in problems):
            return explain_lasting_split(self.cluster)
        if all(problem.symptom == Symptom.CHECKED for problem in problems):
            return "only HAProxy's configuration can add a health check"
        lacks_only_vip = self.is_starting and list(problems) == self._check_vips()
        if lacks_only_vip and self.vip is not None and self.vip.readiness.stay_in_fault(self.balancers):
            return "keepalived stays in the FAULT state on every balancer, although HAProxy works"
        return self.explain_lasting_problems(problems)

    def explain_lasting_problems(self, problems: Sequence[Problem]) -> str:
        """Return why none of the problems will end, if all concern mirrors that need a manual synchronisation.

        One such problem is not enough: a queue that is still recovering could not be checked for lost messages.
        """
        queues = [problem.queue for problem in problems if problem.queue is not None]
        has_other_problems = len(queues) < len(problems)
        may_have_unchecked_queues = len(queues) >= MAX_QUEUE_PROBLEMS
        if has_other_problems or may_have_unchecked_queues:
            return ""
        return explain_unsynchronised_mirrors(self.cluster, queues)

    def find_hosts(self, problems: Sequence[Problem]) -> list[str]:
        """Return the services behind these problems, including a broker that every balancer has marked DOWN."""
        hosts = find_misbehaving_hosts(problems)
        has_backend_down = any(problem.symptom == Symptom.NOT_MARKED_UP for problem in problems)
        if not has_backend_down:
            return hosts

        down_brokers = [node.service for node in self.cluster.nodes if self._is_down_on_all_balancers(node)]
        if len(down_brokers) == len(self.cluster.nodes):  # no broker stands out
            return hosts
        return sorted({*hosts, *down_brokers})

    def _is_down_on_all_balancers(self, node: Node) -> bool:
        return all("DOWN" in balancer.sees(node) for balancer in self.balancers)

    def _check_brokers(self) -> list[Problem]:
        services = {node.name: node.service for node in self.cluster.nodes}
        problems = []
        for node in self.cluster.nodes:
            if node.state() != ServiceState.RUNNING:
                problems.append(
                    Problem(f"the container of {node} is {node.state()}", Symptom.CLUSTER_FORMATION, (node.service,))
                )
                continue
            if node.runs_start_script():
                problems.append(Problem(f"the start script of {node} has not finished", hosts=(node.service,)))
            for problem in _run_probe(partial(_check_view, node, services)):
                problems.append(problem.as_reported_by(str(node)))
        return problems

    def _check_proxies(self) -> list[Problem]:
        port = self.cluster.nodes[0].services.front.port
        problems = []
        for proxy in self.opaque_proxies:
            if dialling.time_greeting(proxy.address, port, GREETING_TIMEOUT) is None:
                text = f"no broker answers through {proxy} on port {port} (entry_port in rmqha.yaml)"
                problems.append(Problem(text, hosts=(proxy.service,)))
        return problems

    def _check_queues(self) -> list[Problem]:
        node = self.cluster.any_answering()
        running = node.running_peers()
        problems: list[Problem] = []
        queues = node.api.queues()
        self.last_queues[:] = queues
        for queue in queues:
            if len(problems) >= MAX_QUEUE_PROBLEMS:
                break
            if not self.covers_vhost(str(queue["vhost"])) or is_of_ordinary_clients(str(queue["vhost"])):
                continue
            if not self.with_classic_queues and queue.get("type", "classic") == "classic":
                continue
            replicas = Replicas.of(queue)
            problems += _check_leader(node, queue, replicas, running)
            problems += self._check_replicas(node, queue, replicas)
        return problems

    def _check_replicas(self, node: Node, queue: Mapping[str, Any], replicas: Replicas) -> list[Problem]:
        """Check that the queue's replicas are synchronised, and that there are enough of them."""
        is_test_queue = str(queue["vhost"]).startswith(VHOST_PREFIX)
        is_quorum_queue = queue.get("type") == "quorum"
        problems = []

        unsynchronised = replicas.members - replicas.in_sync
        if unsynchronised and is_quorum_queue:
            unsynchronised -= _find_active_members(node, queue)
        if unsynchronised and not self._awaits_manual_sync(queue):
            symptom = NO_SYMPTOM if is_test_queue or is_quorum_queue else Symptom.SYNCHRONISED
            problems.append(_blame_queue(queue, f"is not synchronised on {format_value(unsynchronised)}", symptom))

        node_count = len(self.cluster.nodes)
        requested = self._count_quorum_members(queue) if is_quorum_queue else _count_mirrored_copies(queue, node_count)
        expected = min(node_count, requested)
        if len(replicas.members) < expected:
            symptom = NO_SYMPTOM if is_test_queue else Symptom.REPLICAS
            actual = format_count(len(replicas.members), "replica")
            problems.append(_blame_queue(queue, f"has {actual} instead of {expected}", symptom))
        return problems

    def _count_quorum_members(self, queue: Mapping[str, Any]) -> int:
        """Return how many members the queue had when the stack first started, or else how many it was declared with."""
        arguments = queue.get("arguments") or {}
        declared_size = int(arguments.get(QUORUM_SIZE_ARGUMENT, self.cluster.quorum_size))
        return self.initial_sizes.get((queue["vhost"], queue["name"]), 1 if self.is_starting else declared_size)

    def _awaits_manual_sync(self, queue: Mapping[str, Any]) -> bool:
        """Return whether an aborted scenario left this queue with manual synchronisation, which is the default."""
        if not self.aborted_vhost:
            return False
        vhost = str(queue["vhost"])
        is_abandoned = vhost == self.aborted_vhost or vhost.startswith(f"{self.aborted_vhost}.")
        policy = queue.get("effective_policy_definition") or {}
        has_manual_mirrors = "ha-mode" in policy and policy.get("ha-sync-mode") != "automatic"
        return is_abandoned and has_manual_mirrors

    def _check_definitions(self) -> list[Problem]:
        digests = {str(node): self.cluster.definitions_digest(node) for node in self.cluster.nodes}
        if len(set(digests.values())) > 1:
            details = ", ".join(f"{node} has digest {digest[:8]}" for node, digest in digests.items())
            return [Problem(f"definitions differ between nodes: {details}")]
        return []

    def _check_vips(self) -> list[Problem]:
        problems = _check_vip(self.vip) if self.vip else []
        for vip in self.other_vips:
            problems += _check_vip(vip)
        return problems


def is_of_ordinary_clients(vhost: str) -> bool:
    return vhost.startswith(VHOST_PREFIX) and vhost.endswith(ORDINARY_SUFFIX)


def _check_vip(vip: Vip) -> list[Problem]:
    holders = tuple(holder.service for holder in vip.holders())
    if not holders:
        balancers = tuple(str(balancer) for balancer in vip.balancers)
        return [Problem(f"no balancer holds the VIP {vip.address}", Symptom.NO_HOLDER, balancers)]
    if len(holders) > 1:
        quantifier = "both" if len(holders) == 2 else "all"
        return [Problem(f"{format_value(holders)} {quantifier} hold the VIP {vip.address}", Symptom.HELD_ONCE, holders)]
    return []


def _check_links(links: Links) -> list[Problem]:
    return [Problem(text) for text in links.problems()]


def _check_haproxy(balancer: Balancer) -> list[Problem]:
    """Check the balancer's backends, and attribute any problem or failed query to the balancer."""
    return _run_probe(partial(_check_backends, balancer), symptom_on_error=Symptom.HAPROXY, hosts=(balancer.service,))


def _check_backends(balancer: Balancer) -> list[Problem]:
    states = balancer.in_service()
    if not states and balancer.is_idle():
        return []
    if not states:
        lacking = "backends in service" if balancer.backends() else "backends"
        return [Problem(f"{balancer} has no {lacking}")]

    down = sorted(server for server, state in states.items() if state not in ("UP", NO_CHECK, UNRESOLVED))
    unresolved = sorted(server for server, state in states.items() if state == UNRESOLVED)
    check_pending = balancer.unchecked()
    without_check = sorted(server for server, state in states.items() if state == NO_CHECK)

    problems = []
    if down:
        problems.append(Problem(f"{balancer} reports {format_value(down)} as not UP", Symptom.NOT_MARKED_UP))
    if unresolved:
        problems.append(Problem(f"{balancer} cannot resolve the address of {format_value(unresolved)}"))
    if check_pending:
        problems.append(Problem(f"{balancer} has not finished its first health check of {format_value(check_pending)}"))
    if without_check:
        problems.append(Problem(f"{balancer} has no health check for {format_value(without_check)}", Symptom.CHECKED))
    return problems


def _check_leader(node: Node, queue: Mapping[str, Any], replicas: Replicas, running: frozenset[str]) -> list[Problem]:
    """Check that the queue's leader is on one of the ``running`` nodes, and responds."""
    if replicas.leader not in running:
        last_leader = replicas.leader or "unknown"
        return [_blame_queue(queue, f"has no running leader (state {replicas.state}, last leader {last_leader})")]

    # The state is the leader's last report, and the recorded leader may no longer lead.
    state = queue.get("state", "unknown")
    if state != "running" and not _leader_responds(node, queue):
        return [_blame_queue(queue, f"does not respond (state {state}, leader {replicas.leader})")]
    return []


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
    return [Problem(f"keepalived is not running on {balancer}", hosts=(balancer.service,))]


def _check_view(node: Node, services: Mapping[str, str]) -> list[Problem]:
    """Return the problems that one broker sees. ``services`` maps node names to services."""
    view = node.view()
    return _check_membership(view, services) + _check_partitions_and_alarms(view, services)


def _check_membership(view: Mapping[str, Mapping[str, Any]], services: Mapping[str, str]) -> list[Problem]:
    running = {name for name, entry in view.items() if entry.get("running")}
    if running == services.keys():
        return []

    # A broker in the majority points at the missing ones; one in a minority is itself the suspect.
    has_majority = 2 * len(running) > len(services)
    missing = tuple(service for name, service in services.items() if name not in running)
    text = f"sees {format_value(running)} running instead of {format_value(set(services))}"
    return [Problem(text, Symptom.CLUSTER_FORMATION, missing if has_majority else ())]


def _check_partitions_and_alarms(view: Mapping[str, Mapping[str, Any]], services: Mapping[str, str]) -> list[Problem]:
    problems = []
    for name, entry in view.items():
        hosts = (services[name],) if name in services else ()
        if entry.get("running") and not STATISTICS_KEYS.issubset(entry):
            text = f"has not yet reported partitions and alarms for {name}"
            problems.append(Problem(text, hosts=hosts, is_statistics_lag=True))
        if entry.get("partitions"):
            peers = format_value(entry["partitions"])
            problems.append(Problem(f"sees {name} partitioned from {peers}", Symptom.HEALED))
        if entry.get("mem_alarm"):
            problems.append(Problem(f"sees a memory alarm on {name}", Symptom.MEMORY, hosts))
        if entry.get("disk_free_alarm"):
            problems.append(Problem(f"sees a disk alarm on {name}", Symptom.DISK, hosts))
    return problems


def _count_mirrored_copies(queue: Mapping[str, Any], node_count: int) -> int:
    """Return how many replicas the queue's mirroring policy calls for, which is 1 without such a policy."""
    policy = queue.get("effective_policy_definition") or {}
    if policy.get("ha-mode") == "exactly":
        return int(policy.get("ha-params", 1))
    return node_count if policy.get("ha-mode") == "all" else 1


def _blame_queue(queue: Mapping[str, Any], predicate: str, symptom: Symptom | str = NO_SYMPTOM) -> Problem:
    vhost = queue["vhost"]
    name = queue["name"]
    return Problem(f"queue {name} in vhost {vhost} {predicate}", symptom, queue=(vhost, name))


def _format_problems(problems: Sequence[Problem]) -> str:
    text = "; ".join(problem.text for problem in problems[:MAX_REPORTED])
    if len(problems) > MAX_REPORTED:
        text += "; and " + format_count(len(problems) - MAX_REPORTED, "more problem")
    return text


def _run_probe(
    probe: Probe, *, symptom_on_error: Symptom | str = NO_SYMPTOM, hosts: tuple[str, ...] = ()
) -> list[Problem]:
    """Run a probe and report its failure as a problem. Problems that name no host are attributed to ``hosts``."""
    try:
        return [problem.attribute_to(hosts) for problem in probe()]
    except (HarnessError, KeyError) as error:
        return [Problem(format_error(error), symptom_on_error, hosts)]
