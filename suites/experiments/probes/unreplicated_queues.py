"""Unreplicated queues: what clients see while the hosting node is down, and what remains afterwards.

A durable and a non-durable queue each hold persistent and transient messages. Those that are expected to be lost are
published without confirms; the queue's message count proves that they arrived.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from pytest_rmqha.adapters.queue_depth import QueueTimeout
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.workload import Workload

DURABLE, NON_DURABLE = "plain.durable", "plain.nondurable"
PERSISTENT, TRANSIENT, AFTER_REDECLARE = 100, 40, 20
VANISHING = ("durable.transient", "nondurable.persistent", "nondurable.transient")
STREAMS = ("durable.persistent", *VANISHING, "nondurable.redeclared")
ACCEPTED = "accepted"
BROKER_REFUSAL = re.compile(r"\(4\d\d[,)]")
UNAVAILABLE = re.compile(r"NOT_FOUND.*(down or inaccessible|process is stopped by supervisor)", re.DOTALL)
HTTP_TIMEOUT = "ReadTimeout"  # the HTTP library's exception, as the management adapter quotes it
API_TIMEOUT = 5.0


class Silence(str):
    """The response to a query that timed out, as from 3.11 on for a queue whose node is down (docs/known-behaviour.md)."""


@dataclass(frozen=True)
class Parked:
    """Replicas and message counts by queue. The non-durable queue is absent if the release series refuses it."""

    copies: dict[str, frozenset[str]]
    messages: dict[str, int]


@dataclass(frozen=True)
class DuringOutage:
    """The broker's responses while the hosting node was down."""

    passive_response: str  # to a passive declaration
    redeclared: str  # to an active declaration
    non_durable_redeclared: str = ""
    non_durable_home: str | None = None  # the node of the redeclared non-durable queue


@dataclass(frozen=True)
class AfterOutage:
    """The durable queue after its node has returned."""

    counts: dict[str, int | None]  # node -> the message count that it reports
    copies: frozenset[str]


@dataclass(frozen=True)
class Unmirrored:
    """Observations of the unreplicated queues across a fault."""

    home: str
    parked: Parked
    away: DuringOutage
    after: AfterOutage
    delivered: dict[str, int]  # by stream, as counted by the load client


def park(stage: Stage, workload: Workload, home: Node) -> Parked:
    """Declare and fill both queues on ``home``, and wait for their counts. The workload must be prepared."""
    cluster = stage.cluster
    queues = (DURABLE, NON_DURABLE) if stage.line.allows_transient_queues else (DURABLE,)
    for queue in queues:
        cluster.declare(queue, home=home, durable=queue == DURABLE)
    workload.publish_some(DURABLE, PERSISTENT, stream="durable.persistent")
    publish_unconfirmed(workload, DURABLE, TRANSIENT, stream="durable.transient", persistent=False)
    if NON_DURABLE in queues:
        publish_unconfirmed(workload, NON_DURABLE, PERSISTENT, stream="nondurable.persistent")
        publish_unconfirmed(workload, NON_DURABLE, TRANSIENT, stream="nondurable.transient", persistent=False)
    for queue in queues:
        cluster.await_messages(queue, PERSISTENT + TRANSIENT)
    copies = {queue: cluster.replicas(queue).members for queue in queues}
    return Parked(copies, dict.fromkeys(queues, PERSISTENT + TRANSIENT))


def publish_unconfirmed(workload: Workload, queue: str, count: int, *, stream: str, persistent: bool = True) -> None:
    """Start publishing messages that the scenario expects to lose. Do not wait for them to arrive."""
    workload.publish(queue, stream=stream, limit=count, rate=0, window=500, persistent=persistent, confirms=False)


def probe_during_outage(stage: Stage, workload: Workload, home: Node) -> DuringOutage:
    """Redeclare the durable queue. Wait for the non-durable one to disappear, then redeclare and use it."""
    cluster = stage.cluster
    passive_response, redeclared = try_declarations(stage, workload, DURABLE, home)
    if not stage.line.allows_transient_queues:
        return DuringOutage(passive_response, redeclared)
    await_match(
        lambda: _exists(stage, NON_DURABLE, home),
        lambda exists: not exists,
        what=f"{NON_DURABLE} to disappear with {home}",
        within=seconds(15),
        ignore=(ToolFailed,),
        error=InvariantNotUpheld,
    )
    again = try_declare(workload, NON_DURABLE, durable=False)
    new_home = cluster.replicas(NON_DURABLE, cluster.any_answering(excluded=(home,))).leader
    workload.publish_some(NON_DURABLE, AFTER_REDECLARE, stream="nondurable.redeclared")
    workload.consume(NON_DURABLE)
    return DuringOutage(passive_response, redeclared, again, new_home)


def try_declarations(stage: Stage, workload: Workload, queue: str, home: Node) -> tuple[str, str]:
    """Return the responses to a passive and an active declaration of a queue whose node is down.

    If the release series may not answer, use the API, which times out. The load client would block.
    """
    if stage.line.answers_for_dead_homes:
        return try_declare(workload, queue, passive=True), try_declare(workload, queue)
    api, vhost = stage.cluster.any_answering(excluded=(home,)).api, stage.cluster.vhost
    # From 4.0 on, a redeclaration must repeat every original argument, including the leader locator.
    body = {"durable": True, "auto_delete": False, "arguments": {stage.line.home_argument: "client-local"}}
    with ThreadPoolExecutor(1) as pool:  # each request may take 5 s to time out
        passive_response = pool.submit(_capture_response, lambda: api.counts(vhost, queue))
        redeclared = _capture_response(lambda: api.ask("PUT", f"queues/{vhost}/{queue}", body, timeout=API_TIMEOUT))
        return passive_response.result(), redeclared


def _capture_response(ask: Callable[[], object]) -> str:
    try:
        ask()
    except ToolFailed as error:
        return describe_failure(error)
    except KeyError as missing:
        return "NOT_FOUND: " + " ".join(missing.__notes__)
    return ACCEPTED


def describe_failure(error: Exception) -> str:
    return Silence(error) if isinstance(error, QueueTimeout) else str(error)


def is_out_of_reach(answer: str, *, may_be_silent: bool) -> bool:
    return bool(
        UNAVAILABLE.search(answer) or (may_be_silent and (isinstance(answer, Silence) or HTTP_TIMEOUT in answer))
    )


def try_declare(workload: Workload, queue: str, *, durable: bool = True, passive: bool = False) -> str:
    """Return the response to a declaration through the entry point: "accepted" or the refusal. Retry lost connections."""

    def ask() -> str:
        wanted = {"name": queue, "durable": durable, "arguments": {}, "passive": passive}
        try:
            workload.declare([wanted], within=20)
        except ToolFailed as error:
            return str(error)
        return ACCEPTED

    return await_match(
        ask,
        lambda response: response == ACCEPTED or BROKER_REFUSAL.search(response) is not None,
        what=f"a broker's answer to the declaration of {queue}",
        within=seconds(20),
    )


def probe_after_outage(stage: Stage, workload: Workload) -> AfterOutage:
    """Read the durable queue's message count from each node, then consume it."""
    cluster = stage.cluster
    counts: dict[str, int | None] = {str(node): cluster.settled_messages(DURABLE, node) for node in cluster.nodes}
    copies = cluster.replicas(DURABLE).members
    workload.consume(DURABLE)
    return AfterOutage(counts, copies)


def summarise(workload: Workload, home: Node, parked: Parked, away: DuringOutage, after: AfterOutage) -> Unmirrored:
    """Summarise the finished load, and remove the streams that were expected to be lost from its history."""
    delivered = {s.name: s.delivered.count() for s in workload.history.streams if s.name in STREAMS}
    workload.leave_out(lambda stream: stream in VANISHING)
    return Unmirrored(home.name, parked, away, after, delivered)


def _exists(stage: Stage, queue: str, home: Node) -> bool:
    via = stage.cluster.any_answering(excluded=(home,))
    try:
        via.api.queue(stage.cluster.vhost, queue)
    except KeyError:
        return False
    return True
