"""The normal mode: one copy of a queue, on its home node. What clients meet while the home is away, and what is there afterwards.

A durable and a non-durable queue, each with persistent and transient messages: four combinations under one fault. What
must vanish is sent without confirms, because nobody was promised it; that it was there is seen in the queue's count.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.workload import Workload

DURABLE, FLEETING = "plain.durable", "plain.fleeting"
PERSISTENT, TRANSIENT, ANEW = 100, 40, 20
VANISHING = ("durable.transient", "fleeting.persistent", "fleeting.transient")
STREAMS = ("durable.persistent", *VANISHING, "fleeting.anew")
ACCEPTED = "accepted"
A_BROKERS_REFUSAL = re.compile(r"\(4\d\d[,)]")
OUT_OF_REACH = re.compile(r"NOT_FOUND.*(down or inaccessible|process is stopped by supervisor)", re.DOTALL)
SILENCE = re.compile(r"gives no answer|ReadTimeout")
"""From 3.11 on nobody answers for a queue whose broker is dead, for longer than a client should wait (docs/known-behaviour.md)."""
WAITED = 5.0


@dataclass(frozen=True)
class Parked:
    """By queue: the nodes with a copy, and the messages in it. Without ``FLEETING`` where the line refuses such a queue."""

    copies: dict[str, frozenset[str]]
    messages: dict[str, int]


@dataclass(frozen=True)
class WhileAway:
    """What a broker answered: to a passive declaration (``asked``) and to an active one. ``fleeting_home``: its new node."""

    asked: str
    redeclared: str
    fleeting_redeclared: str = ""
    fleeting_home: str | None = None


@dataclass(frozen=True)
class Afterwards:
    """``counts``: node -> messages it says are in the durable queue."""

    counts: dict[str, int | None]
    copies: frozenset[str]


@dataclass(frozen=True)
class Unmirrored:
    """``delivered``: by stream, counted by the load client."""

    home: str
    parked: Parked
    away: WhileAway
    after: Afterwards
    delivered: dict[str, int]


def park(stage: Stage, workload: Workload, home: Node) -> Parked:
    """Declare both queues on ``home`` and fill them; returns when the counts are seen. The workload has to be prepared."""
    cluster = stage.cluster
    queues = (DURABLE, FLEETING) if stage.line.allows_transient_queues else (DURABLE,)
    for queue in queues:
        cluster.declare(queue, home=home, durable=queue == DURABLE)
    workload.publish_some(DURABLE, PERSISTENT, stream="durable.persistent")
    send(workload, DURABLE, TRANSIENT, stream="durable.transient", persistent=False)
    if FLEETING in queues:
        send(workload, FLEETING, PERSISTENT, stream="fleeting.persistent")
        send(workload, FLEETING, TRANSIENT, stream="fleeting.transient", persistent=False)
    for queue in queues:
        cluster.await_messages(queue, PERSISTENT + TRANSIENT)
    copies = {queue: cluster.replicas(queue).members for queue in queues}
    return Parked(copies, dict.fromkeys(queues, PERSISTENT + TRANSIENT))


def send(workload: Workload, queue: str, count: int, *, stream: str, persistent: bool = True) -> None:
    """Publish without confirms: for messages that the scenario itself makes vanish. Returns before they are there."""
    workload.publish(queue, stream=stream, limit=count, rate=0, window=500, persistent=persistent, confirms=False)


def look_while_away(stage: Stage, workload: Workload, home: Node) -> WhileAway:
    """Ask for the durable queue and declare it again; see the other one gone, declare it anew and use it."""
    cluster = stage.cluster
    asked, redeclared = answers_for(stage, workload, DURABLE, home)
    if not stage.line.allows_transient_queues:
        return WhileAway(asked, redeclared)
    await_match(
        lambda: _exists(stage, FLEETING, home),
        lambda there: not there,
        what=f"{FLEETING} gone with {home}",
        within=seconds(15),
        ignore=(ToolFailed,),
        error=InvariantNotUpheld,
    )
    again = answer_to(workload, FLEETING, durable=False)
    new_home = cluster.replicas(FLEETING, cluster.any_answering(excluded=(home,))).leader
    workload.publish_some(FLEETING, ANEW, stream="fleeting.anew")
    workload.consume(FLEETING)
    return WhileAway(asked, redeclared, again, new_home)


def answers_for(stage: Stage, workload: Workload, queue: str, home: Node) -> tuple[str, str]:
    """What a broker says to a passive declaration of a queue whose ``home`` is away, and to an active one.

    Where nobody may answer, the harness asks by itself and gives up: the load would wait with its declaration.
    """
    if stage.line.answers_for_dead_homes:
        return answer_to(workload, queue, passive=True), answer_to(workload, queue)
    api, vhost = stage.cluster.any_answering(excluded=(home,)).api, stage.cluster.vhost
    # From 4.0 on the declaration is compared with all that the queue was declared with, where its leader goes included.
    body = {"durable": True, "auto_delete": False, "arguments": {stage.line.home_argument: "client-local"}}
    with ThreadPoolExecutor(1) as beside:  # each of the two may be a silence of 5 s
        asked = beside.submit(_said_to, lambda: api.counts(vhost, queue))
        redeclared = _said_to(lambda: api.ask("PUT", f"queues/{vhost}/{queue}", body, timeout=WAITED))
        return asked.result(), redeclared


def _said_to(ask: Callable[[], object]) -> str:
    try:
        ask()
    except ToolFailed as error:
        return str(error)
    except KeyError as missing:
        return "NOT_FOUND: " + " ".join(missing.__notes__)
    return ACCEPTED


def is_out_of_reach(answer: str, *, may_be_silent: bool) -> bool:
    return bool(OUT_OF_REACH.search(answer) or (may_be_silent and SILENCE.search(answer)))


def answer_to(workload: Workload, queue: str, *, durable: bool = True, passive: bool = False) -> str:
    """What a broker behind the VIP says to a declaration: ``accepted`` or its refusal. A lost connection is no answer."""

    def ask() -> str:
        wanted = {"name": queue, "durable": durable, "arguments": {}, "passive": passive}
        try:
            workload.declare([wanted], within=20)
        except ToolFailed as error:
            return str(error)
        return ACCEPTED

    return await_match(
        ask,
        lambda said: said == ACCEPTED or A_BROKERS_REFUSAL.search(said) is not None,
        what=f"a broker's answer to the declaration of {queue}",
        within=seconds(20),
    )


def look_afterwards(stage: Stage, workload: Workload) -> Afterwards:
    """What clients of each node are told is in the durable queue; then it is consumed."""
    cluster = stage.cluster
    counts: dict[str, int | None] = {str(node): cluster.settled_messages(DURABLE, node) for node in cluster.nodes}
    copies = cluster.replicas(DURABLE).members
    workload.consume(DURABLE)
    return Afterwards(counts, copies)


def what_became_of_it(workload: Workload, home: Node, parked: Parked, away: WhileAway, after: Afterwards) -> Unmirrored:
    """Once the load has ended: put it together, and take what had to vanish out of the history."""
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
