"""Confirmed messages that wait for their consumers in queues like theirs, with all that drops messages there.

A policy that expires messages sooner than a fail-over may take loses them in every outage, though each program does as it was told.
Where a dead-letter exchange brings what is dropped into another queue nothing is lost, and nothing is asked.
"""

from __future__ import annotations

import contextlib
import json
import math
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from urllib.parse import quote

from plays.theirs import MOST, PLAYED, Queue
from pytest_rmqha import clock
from pytest_rmqha.lease import Stage
from pytest_rmqha.objectives import RECONNECT, delivery_after
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.workload import Workload

MESSAGES = 100
FAILOVER = delivery_after(RECONNECT)
DROPS = ("message-ttl", "expires", "max-length", "max-length-bytes", "overflow")
ELSEWHERE = "dead-letter-exchange"
PREFIX = "waits."


@dataclass(frozen=True)
class Kept:
    """``left`` of ``confirmed`` messages, ``after`` seconds without a consumer. ``drops``: what is in force that drops messages."""

    queue: Queue
    confirmed: int
    left: int
    after: float
    drops: str

    @property
    def lifetime(self) -> float:
        return lifetime_in(self.queue)

    def __str__(self) -> str:
        why = f", {self.drops}" if self.drops else ""
        return f"{self.left} of {self.confirmed} messages like those of {self.queue} were there after {self.after:.0f} s{why}"


@dataclass(frozen=True)
class Parked:
    """Queue of ours -> the one of theirs that it stands for, and how much was confirmed; ``since``: when the last message was."""

    queues: Mapping[str, Queue]
    confirmed: Mapping[str, int]
    since: float


def dropping(queue: Queue) -> dict[str, object]:
    """What of its arguments and policies drops messages; an argument wins over a policy, as it does in the broker for all but numbers,
    of which the smaller one counts.
    """
    found: dict[str, object] = {}
    for key in DROPS:
        said = [found for found in (queue.arguments.get(f"x-{key}"), queue.in_force.get(key)) if found is not None]
        if said:
            found[key] = min(said) if all(isinstance(value, int) for value in said) else said[0]
    return found


def lifetime_in(queue: Queue) -> float:
    """Seconds after which a message that nobody consumes has expired, or its queue has; by what the broker has in force."""
    limits = (dropping(queue).get(key) for key in ("message-ttl", "expires"))
    return min((ms / 1000 for ms in limits if isinstance(ms, int)), default=math.inf)


def park(stage: Stage, workload: Workload, theirs: Sequence[Queue]) -> Parked:
    """One queue for each kind of theirs, filled; nobody consumes it. The workload has to be prepared."""
    kinds: dict[str, Queue] = {}
    for queue in theirs:
        if queue.type in PLAYED and not _is_kept_elsewhere(stage, queue):
            kinds.setdefault(json.dumps([queue.kind, dropping(queue)], sort_keys=True), queue)
    # Those that drop anything come first, the soonest before the rest: of the others one is as good as the next.
    chosen = sorted(kinds.values(), key=lambda queue: (not dropping(queue), lifetime_in(queue)))[:MOST]
    parked = {f"{PREFIX}{number}": queue for number, queue in enumerate(chosen)}
    for name, queue in parked.items():
        if queue.kept_policy:
            stage.cluster.policy(f"for-{name}", f"^{re.escape(name)}$", **queue.kept_policy)
        arguments = {f"x-{key}": value for key, value in dropping(queue).items()}
        stage.cluster.declare(name, **queue.kept_arguments, **arguments)
        workload.publish_some(name, MESSAGES, stream=name)
    since = clock.now()
    counted = workload.progress() if parked else {}
    return Parked(parked, {name: counted[name][0] for name in parked}, since)


def _is_kept_elsewhere(stage: Stage, queue: Queue) -> bool:
    """Whether its dead-letter exchange leads to another queue. A name alone keeps nothing: what nobody bound vanishes."""
    exchange, key = (
        queue.arguments.get(f"x-{name}", queue.in_force.get(name)) for name in (ELSEWHERE, "dead-letter-routing-key")
    )
    if exchange is None or (exchange == "" and key in (None, queue.name)):
        return False
    there = (
        f"exchanges/{_word(queue.vhost)}/{_word(exchange)}/bindings/source"
        if exchange
        else f"queues/{_word(queue.vhost)}/{_word(key)}"
    )
    try:
        return bool(stage.cluster.any_answering().api.get(there))
    except KeyError:
        return False


def _word(text: object) -> str:
    return quote(str(text), safe="")


def looked_at(stage: Stage, parked: Parked) -> tuple[Kept, ...]:
    """What is left, no sooner than after what a broker's fail-over may take by default.

    The queues go then: a mirror that nobody synchronises never catches up on one that still holds messages, and whether *their* queues
    catch up is the question of others.
    """
    if not parked.queues:
        return ()
    due = parked.since + FAILOVER
    with stage.timeline.waiting("as long as a fail-over may take"):
        await_match(clock.now, lambda now: now >= due, what="its end", within=seconds(FAILOVER + 10), every=0.2)
    left = {name: _left(stage, name) for name in parked.queues}
    after = clock.now() - parked.since
    for name in parked.queues:
        _delete(stage, name)
    return tuple(
        Kept(
            queue, parked.confirmed[name], left[name], after, ", ".join(f"{k} {v}" for k, v in dropping(queue).items())
        )
        for name, queue in parked.queues.items()
    )


def _left(stage: Stage, queue: str) -> int:
    """0 where the queue itself is gone."""
    with contextlib.suppress(KeyError):
        stage.cluster.replicas(queue)
        return stage.cluster.settled_messages(queue, stage.cluster.any_answering())
    return 0


def _delete(stage: Stage, queue: str) -> None:
    with contextlib.suppress(KeyError):
        stage.cluster.any_answering().api.ask(
            "DELETE", f"queues/{_word(stage.cluster.vhost)}/{_word(queue)}", timeout=15
        )
