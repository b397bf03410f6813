"""Probes unreplicated queues: what clients see while the hosting node is down, and what remains afterwards.

A durable and a non-durable queue each hold persistent and transient messages. Those that are expected to be lost are
published without confirms; the queue's message count proves that they arrived.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import InvariantNotUpheld, QueueTimeout, ToolFailed
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.workload.workload import Workload

DURABLE = "plain.durable"
NON_DURABLE = "plain.nondurable"

# The numbers of messages, and the names of their streams.
PERSISTENT = 100
TRANSIENT = 40
AFTER_REDECLARE = 20
VANISHING = ("durable.transient", "nondurable.persistent", "nondurable.transient")
STREAMS = ("durable.persistent", *VANISHING, "nondurable.redeclared")

# Two queues, and a mirroring policy that matches only the second.
MISNAMED = "payments.ha"
NAMED = "ha-payments"
MISMATCHED_POLICY = "mirrors-for-payments"
MISMATCHED_PATTERN = "^ha-"

ACCEPTED = "accepted"
# An AMQP reply code, as in "(404, 'NOT_FOUND ...')" or "(406)".
BROKER_REFUSAL = re.compile(r"\(4\d\d[,)]")
# NOT_FOUND - home node 'rabbit@rmq2' of durable queue 'orders' in vhost '/' is down or inaccessible
UNAVAILABLE = re.compile(r"NOT_FOUND.*(down or inaccessible|process is stopped by supervisor)", re.DOTALL)
HTTP_TIMEOUT = "no response in time"  # as the management adapter words it
API_TIMEOUT = 5.0


class Silence(str):
    """The response to a query that timed out.

    From 3.11 on, that happens for a queue whose node is down (docs/known-behaviour.md).
    """


class DeclarationResponses(NamedTuple):
    """A broker's responses to two declarations of an existing queue. Each is ``ACCEPTED`` or an error message."""

    passive: str
    active: str


class UnreplicatedQueues:
    """The queues on ``home``, and what each step observes. A release series may refuse the non-durable queue."""

    # Set by fill()
    nodes_before: dict[str, frozenset[str]]  # queue -> the nodes that host it
    # Set by probe_during_outage()
    durable_responses: DeclarationResponses
    non_durable_response: str
    non_durable_home: str | None
    # Set by probe_after_outage(), for the durable queue
    counts_after: dict[str, int]  # node -> the messages that it reports
    nodes_after: frozenset[str]
    # Set by count_deliveries()
    delivered: dict[str, int]  # by stream

    def __init__(self, stage: Stage, workload: Workload, home: Node) -> None:
        self._stage = stage
        self._cluster = stage.cluster
        self._workload = workload
        self.home = home
        self.queues = (DURABLE, NON_DURABLE) if stage.series.allows_transient_queues else (DURABLE,)

    def fill(self) -> None:
        """Declare and fill the queues, and wait for their counts. The workload must be prepared."""
        for queue in self.queues:
            self._cluster.declare(queue, home=self.home, durable=queue == DURABLE)
        self._workload.publish_some(DURABLE, PERSISTENT, stream="durable.persistent")
        publish_unconfirmed(self._workload, DURABLE, TRANSIENT, stream="durable.transient", persistent=False)
        if NON_DURABLE in self.queues:
            publish_unconfirmed(self._workload, NON_DURABLE, PERSISTENT, stream="nondurable.persistent")
            publish_unconfirmed(self._workload, NON_DURABLE, TRANSIENT, stream="nondurable.transient", persistent=False)
        for queue in self.queues:
            self._cluster.await_messages(queue, PERSISTENT + TRANSIENT)
        self.nodes_before = {queue: self._cluster.replicas(queue).members for queue in self.queues}

    def probe_during_outage(self) -> None:
        """Redeclare the durable queue. Wait for the non-durable one to disappear, then redeclare and use it."""
        self.durable_responses = try_declarations(self._stage, self._workload, DURABLE, self.home)
        if NON_DURABLE not in self.queues:
            return
        await_match(
            lambda: _exists(self._stage, NON_DURABLE, self.home),
            lambda exists: not exists,
            what=f"{NON_DURABLE} to disappear with {self.home}",
            within=seconds(15),
            ignore=(ToolFailed,),
            error=InvariantNotUpheld,
        )
        self.non_durable_response = try_declare(self._workload, NON_DURABLE, durable=False)
        via = self._cluster.any_answering(excluded=(self.home,))
        self.non_durable_home = self._cluster.replicas(NON_DURABLE, via).leader
        self._workload.publish_some(NON_DURABLE, AFTER_REDECLARE, stream="nondurable.redeclared")
        self._workload.consume(NON_DURABLE)

    def probe_after_outage(self) -> None:
        """Read the durable queue's message count from each node, then consume it."""
        self.counts_after = {str(node): self._cluster.settled_messages(DURABLE, node) for node in self._cluster.nodes}
        self.nodes_after = self._cluster.replicas(DURABLE).members
        self._workload.consume(DURABLE)

    def count_deliveries(self) -> None:
        """Count the finished workload's deliveries, and remove the streams that must be lost from its history."""
        streams = self._workload.history.streams
        self.delivered = {stream.name: stream.delivered.count() for stream in streams if stream.name in STREAMS}
        self._workload.leave_out(lambda stream: stream in VANISHING)


class MisnamedQueue:
    """Two queues on ``home``, of which ``MISNAMED`` misses the mirroring policy, and what each step observes."""

    # Set by probe_during_outage()
    matched_queue_leader: str
    passive_response: str

    def __init__(self, cluster: Cluster, home: Node) -> None:
        """Set the policy and declare both queues."""
        self._cluster = cluster
        self._home = home
        cluster.policy(MISMATCHED_POLICY, MISMATCHED_PATTERN, ha_mode="all", ha_sync_mode="automatic")
        for queue in (MISNAMED, NAMED):
            cluster.declare(queue, home=home)
        cluster.await_synced(NAMED, copies=len(cluster.nodes))

        policies = cluster.any_answering().api.get(f"policies/{cluster.vhost}")
        self.policies_in_vhost = {str(policy["name"]) for policy in policies}
        self.policy_in_force = {queue: _read_policy_name(home, cluster.vhost, queue) for queue in (MISNAMED, NAMED)}
        self.copies = {queue: cluster.replicas(queue).members for queue in (MISNAMED, NAMED)}

    def probe_during_outage(self, workload: Workload) -> None:
        """Record the new leader of the matched queue, and the response to a passive declaration of the other."""
        self.matched_queue_leader = self._cluster.await_leader(NAMED, other_than=self._home, within=seconds(15)).name
        self.passive_response = try_declare(workload, MISNAMED, passive=True)


def _read_policy_name(node: Node, vhost: str, queue: str) -> str:
    """Return the queue's current policy name. The management API reports it several seconds late."""
    lookup = f'{{ok, Q}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"{vhost}">>, queue, <<"{queue}">>))'
    output = node.evaluate(f"{lookup}, rabbit_policy:name(Q).")
    parts = output.split('"')  # <<"name">>, or an atom if no policy applies
    return parts[1] if len(parts) > 1 else ""


def publish_unconfirmed(workload: Workload, queue: str, count: int, *, stream: str, persistent: bool = True) -> None:
    """Start publishing messages that the scenario expects to lose. Do not wait for them to arrive."""
    workload.publish(queue, stream=stream, limit=count, rate=0, window=500, persistent=persistent, confirms=False)


def try_declarations(stage: Stage, workload: Workload, queue: str, home: Node) -> DeclarationResponses:
    """Return the responses to a passive and an active declaration of a queue whose node is down.

    If the release series may not answer, use the API, which times out. The load client would block.
    """
    survivor = stage.cluster.any_answering(excluded=(home,))  # a health check may have closed the entry point
    if stage.series.answers_for_dead_homes:
        return DeclarationResponses(
            passive=try_declare(workload, queue, passive=True, host=survivor.address),
            active=try_declare(workload, queue, host=survivor.address),
        )

    api = survivor.api
    vhost = stage.cluster.vhost
    # From 4.0 on, a redeclaration must repeat every original argument, including the leader locator.
    body = {"durable": True, "auto_delete": False, "arguments": {stage.series.home_argument: "client-local"}}
    with ThreadPoolExecutor(1) as pool:  # each request may take 5 s to time out
        passive_response = pool.submit(_capture_response, lambda: api.counts(vhost, queue))
        redeclared = _capture_response(lambda: api.ask("PUT", f"queues/{vhost}/{queue}", body, timeout=API_TIMEOUT))
        return DeclarationResponses(passive=passive_response.result(), active=redeclared)


def _capture_response(ask: Callable[[], object]) -> str:
    try:
        ask()
    except ToolFailed as error:
        return describe_failure(error)
    except KeyError as missing:
        return "NOT_FOUND: " + " ".join(missing.__notes__)
    return ACCEPTED


def describe_failure(error: Exception) -> str:
    """Return the error's message, marked as ``Silence`` if the queue did not answer."""
    return Silence(error) if isinstance(error, QueueTimeout) else str(error)


def is_out_of_reach(answer: str, *, may_be_silent: bool) -> bool:
    """Return whether the answer shows that the queue's node is down. A timeout counts if it ``may_be_silent``."""
    if UNAVAILABLE.search(answer):
        return True
    has_timed_out = isinstance(answer, Silence) or HTTP_TIMEOUT in answer
    return may_be_silent and has_timed_out


def try_declare(
    workload: Workload, queue: str, *, durable: bool = True, passive: bool = False, host: str | None = None
) -> str:
    """Declare a queue at ``host`` or the entry point. Return ``ACCEPTED`` or the refusal. Retry lost connections."""

    def ask() -> str:
        wanted = {"name": queue, "durable": durable, "arguments": {}, "passive": passive}
        try:
            workload.declare([wanted], within=20, host=host)
        except ToolFailed as error:
            return str(error)
        return ACCEPTED

    return await_match(
        ask,
        lambda response: response == ACCEPTED or BROKER_REFUSAL.search(response) is not None,
        what=f"a broker's answer to the declaration of {queue}",
        within=seconds(20),
    )


def _exists(stage: Stage, queue: str, home: Node) -> bool:
    via = stage.cluster.any_answering(excluded=(home,))
    try:
        via.api.queue(stage.cluster.vhost, queue)
    except KeyError:
        return False
    return True
